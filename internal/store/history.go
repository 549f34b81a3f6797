package store

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
)

// revisionRef is one version of a key, in an entry of some state.
type revisionRef struct {
	entry *entry
	index int // index in entry.older; its length stands for entry.last
}

func (r revisionRef) version() *version {
	if r.index == len(r.entry.older) {
		return &r.entry.last
	}
	return &r.entry.older[r.index]
}

// record returns what the index knows of the version's record, without Seq.
func (r revisionRef) record() eventlog.Record {
	v := r.version()
	out := eventlog.Record{
		Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: v.main, Sub: int64(v.sub)},
		Key: bytesOf(r.entry.key), CreateRevision: v.create, Version: v.version, Lease: v.lease,
	}
	if v.tombstone() {
		out.Kind = eventlog.KindDelete
	}
	return out
}

func compareRefs(a, b revisionRef) int {
	v, w := a.version(), b.version()
	return cmp.Or(cmp.Compare(v.main, w.main), cmp.Compare(v.sub, w.sub))
}

// revisions returns the versions in the span whose main revisions are in [from, to], in
// order. Tombstones are included.
func (st *state) revisions(s span, from, to int64) []revisionRef {
	var refs []revisionRef
	if s.empty() {
		return nil
	}
	st.ascend(s, from, func(e *entry) bool {
		i, _ := slices.BinarySearchFunc(e.older, from, func(v version, rev int64) int { return cmp.Compare(v.main, rev) })
		for ; i <= len(e.older); i++ {
			ref := revisionRef{e, i}
			if main := ref.version().main; main >= from && main <= to {
				refs = append(refs, ref)
			}
		}
		return true
	})
	slices.SortFunc(refs, compareRefs)
	return refs
}

// Clients read the history page by page. A cursor keeps the result of an index search for
// the following pages.
const (
	maxCursors    = 8
	maxCursorRefs = 50_000
)

// cursor is the remainder of a paged history read. refs holds all revisions of the span in
// [from, until), in order.
type cursor struct {
	span        span
	from, until int64
	refs        []revisionRef
}

// cursorCache holds the cursors of recent history reads.
type cursorCache struct {
	mu      sync.Mutex
	cursors []cursor // the oldest first
}

// take removes and returns the cursor that continues at from.
func (p *cursorCache) take(s span, from int64) (cursor, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, candidate := range p.cursors {
		if candidate.span == s && candidate.from == from {
			p.cursors = slices.Delete(p.cursors, i, i+1)
			return candidate, true
		}
	}
	return cursor{}, false
}

func (p *cursorCache) put(rest cursor) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.cursors) == maxCursors {
		p.cursors = slices.Delete(p.cursors, 0, 1)
	}
	p.cursors = append(p.cursors, rest)
}

// historyBytes is the size of the values from which a page of the past takes no further
// revision.
const historyBytes = 1 << 20

// History returns the events of the keys in [key, end), by etcd's conventions for
// ranges, from main revision `from` on and in order. It returns whole revisions: at
// most limit of them (1 or more), and fewer if their values are large. With prevKV,
// events have a PrevKv where compaction has left one. next is the revision to continue
// from. It is the current revision + 1 when nothing is left.
//
// ErrCompacted means that from is before the compact revision.
func (s *Store) History(ctx context.Context, key, end []byte, from int64, limit int, prevKV bool) (events []*mvccpb.Event, next int64, err error) {
	sp := newSpan(slices.Clone(key), slices.Clone(end)) // a cursor may outlive the request
	err = s.retryOnCompaction(ctx, func(st *state) error {
		if from < st.compacted {
			return ErrCompacted
		}
		p, ok := s.cursors.take(sp, from)
		if !ok {
			p = st.newCursor(sp, from)
		}
		// A cursor may be older than a compaction at from, which keeps only a key's last put there.
		refs := slices.DeleteFunc(p.page(limit, prevKV), func(r revisionRef) bool { return !r.entry.kept(r.index, st.compacted) })
		next = p.from
		if len(p.refs) > 0 {
			s.cursors.put(p)
		}
		var fills []fill
		events, fills = historyEvents(refs, prevKV, st.compacted)
		return s.values.fill(ctx, fills)
	})
	if err != nil {
		return nil, 0, err
	}
	return events, next, nil
}

// newCursor searches the index for the revisions of a span, starting at from.
func (st *state) newCursor(s span, from int64) cursor {
	p := cursor{span: s, from: from, until: st.revision + 1, refs: st.revisions(s, from, st.revision)}
	if len(p.refs) <= maxCursorRefs {
		return p
	}
	// Cut before the revision that does not fit as a whole, or after it if it is the first.
	cut := p.refs[maxCursorRefs].version().main
	n, _ := slices.BinarySearchFunc(p.refs, cut, func(r revisionRef, main int64) int { return cmp.Compare(r.version().main, main) })
	if n == 0 {
		cut++
		n, _ = slices.BinarySearchFunc(p.refs, cut, func(r revisionRef, main int64) int { return cmp.Compare(r.version().main, main) })
	}
	p.refs, p.until = slices.Clone(p.refs[:n]), cut
	return p
}

