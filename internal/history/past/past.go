// Package past finds versions of keys, deleted ones included, in a running server or in any
// [snapshot.Source].
//
// keelson's servers and retained histories answer queries from an index. From other servers it reads
// ranges of keys and the changes since the last compaction, never a snapshot. Any other source is read to its end, but only selected versions are kept. Values beyond
// 64 MiB go to a temporary file, so that memory grows with the number of selected keys and
// not with their values.
//
// # Limits
//
//   - etcd's history cannot be read through its gRPC proxy. Before 3.5.13 and 3.4.31, it needs permission for all keys.
//   - An object that was written with etcdctl shows the time and program that are recorded in it.
package past

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/history/historypb"
)

// ErrCompacted means that the revision has been compacted.
var ErrCompacted = errors.New("it was compacted")

// ErrThinned means that a full history has given up the version that a key had at the revision.
var ErrThinned = errors.New("its versions from that time were thinned out, because the history was full")

// ErrPurged means that the version that a key had at the revision was removed on request.
var ErrPurged = errors.New("its versions from that time were purged")

// ErrEnough is the cause with which a caller cancels a scan that it does not need to finish. The Reader then stays usable.
var ErrEnough = errors.New("enough")

// ErrFuture means that the source has not reached the revision.
var ErrFuture = errors.New("it is newer than the newest")

// Version is a version of a key. It is valid only until the callback that receives it
// returns.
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

	// Deleted marks a tombstone, which has no value.
	Deleted bool

	// Before is the value that was replaced or deleted. It is nil if there was none, if it
	// has been compacted, or unless Selection.Before is set.
	Before []byte

	// Thinned is the number of versions, from Revision to ThinnedUntil, that a full history has
	// given up. Value is then archive.ThinnedValue, and so is Before of the next version.
	Thinned, ThinnedUntil int64
	// Purged says that they were removed on request instead. The value is then archive.PurgedValue.
	Purged bool

	// Brief is set if Selection.Pick has left out Before, and perhaps Value, Created and Lease.
	Brief *Brief
	// Tally is set if this is no version, but a count of writes to keys like Key. See PickWrites.
	Tally *Tally
}

// Missing returns ErrPurged or ErrThinned if v stands for versions without values, and otherwise nil.
func (v *Version) Missing() error {
	switch {
	case v.Purged:
		return ErrPurged
	case v.Thinned > 0:
		return ErrThinned
	}
	return nil
}

// Brief describes a version of a Kubernetes object without its values.
type Brief struct {
	Status   bool // it wrote the status
	Isolated bool // it wrote only the status subresource, so the other field managers are the same
	Deleting bool // the object's deletion has begun
	Turnover bool // it wrote or deleted an object that a controller replaces routinely

	Writer string // empty if it is unknown
	Size   int64  // of the value
}

// Tally counts the writes of one program.
type Tally struct {
	Writer       string // empty if it is unknown
	Count, Bytes int64
	First, Last  time.Time
}

// Pick names the versions that a caller needs. See Query.Pick in package historypb.
type Pick int32

// The picks.
const (
	PickAll       = Pick(historypb.Query_ALL)
	PickOutline   = Pick(historypb.Query_OUTLINE)
	PickDeletions = Pick(historypb.Query_DELETIONS)
	PickOverview  = Pick(historypb.Query_OVERVIEW)
	PickWrites    = Pick(historypb.Query_WRITES)
	PickLatest    = Pick(historypb.Query_LATEST)
	PickEdits     = Pick(historypb.Query_EDITS)
	PickActivity  = Pick(historypb.Query_ACTIVITY)
	PickIndex     = Pick(historypb.Query_INDEX)
	PickMoment    = Pick(historypb.Query_MOMENT) // the versions around Selection.Since
)

// Range is the half-open range of keys [From, End). An empty End means no upper bound.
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

// Selection selects the keys in Ranges that Match accepts. A nil Match accepts all.
type Selection struct {
	Ranges []Range
	Match  func(key []byte) bool

	Before bool // Reader.Versions sets Version.Before

	// Thinned makes Reader.Live report keys whose state was thinned out, instead of failing with ErrThinned.
	Thinned bool

	// IgnoreStatus is for callers that never look at an object's status. A thinned run of status
	// updates then comes as one ordinary version, whose status is from a later time.
	IgnoreStatus bool

	// Unkept, if set, receives the directories in Ranges whose versions before a revision the history has
	// only counted, such as the Events of a namespace. The answer is incomplete for their keys.
	Unkept func(directory string, before int64)

	// Gap, if set, is called by Reader.Versions with each gap of a retained history, in order, before any version.
	Gap func(Gap)

	// The rest lets Reader.Versions skip versions. A source without an index returns them anyway.
	Pick      Pick
	Since     time.Time // earlier ones are not needed
	Until     time.Time // nor later ones
	After     int64     // nor those up to this revision
	Revisions []int64   // if there are any, only these are needed; ascending
	Writers   []string  // if there are any, only the status updates of the writers whose names begin with one are needed
}

// In selects all keys in the ranges.
func In(ranges ...Range) Selection { return Selection{Ranges: ranges} }

// find returns the index of the first range that contains key, and whether key is selected.
func (s Selection) find(key []byte) (int, bool) {
	i := slices.IndexFunc(s.Ranges, func(r Range) bool { return r.Has(key) })
	return i, i >= 0 && (s.Match == nil || s.Match(key))
}

// span returns the smallest range that covers all ranges.
func (s Selection) span() Range {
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

// Reader finds versions in one source. It is not safe for concurrent use.
type Reader interface {
	// Revisions returns the newest revision and the compact revision, which is 0 before the
	// first compaction. Each key has at most one version at or below the compact revision.
	Revisions() (newest, compacted int64)

	// Live calls fn with the keys as of revision, range by range and in key order. Revision 0
	// means the newest.
	Live(ctx context.Context, s Selection, revision int64, fn func(*Version) error) error

	// Versions calls fn with every stored version of the keys. Versions after the compact
	// revision come last, in revision order.
	Versions(ctx context.Context, s Selection, fn func(*Version) error) error

	// Close releases what the reader holds.
	Close() error
}

// checkThinned is called by Live for each version.
func (s Selection) checkThinned(v *Version, revision int64) error {
	if v.Thinned == 0 || s.Thinned {
		return nil
	}
	return fmt.Errorf("%q at revision %d: %w", v.Key, revision, v.Missing())
}
