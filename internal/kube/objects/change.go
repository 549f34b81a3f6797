package objects

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/change"
)

// ManagerHistory has hashes of the managedFields that each key has had.
type ManagerHistory struct {
	reader *Store
	seen   map[[sha256.Size]byte]bool
	last   map[string][sha256.Size]byte
}

// NewManagerHistory returns an empty history, for one pass over the versions.
func (o *Store) NewManagerHistory() ManagerHistory {
	return ManagerHistory{o, make(map[[sha256.Size]byte]bool), make(map[string][sha256.Size]byte)}
}

// Parse is ParseKey, and also notes whether a version returns to the managedFields of an earlier
// one. They then say nothing about this write. It must see the versions of a key in order.
func (h ManagerHistory) Parse(v *past.Version) *Entry {
	e := h.reader.ParseKey(v)
	now, _ := h.reader.DecodeUnmasked(e.Key, e.Value, e.Revision) // changeOf reports the error
	entries := nested.List(now.Fields, "metadata", "managedFields")
	if e.Deleted || len(entries) == 0 {
		delete(h.last, e.Key)
		return e
	}
	sum := sha256.Sum256(fmt.Append(nil, e.Key, entries))
	e.writtenBack = h.seen[sum] && h.last[e.Key] != sum
	h.seen[sum], h.last[e.Key] = true, sum
	return e
}

// changeOf returns what was changed between a version and the one before it, and sets the
// entry's object. It masks the values of Secrets, unless --show-secrets is set.
func (o *Store) changeOf(e *Entry) (c change.Change) {
	before, beforeErr := o.DecodeUnmasked(e.Key, e.Before, e.Revision)
	now := before // a deleted object has only this one
	if !e.Deleted {
		now, e.Err = o.DecodeUnmasked(e.Key, e.Value, e.Revision)
	}
	switch {
	case e.Deleted || now.Fields == nil:
	case e.Created == e.Revision:
		c = change.Created(now.Fields)
	case beforeErr != nil && len(e.Before) > 0: // a repair, whose managedFields may be those of an old version
	case beforeErr != nil:
		c = change.Last(now.Fields)
		if began := change.DeletionBegan(now.Fields); began.After(c.At) { // managedFields do not record it
			c.At = began
		}
	default:
		c = change.Between(before.Fields, now.Fields)
		if bypassed(e, c, change.Last(before.Fields).At) {
			c.By, c.At = nil, time.Time{}
		}
	}
	if e.writtenBack && !slices.ContainsFunc(c.Fields, beginsDeletion) {
		c.By, c.At = nil, time.Time{}
	}
	if c.At.IsZero() {
		c.At = e.Time
	}
	if o.masksChange(e.Key, now) || beforeErr == nil && o.masksChange(e.Key, before) {
		now.Mask()
		before.Mask()
		harmless := change.Compare(before.Fields, now.Fields)
		for i, f := range c.Fields {
			c.Fields[i].Before, c.Fields[i].After = maskedValue(f.Before), maskedValue(f.After)
			if at := slices.IndexFunc(harmless, func(h change.Field) bool { return h.Path == f.Path }); at >= 0 {
				c.Fields[i] = harmless[at]
			} else if end := strings.IndexFunc(f.Path, unicode.IsControl); end >= 0 { // a damaged key can include its value
				c.Fields[i].Path = f.Path[:end] + Masked
			}
		}
	}
	e.Object = now
	return c
}

func beginsDeletion(f change.Field) bool {
	return f.Path == "metadata.deletionTimestamp" && f.Before == nil
}

// bypassed reports whether a change only seems to be from the second of an earlier write, because
// it left managedFields as they were, as etcdctl put does. The store's own time disproves that.
// A change of the UID is such a write as well, since an API server refuses it.
func bypassed(e *Entry, c change.Change, earlier time.Time) bool {
	const clockSkew = 5 * time.Second
	if slices.ContainsFunc(c.Fields, func(f change.Field) bool { return f.Path == "metadata.uid" && f.Before != nil }) {
		return true
	}
	if c.At.IsZero() || c.At.After(earlier) || slices.ContainsFunc(c.Fields, beginsDeletion) {
		return false
	}
	limit := c.At.Add(clockSkew)
	return e.Time.After(limit) || e.After.After(limit)
}
