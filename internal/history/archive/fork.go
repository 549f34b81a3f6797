package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
)

var (
	errUnrelated = errors.New("the restored data has another past")
	errUnbridged = errors.New("the versions between the history and the restored data are lost")
)

// fork is where restored data leaves the timeline of a history. Snapshots do not say where they come
// from, so the two are compared version by version.
//
//	oldest ── segments ── through ── recent ── revision ── discarded
//	                                               └────── restored
type fork struct {
	revision int64 // the last one that both share
	through  int64 // the segments have all that compactions up to here have freed
	recent   Data  // has the rest of the history's timeline; nil if that is lost
	restored mvcc.State
	earlier  []pack.Gap // of the history
	events   bool       // noise is kept

	seed     maphash.Seed
	versions map[eventlog.Revision]restoredVersion
	keys     map[string]*forkedKey

	conflict int64 // the first revision at which they are known to differ

	lastShared, firstDiscarded int64 // Unix times of writes; 0 if there is none
}

type restoredVersion struct {
	key    *forkedKey
	sum    uint64 // of the value
	time   int64
	shared bool // the history's timeline has it too
}

// forkedKey is what both sides know of a key.
type forkedKey struct {
	noise bool

	// In the restored data; zero if there is none.
	first, created int64             // of the oldest version
	live           eventlog.Revision // of the current one

	// In the history's timeline, up to the fork.
	last    eventlog.Revision
	exists  bool // last is no deletion
	thinned bool // some versions are not listed
}

