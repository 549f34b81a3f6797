// Package query reads Kubernetes objects from the history of a store, without an API server.
// It resolves kubectl's names to keys, decodes and masks values, and describes their changes.
package query

import (
	"fmt"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/audit"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// ErrArgument means that the name of a type or object, or a label selector, is invalid.
const ErrArgument advice.Code = "invalid argument"

// ErrNotStored means that something was not found, and may be older than the history.
const ErrNotStored advice.Code = "not stored"

// Count returns a number with the words that agree with it.
func Count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprint(n, " ", many)
}

// escape makes stored text safe to print on a terminal.
var escape = printable.Line

// Options say which objects names refer to, and how much of them is shown.
type Options struct {
	Namespace     string
	AllNamespaces bool
	Raw           bool // all arguments are keys
	ShowSecrets   bool
}

// Store is the history of one source, or of several joined ones, read as Kubernetes objects.
type Store struct {
	past.Reader
	Options
	Name        string // of the source, for messages
	Prefix      string // of kube-apiserver's keys, with a slash at its end
	Keys        *object.Keys
	Labels      Selector
	Audit       *audit.Log // nil without one
	SkipManaged bool       // managedFields are not needed
	Warn        func(text string)

	Server     bool         // a running server is among the sources
	InUse      bool         // servers use the data: what exists there exists now
	Continuous bool         // a continuous backup is among the sources
	Windowed   bool         // only its recent part was fetched
	Readable   []past.Range // the keys that a server lets the user read; nil means all
	OtherSide  *Store       // of a diff; it may define more types

	Unmatched map[string]bool // keys whose labels could not be read for the selector

	custom map[past.Range][]object.Resource // by the keys of their definitions

	unknownCount   int    // number of objects with fields that only a newer Kubernetes knows
	unknownExample string // one of them
}

// HistoryStart says where the history starts, for output that would otherwise look complete.
func (o *Store) HistoryStart() string {
	_, oldest := o.Revisions()
	return fmt.Sprintf("the history of %s starts at revision %d", o.Name, oldest)
}

// OlderAdvice says where versions from before the start of the history may be.
func (o *Store) OlderAdvice(pronoun string) string {
	if o.Continuous && o.Windowed {
		return "the continuous backup may have " + pronoun + " if you omit --since"
	}
	if o.Continuous {
		return "another backup or timeline may have " + pronoun
	}
	return "a backup may have " + pronoun + " (--from)"
}