// page removes from p, and returns, the references of up to limit main revisions. It
// returns fewer if their values reach historyBytes.
func (p *cursor) page(limit int, prevKV bool) []revisionRef {
	mains, bytes, last := 0, 0, int64(0)
	for i, ref := range p.refs {
		if main := ref.version().main; main != last {
			if mains == limit || bytes >= historyBytes {
				page := p.refs[:i]
				p.refs, p.from = p.refs[i:], main
				return page
			}
			mains++
			last = main
		}
		bytes += ref.bytes(prevKV)
	}
	page := p.refs
	p.refs, p.from = nil, p.until
	return page
}

// bytes returns the size of the values in the event of r.
func (r revisionRef) bytes(prevKV bool) int {
	v := r.version()
	n := max(0, int(v.size))
	if prev, ok := r.entry.before(v.main, v.create); prevKV && ok {
		n += int(prev.size)
	}
	return n
}

// historyEvents returns the events of refs, and the values that they still need.
func historyEvents(refs []revisionRef, prevKV bool, compacted int64) ([]*mvccpb.Event, []fill) {
	events := make([]*mvccpb.Event, len(refs))
	fills := make([]fill, 0, len(refs))
	for i, ref := range refs {
		v := ref.version()
		event := &mvccpb.Event{Kv: &mvccpb.KeyValue{}}
		if v.tombstone() {
			event.Type = mvccpb.Event_DELETE
			event.Kv.Key, event.Kv.ModRevision = bytesOf(ref.entry.key), v.main
		} else {
			ref.entry.kv(v, event.Kv)
			fills = append(fills, fill{v.seq, event.Kv})
		}
		if prev, ok := ref.entry.before(v.main, v.create); ok && prevKV && v.main > compacted {
			event.PrevKv = &mvccpb.KeyValue{}
			ref.entry.kv(prev, event.PrevKv)
			fills = append(fills, fill{prev.seq, event.PrevKv})
		}
		events[i] = event
	}
	return events, fills
}

// HashKV is a hash over the revisions up to HashRevision that a compaction at
// CompactRevision keeps. etcd has the same hash for the same data.
type HashKV struct {
	Hash            uint32
	HashRevision    int64
	CompactRevision int64
	Revision        int64 // the current revision
}

// HashKV hashes the revisions up to revision, or up to the current one if revision is
// 0. A negative revision covers nothing, and etcd hashes that too. The values come from
// the log, not from memory. Only one HashKV at a time reads the log.
func (s *Store) HashKV(ctx context.Context, revision int64) (HashKV, error) {
	select {
	case s.hashSlot <- struct{}{}:
	case <-ctx.Done():
		return HashKV{}, ctx.Err()
	}
	defer func() { <-s.hashSlot }()
	scan, st, err := s.scan(ctx)
	if err != nil {
		return HashKV{}, err
	}
	defer scan.Close()
	switch {
	case revision > st.revision:
		return HashKV{}, ErrFutureRev
	case revision == 0:
		revision = st.revision
	case revision > 0 && revision < st.compacted:
		return HashKV{}, ErrCompacted
	}
	wanted := st.hashedAt(revision)
	hasher := mvcc.NewHasher()
	err = scan.Records(ctx, func(records []eventlog.Record) error {
		for i := range records {
			switch r := &records[i]; {
			case len(wanted) == 0 || r.Seq < wanted[0]:
			case r.Seq > wanted[0]:
				return errMissingRecord(wanted[0])
			default:
				hasher.Add(r)
				wanted = wanted[1:]
			}
		}
		return nil
	})
	if err == nil && len(wanted) > 0 {
		err = errMissingRecord(wanted[0])
	}
	if err != nil {
		s.values.noteFailedScan(ctx, err, slices.Values(wanted))
		return HashKV{}, fromLogError(err)
	}
	return HashKV{Hash: hasher.Sum(), HashRevision: revision, CompactRevision: st.compacted, Revision: st.revision}, nil
}

// hashedAt returns the seqs of the records that the hash at revision covers, in order.
func (st *state) hashedAt(revision int64) []int64 {
	alive := st.count(span{unbounded: true}, revision) > 0
	var seqs []int64
	for _, r := range st.revisions(span{unbounded: true}, 0, revision) {
		if st.hashed(r, revision, alive) {
			seqs = append(seqs, r.version().seq)
		}
	}
	return seqs
}

// hashed reports whether the hash at revision covers r. It covers all versions after
// the compact revision. Of those before, it covers the ones that are alive at revision,
// or, if nothing is alive, the ones that the compaction has kept. A tombstone at the
// compact revision is left out, because older versions of etcd delete it.
//
// Source: etcd's hashByRev and WriteKeyValue.
func (st *state) hashed(r revisionRef, revision int64, alive bool) bool {
	v := r.version()
	switch {
	case v.tombstone() && v.main == st.compacted:
		return false
	case v.main > st.compacted:
		return true
	case !alive:
		return r.entry.kept(r.index, st.compacted)
	}
	at, ok := r.entry.at(revision)
	return ok && at.seq == v.seq
}
