package store

import (
	"slices"
	"sort"
)

// garbage lists the records that compactions will free, in the order in which they
// become free, so that a compaction need not search for them. Its slices are only
// appended to, and cut at the front. A copy is therefore a snapshot, like a copy of the
// trees: it never sees what is appended later.
type garbage struct {
	superseded []deadVersion // free once the compact revision is main or later
	tombstones []deadVersion // free once the compact revision is after main
	retired    []int64       // seqs of all other records that have lost their effect
	freeable   int           // how many of retired there were at the newest compaction
}

// stage orders the deletion of records from the log. What a compaction frees in one
// stage is deleted before what it frees in the next. Otherwise a crash in between would
// bring back a version that a deleted tombstone has hidden. Within a stage, records are
// deleted in order of seq, so that the grant of a lease goes before its revoke.
type stage int

const (
	stageSuperseded stage = iota
	stageTombstones
	stageRetired
	stages // the number of stages
)

// deadVersion is a version that is no longer the newest of its key, or a tombstone.
type deadVersion struct {
	main int64 // superseded: the revision of its successor; tombstone: its own revision
	seq  int64
	key  string
}

func (g *garbage) retire(seq int64) { g.retired = append(g.retired, seq) }

// trim takes up to limit records that the newest compaction has freed out of the index,
// and returns their seqs, which are all of one stage. If it returns none, nothing is
// left to do.
func (st *state) trim(limit int) ([]int64, stage) {
	var freed []int64
	g := &st.garbage
	n := 0
	for ; n < min(limit, len(g.superseded)) && g.superseded[n].main <= st.compacted; n++ {
		freed = append(freed, g.superseded[n].seq)
		st.trimKey(g.superseded[n].key)
	}
	g.superseded = cutFront(g.superseded, n)
	if n > 0 {
		return freed, stageSuperseded
	}
	for ; n < min(limit, len(g.tombstones)) && g.tombstones[n].main < st.compacted; n++ {
		freed = append(freed, g.tombstones[n].seq)
		st.trimKey(g.tombstones[n].key)
	}
	g.tombstones = cutFront(g.tombstones, n)
	if n > 0 {
		return freed, stageTombstones
	}
	n = min(limit, g.freeable)
	freed = slices.Clone(g.retired[:n])
	g.retired = cutFront(g.retired, n)
	g.freeable -= n
	return freed, stageRetired
}

// cutFront returns s without its first n elements. If none are left it returns nil, so
// that the array can be freed.
func cutFront[E any](s []E, n int) []E {
	if n == len(s) {
		return nil
	}
	return s[n:]
}

// trimmed reports whether trim has nothing left to do.
func (st *state) trimmed() bool {
	g := &st.garbage
	return (len(g.superseded) == 0 || g.superseded[0].main > st.compacted) &&
		(len(g.tombstones) == 0 || g.tombstones[0].main >= st.compacted) && g.freeable == 0
}

// trimKey takes everything out of a key's entry that compaction has freed.
func (st *state) trimKey(key string) {
	e, ok := st.keys.Get(key)
	if !ok {
		return
	}
	// Freed versions come before those that are kept: a version is freed by an event at or
	// before the compact revision, and so are all versions before it.
	n := sort.Search(len(e.older), func(i int) bool { return e.kept(i, st.compacted) })
	switch {
	case n == len(e.older) && !e.kept(n, st.compacted):
		st.keys.Delete(key)
	case n > 0:
		kept := &entry{key: e.key, last: e.last, older: slices.Clone(e.older[n:]), bytes: e.bytes}
		for i := range n {
			kept.bytes -= e.older[i].cost(e.key)
		}
		st.keys.Set(kept)
	}
}

// kept reports whether a compaction at revision compacted keeps e.older[i], or e.last
// for i = len(e.older). It keeps all versions after compacted, and the newest one at or
// before it. If that one is a tombstone, it is kept only at compacted itself.
func (e *entry) kept(i int, compacted int64) bool {
	v, next := e.last, int64(0)
	if i < len(e.older) {
		v, next = e.older[i], e.last.main
		if i+1 < len(e.older) {
			next = e.older[i+1].main
		}
	}
	if v.tombstone() {
		return v.main >= compacted
	}
	return i == len(e.older) || next > compacted
}