// findFork returns nil if the history has nothing from before the restored state.
func findFork(ctx context.Context, c contents, v *View, r Restore) (*fork, error) {
	f, err := forkUpTo(ctx, c, v, r, r.Data.State().Revision)
	if errors.Is(err, errUnrelated) && 0 < f.lastProven() && f.lastProven() < f.conflict { // otherwise they match by chance
		f, err = forkUpTo(ctx, c, v, r, f.lastProven())
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

// lastProven returns the last revision that both sides have, or 0. They may have
// diverged anywhere after it, since compactions hide differences.
func (f *fork) lastProven() (last int64) {
	for revision, v := range f.versions {
		if v.shared {
			last = max(last, revision.Main)
		}
	}
	return last
}

// forkUpTo compares both sides up to a revision. With errUnrelated, it also returns the comparison.
func forkUpTo(ctx context.Context, c contents, v *View, r Restore, revision int64) (*fork, error) {
	f := &fork{
		revision: revision, conflict: math.MaxInt64,
		restored: r.Data.State(), earlier: c.gapsOf(v.segments), events: slices.ContainsFunc(c.notes, func(n note) bool { return n.events }),
		seed: maphash.MakeSeed(), versions: make(map[eventlog.Revision]restoredVersion), keys: make(map[string]*forkedKey),
	}
	var oldest int64
	if complete := c.complete(v.segments); len(complete) > 0 && c.newest().number >= c.finished() {
		oldest, f.through = complete[0].after, complete[len(complete)-1].through
		f.recent = r.Recent(f.through)
	} else {
		v.segments, f.earlier, f.recent = nil, nil, r.Recent(math.MaxInt64)
		if f.recent == nil {
			return nil, nil
		}
		oldest, f.through = f.recent.State().Compacted, f.recent.State().Compacted
	}
	if err := f.locate(); err != nil || f.revision <= max(oldest, 1) {
		return nil, err
	}
	err := r.Data.Records(ctx, f.index)
	if err == nil {
		err = v.Records(ctx, f.compare)
	}
	if err == nil && f.recent != nil {
		err = f.recent.Records(ctx, f.compare)
	}
	if err == nil {
		err = f.checkKeys()
	}
	return f, err
}

// locate lowers the revision of the fork to one that the history knows.
func (f *fork) locate() error {
	if f.recent != nil && f.recent.State().Revision < f.through { // a node's database can lag behind its history
		f.recent = nil
	}
	for _, g := range slices.Backward(f.earlier) {
		if g.Hides(f.revision) { // a discarded timeline comes back
			f.revision = g.After
		}
	}
	if f.recent != nil {
		f.revision = min(f.revision, f.recent.State().Revision)
	} else if min(f.revision, f.through) < f.restored.Compacted {
		return errUnbridged
	}
	return nil
}

// unseen reports whether the restored data has compacted changes from after the fork.
func (f *fork) unseen() bool { return f.revision < f.restored.Compacted }

func (f *fork) keyOf(r *eventlog.Record) *forkedKey {
	k := f.keys[string(r.Key)]
	if k == nil {
		k = &forkedKey{thinned: bytes.HasPrefix(r.Key, []byte(purge.Prefix))} // a restore overwrites these
		f.keys[string(r.Key)] = k
	}
	k.noise = k.noise || kubemeta.IsHeartbeat(r.Key, r.Value, r.Lease != 0)
	return k
}

// index adds the next version of the restored data.
func (f *fork) index(r *eventlog.Record) error {
	k := f.keyOf(r)
	if k.first == 0 {
		k.first, k.created = r.Revision.Main, r.CreateRevision
	}
	if r.Revision.Main <= f.revision {
		f.lastShared = max(f.lastShared, r.Time)
	}
	k.live = eventlog.Revision{}
	if r.Kind == eventlog.KindPut {
		k.live = r.Revision
	}
	f.versions[r.Revision] = restoredVersion{key: k, sum: maphash.Bytes(f.seed, r.Value), time: r.Time}
	return nil
}

// compare checks a version of the history's timeline against the restored data. They come in any order.
func (f *fork) compare(r *eventlog.Record) error {
	main := r.Revision.Main
	if main > f.revision {
		if r.Time != 0 {
			f.firstDiscarded = min(cmp.Or(f.firstDiscarded, r.Time), r.Time)
		}
		return nil
	}
	f.lastShared = max(f.lastShared, r.Time)
	k := f.keyOf(r)
	if k.last.Less(r.Revision) {
		k.last, k.exists = r.Revision, r.Kind == eventlog.KindPut
	}
	valueless := string(r.Value) == pack.ThinnedValue || string(r.Value) == pack.PurgedValue || string(r.Value) == LostValue
	k.thinned = k.thinned || valueless
	switch v, ok := f.versions[r.Revision]; {
	case ok && v.key == k && (valueless || v.sum == maphash.String(f.seed, pack.PurgedValue) || v.sum == maphash.Bytes(f.seed, r.Value)):
		v.shared, v.time = true, cmp.Or(v.time, r.Time)
		f.versions[r.Revision] = v
	case r.Revision.Sub == inferredSub:
	case ok, main > f.restored.Compacted, k.first != 0 && main > k.first:
		f.conflict = min(f.conflict, main)
	}
	return nil
}

// checkKeys checks that both sides have the same keys at the fork, and no conflict before it.
func (f *fork) checkKeys() error {
	related := !f.unseen() // after unseen changes, the absence of a conflict proves nothing
	for _, k := range f.keys {
		shared := f.versions[k.live].shared
		related = related || shared
		vanished := k.exists && k.first == 0 && !f.unseen()
		appeared := k.live.Main != 0 && k.live.Main <= f.revision && !shared && !k.thinned && f.recent != nil
		if !k.noise && (vanished || appeared) {
			f.conflict = min(f.conflict, cmp.Or(k.live.Main, f.revision))
		}
	}
	if f.conflict <= f.revision {
		return fmt.Errorf("%w: they differ at revision %d", errUnrelated, f.conflict)
	}
	if !related {
		return errUnrelated
	}
	return nil
}

// lastKept returns the revision up to which the history keeps its own versions of a key.
func (f *fork) lastKept(key string) int64 {
	if k := f.keys[key]; k != nil && k.first != 0 {
		return min(f.revision, k.first-1)
	}
	return f.revision
}

// inferredSub marks a deletion that happened somewhere in a gap.
const inferredSub = math.MaxInt32

// freed calls fn with the versions that neither the segments nor the restored log will have. The versions
// of a key come in order.
func (f *fork) freed(ctx context.Context, restored Data, raised bool, fn func(*eventlog.Record) error) error {
	emit := func(r eventlog.Record, wanted bool) error {
		if !wanted {
			return nil
		}
		r.Seq, r.Time = 0, cmp.Or(r.Time, f.versions[r.Revision].time)
		return fn(&r)
	}
	if f.recent != nil {
		err := f.recent.Records(ctx, func(r *eventlog.Record) error { return emit(*r, r.Revision.Main <= f.lastKept(string(r.Key))) })
		if err != nil {
			return err
		}
	}
	for key, k := range f.keys {
		at := eventlog.Revision{Main: f.restored.Compacted, Sub: inferredSub}
		if k.created != 0 {
			at.Main = min(at.Main, k.created-1)
		}
		deleted := k.exists && at.Main > f.revision && (k.first == 0 || k.created != 0)
		if err := emit(eventlog.Record{Kind: eventlog.KindDelete, Key: []byte(key), Revision: at}, deleted); err != nil {
			return err
		}
	}
	if !raised {
		return nil
	}
	return restored.Records(ctx, func(r *eventlog.Record) error { return emit(*r, r.Revision != f.keyOf(r).live) })
}

// gaps returns the gaps of the restored timeline.
func (f *fork) gaps(r Restore, now int64) (gaps []pack.Gap) {
	known := f.lastShared // the last time whose state is known
	if f.recent != nil && f.revision == f.restored.Revision {
		known = max(known, f.firstDiscarded-1)
	}
	for _, g := range f.earlier {
		if g.Until <= f.revision {
			gaps = append(gaps, g)
		} else if g.After == f.revision {
			known = g.Began
		}
	}
	taken := max(known, r.Taken.Unix())
	if f.unseen() {
		if r.Taken.IsZero() {
			taken = max(known, now)
		}
		gaps = append(gaps, pack.Gap{After: f.revision, Until: f.restored.Compacted, Began: known, Ended: taken})
	}
	if r.Raised > f.restored.Revision {
		gaps = append(gaps, pack.Gap{After: f.restored.Revision, Until: r.Raised, Began: taken, Ended: max(taken, now)})
	}
	return gaps
}
