// Package past finds versions of keys, deleted ones included, in a running server or in any
// [snapshot.Source].
//
// From a server it reads ranges of keys and the changes since the last compaction, never a
// snapshot. A source is read to its end, but only selected versions are kept. Values beyond
// 64 MiB go to a temporary file, so that memory grows with the number of selected keys and
// not with their values.
package past

import (
	"context"
	"errors"
	"slices"
	"time"
)

// ErrCompacted: the revision is one that compaction has taken.
var ErrCompacted = errors.New("it was compacted")

// ErrFuture: the place has not reached the revision.
var ErrFuture = errors.New("it is newer than the newest")

// Version is a version of a key. It is valid only until the function returns that is
// called with it.
type Version struct {
	Key      []byte
	Value    []byte
	Revision int64 // at which it was written
	Created  int64 // the revision at which the key was created; 0 if Deleted
	Lease    int64

	// Time is when the version was written. If it is zero, the version was written after
	// After and not later than Until, as far as these are known.
	Time         time.Time
	After, Until time.Time

	// Unseen is set if some changes between that revision and Revision are unknown. Before
	// is then the value at Unseen. A deletion happened after Unseen and not later than
	// Revision.
	Unseen int64

	// Deleted: it says that the key was deleted, and has no value.
	Deleted bool

	// Before is the value that was replaced or deleted; nil if there was none, if
	// compaction has taken it, or if nobody asked for it.
	Before []byte
}

// Range is the keys from From until before End. An empty End stands for none.
type Range struct{ From, End string }

// Key is the range of one key.
func Key(key string) Range { return Range{From: key, End: key + "\x00"} }

// Prefix is the range of all keys that begin with prefix.
func Prefix(prefix string) Range {
	end := []byte(prefix)
	for len(end) > 0 && end[len(end)-1] == 0xff {
		end = end[:len(end)-1]
	}
	if len(end) > 0 {
		end[len(end)-1]++
	}
	return Range{From: prefix, End: string(end)}
}

// Has reports whether key is in the range.
func (r Range) Has(key []byte) bool {
	return string(key) >= r.From && (r.End == "" || string(key) < r.End)
}

// Selection says which keys are looked for: those in the ranges that Match takes. It
// may be nil.
type Selection struct {
	Ranges []Range
	Match  func(key []byte) bool

	Before bool // is wanted of Reader.Versions
}

// In selects all keys in the ranges.
func In(ranges ...Range) Selection { return Selection{Ranges: ranges} }

// find returns the number of the first range that has key.
func (s Selection) find(key []byte) (int, bool) {
	i := slices.IndexFunc(s.Ranges, func(r Range) bool { return r.Has(key) })
	return i, i >= 0 && (s.Match == nil || s.Match(key))
}

// hull is the smallest range that has all others.
func (s Selection) hull() Range {
	if len(s.Ranges) == 0 {
		return Key("\x00")
	}
	hull := s.Ranges[0]
	for _, r := range s.Ranges[1:] {
		hull.From = min(hull.From, r.From)
		if r.End == "" || hull.End == "" {
			hull.End = ""
		} else {
			hull.End = max(hull.End, r.End)
		}
	}
	return hull
}

// Reader finds versions in one place. It is used by one goroutine.
type Reader interface {
	// Revisions returns the newest revision, and the compact revision: of what is at
	// or below that, each key has at most one version. It is 0 before the first
	// compaction.
	Revisions() (newest, compacted int64)

	// Live calls fn with what the keys were at revision: range by range, and in order
	// of keys. Revision 0 stands for the newest one.
	Live(ctx context.Context, s Selection, revision int64, fn func(*Version) error) error

	// Versions calls fn with every version that there is of the keys. What is after
	// the compact revision comes in order of revision, and after the rest.
	Versions(ctx context.Context, s Selection, fn func(*Version) error) error

	// Close releases what the reader holds.
	Close() error
}
