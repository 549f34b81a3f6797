package query

import (
	"errors"
	"path"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/kubemeta"
)

var errUnkept = errors.New("past Events and Leases are not kept, unless the server has --history-events; " +
	"a backup may have them, if you read it alone (--from)")

// Unkept has the directories of keys whose state at a revision is unknown, because the history only counts their writes.
type Unkept map[string]bool

// Add implements past.Selection.Unkept.
func (u Unkept) Add(directory string, _ int64) { u[directory] = true }

// Has reports whether the state of a key is unknown.
func (u Unkept) Has(key string) bool {
	directory, _ := path.Split(key)
	return u[directory]
}

// Asked reports whether the targets name Events or Leases that are unknown.
func (u Unkept) Asked(what Targets) bool {
	for directory := range u {
		for _, t := range what {
			wholeResource := t.Has([]byte(directory)) && kubemeta.MayBeHeartbeat([]byte(t.From+"namespace/name"))
			if wholeResource || strings.HasPrefix(t.From, directory) {
				return true
			}
		}
	}
	return false
}

// Warn warns if Asked holds.
func (u Unkept) Warn(o *Store, what Targets) {
	if u.Asked(what) {
		o.Warn(errUnkept.Error())
	}
}

// Check fails if Asked holds, and warns if the targets merely include such objects.
func (u Unkept) Check(o *Store, what Targets) error {
	if u.Asked(what) {
		return errUnkept
	}
	for directory := range u {
		if what.Match([]byte(directory + "name")) {
			o.Warn(errUnkept.Error())
			break
		}
	}
	return nil
}
