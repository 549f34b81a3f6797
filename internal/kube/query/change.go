package query

import (
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// changeOf returns what was changed between a version and the one before it, and sets the
// entry's object. It masks the values of Secrets, unless --show-secrets is set.
func (o *Store) changeOf(e *Entry) (c change.Change) {
	before, beforeErr := o.DecodeBefore(e)
	now := before // a deleted object has only this one
	if !e.Deleted {
		now, e.Err = o.DecodeValue(e)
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
		maskFields(c.Fields, before, now)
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

// maskFields masks two versions of a Secret, and the fields in which they differ.
func maskFields(fields []change.Field, before, now object.Object) {
	now.Mask()
	before.Mask()
	harmless := change.Compare(before.Fields, now.Fields)
	for i, f := range fields {
		fields[i].Before, fields[i].After = maskedValue(f.Before), maskedValue(f.After)
		if at := slices.IndexFunc(harmless, func(h change.Field) bool { return h.Path == f.Path }); at >= 0 {
			fields[i] = harmless[at]
		} else if end := strings.IndexFunc(f.Path, unicode.IsControl); end >= 0 { // a damaged key can include its value
			fields[i].Path = f.Path[:end] + Masked
		}
	}
}

// Differences returns the fields in which two objects of a key differ, masked for printing.
func (o *Store) Differences(key string, from, to map[string]any) []change.Field {
	a, b := object.Object{Fields: nested.Clone(from)}, object.Object{Fields: nested.Clone(to)}
	fields := change.Compare(a.Fields, b.Fields)
	if o.masksChange(key, a) || o.masksChange(key, b) {
		maskFields(fields, a, b)
	}
	return fields
}

// LastAppliedPath is the field in which kubectl apply repeats all the others.
const LastAppliedPath = "metadata.annotations[kubectl.kubernetes.io/last-applied-configuration]"
