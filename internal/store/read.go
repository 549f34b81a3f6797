package store

import (
	"bytes"
	"cmp"
	"sort"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// span is a range of keys as in etcd: one key, the keys with from ≤ key < to, or all
// keys from from on.
type span struct {
	from, to  string
	single    bool
	unbounded bool
}

// newSpan converts a range from etcd's convention: without an end it is a single key,
// and the end "\0" means no upper bound.
func newSpan(key, end []byte) span {
	s := span{from: stringOf(key), to: stringOf(end)}
	switch {
	case len(end) == 0:
		s.single = true
	case len(end) == 1 && end[0] == 0:
		s.unbounded = true
	}
	return s
}

func (s span) contains(key string) bool {
	if s.single {
		return key == s.from
	}
	return key >= s.from && (s.unbounded || key < s.to)
}

// end returns the first key after the span, or an empty string if there is no upper
// bound. The span must not be a single key.
func (s span) end() string {
	if s.unbounded {
		return ""
	}
	return s.to
}

func (s span) empty() bool { return !s.single && !s.unbounded && s.from >= s.to }

// ascend calls fn for the entries of the span that have changed at or after revision
// mark, in key order, until fn returns false. It may include other entries too.
func (st *state) ascend(s span, mark int64, fn func(*entry) bool) {
	if s.single {
		if e, ok := st.keys.Get(s.from); ok {
			fn(e)
		}
		return
	}
	st.keys.AscendMarked(s.from, mark, func(e *entry) bool {
		return (s.unbounded || e.key < s.to) && fn(e)
	})
}

// count returns the number of keys of the span that are alive at main revision rev.
// It takes the current number from the sums in the tree, and corrects it for the keys of
// the span that have changed since rev.
func (st *state) count(s span, rev int64) int64 {
	switch {
	case s.single:
		if e, ok := st.keys.Get(s.from); ok {
			return int64(e.countAt(rev))
		}
		return 0
	case s.empty():
		return 0
	}
	n := st.keys.Count()
	if !s.unbounded {
		n = st.keys.CountBefore(s.to)
	}
	n -= st.keys.CountBefore(s.from)
	st.keys.AscendMarked(s.from, rev+1, func(e *entry) bool {
		if e.last.main <= rev { // saves reading the key, which is elsewhere in memory
			return true
		}
		if !s.contains(e.key) {
			return false
		}
		n += e.countAt(rev) - e.Weight().Count
		return true
	})
	return int64(n)
}

// readRevision returns the main revision at which a request for revision rev reads.
func (st *state) readRevision(rev int64) (int64, error) {
	switch {
	case rev > st.revision:
		return 0, ErrFutureRev
	case rev <= 0:
		return st.revision, nil
	case rev < st.compacted:
		return 0, ErrCompacted
	}
	return rev, nil
}

// hit is a key that a range has matched, with its version.
type hit struct {
	entry   *entry
	version *version
}

// seqsOf returns the records that hold the values of hits.
func seqsOf(hits []hit) []int64 {
	seqs := make([]int64, len(hits))
	for i, h := range hits {
		seqs[i] = h.version.seq
	}
	return seqs
}

// rangeResult is the result of a range before its values are loaded, so that their size is
// known before they take memory.
type rangeResult struct {
	request *pb.RangeRequest
	resp    *pb.RangeResponse
	hits    []hit
}

// kv sets kv to pair i, without the value.
func (r *rangeResult) kv(i int, kv *mvccpb.KeyValue) {
	h := r.hits[i]
	h.entry.kv(h.version, kv)
	if r.request.KeysOnly && r.request.SortTarget != pb.RangeRequest_VALUE {
		kv.Lease = 0 // etcd serves this from an index without leases
	}
}

// buildKVs makes the key-value pairs, and returns those that still need their values.
func (r *rangeResult) buildKVs() []fill {
	kvs := make([]mvccpb.KeyValue, len(r.hits))
	r.resp.Kvs = make([]*mvccpb.KeyValue, len(r.hits))
	var fills []fill
	if !r.request.KeysOnly {
		fills = make([]fill, len(r.hits))
	}
	for i, h := range r.hits {
		r.kv(i, &kvs[i])
		r.resp.Kvs[i] = &kvs[i]
		if fills != nil {
			fills[i] = fill{h.version.seq, &kvs[i]}
		}
	}
	return fills
}

// evalRange answers a range. Only a sort by value calls values.
//
// Source: etcd's executeRange. There the limit applies before the sort if the order is
// NONE, and otherwise after it.
func (st *state) evalRange(r *pb.RangeRequest, values valueFunc) (rangeResult, error) {
	rev, err := st.readRevision(r.Revision)
	if err != nil {
		return rangeResult{}, err
	}
	s := newSpan(r.Key, r.RangeEnd)
	resp := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: st.revision}}
	if r.CountOnly {
		resp.Count = st.count(s, rev)
		return rangeResult{r, resp, nil}, nil
	}

	filtered := hasFilters(r)
	sorted := r.SortOrder != pb.RangeRequest_NONE && (r.SortTarget != pb.RangeRequest_KEY || r.SortOrder != pb.RangeRequest_ASCEND)
	limit := int64(0)
	if r.Limit > 0 && !filtered && !sorted {
		limit = r.Limit
	}
	expected := int64(0)
	counts := rev == st.revision && !s.single // counting is cheap here; a single key would be searched for twice
	if counts {
		expected = st.count(s, rev)
	}
	hits, more := st.collect(s, rev, limit, expected, r)
	switch {
	case counts:
		resp.Count = expected
	case filtered || more:
		resp.Count = st.count(s, rev)
	default:
		resp.Count = int64(len(hits))
	}
	if sorted || r.SortTarget != pb.RangeRequest_KEY {
		if hits, err = sortHits(hits, r, values); err != nil {
			return rangeResult{}, err
		}
	}
	if r.Limit > 0 && int64(len(hits)) > r.Limit {
		hits, more = hits[:r.Limit], true
	}
	resp.More = more
	return rangeResult{r, resp, hits}, nil
}

func hasFilters(r *pb.RangeRequest) bool {
	return r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0
}

// collect returns the living keys of the span at rev that pass the filters of r, in key
// order. A limit above 0 is the maximum, plus one key if r sorts by anything but the
// key, as in etcd. more says that some keys were left out. expected is the possible
// number of keys, or 0 if that is unknown.
func (st *state) collect(s span, rev, limit, expected int64, r *pb.RangeRequest) (hits []hit, more bool) {
	if s.empty() {
		return nil, false
	}
	want := limit
	if limit > 0 && r.SortTarget != pb.RangeRequest_KEY {
		want++ // etcd sorts the limit+1 keys that it fetched
	}
	if limit > 0 {
		expected = min(expected, limit)
	}
	if !hasFilters(r) {
		hits = make([]hit, 0, expected)
	}
	st.ascend(s, 0, func(e *entry) bool {
		v, alive := e.at(rev)
		if !alive ||
			r.MaxModRevision != 0 && v.main > r.MaxModRevision ||
			r.MinModRevision != 0 && v.main < r.MinModRevision ||
			r.MaxCreateRevision != 0 && v.create > r.MaxCreateRevision ||
			r.MinCreateRevision != 0 && v.create < r.MinCreateRevision {
			return true
		}
		if limit > 0 && int64(len(hits)) == want {
			more = true
			return false
		}
		hits = append(hits, hit{e, v})
		return true
	})
	return hits, more
}

// sortHits sorts hits as etcd does. The sort is not stable, and leaves equal elements
// in the same order as etcd's.
func sortHits(hits []hit, r *pb.RangeRequest, values valueFunc) ([]hit, error) {
	s := hitSorter{hits: hits}
	switch r.SortTarget {
	case pb.RangeRequest_KEY:
		s.less = func(i, j int) bool { return hits[i].entry.key < hits[j].entry.key }
	case pb.RangeRequest_VERSION:
		s.less = func(i, j int) bool { return hits[i].version.version < hits[j].version.version }
	case pb.RangeRequest_CREATE:
		s.less = func(i, j int) bool { return hits[i].version.create < hits[j].version.create }
	case pb.RangeRequest_MOD:
		s.less = func(i, j int) bool { return hits[i].version.main < hits[j].version.main }
	case pb.RangeRequest_VALUE:
		read, err := values(seqsOf(hits))
		if err != nil {
			return nil, err
		}
		s.values = read
		s.less = func(i, j int) bool { return bytes.Compare(read[i], read[j]) < 0 }
	}
	if r.SortOrder == pb.RangeRequest_DESCEND {
		sort.Sort(sort.Reverse(&s))
	} else {
		sort.Sort(&s)
	}
	return hits, nil
}

type hitSorter struct {
	hits   []hit
	values [][]byte // reordered with hits, if set
	less   func(i, j int) bool
}

func (s *hitSorter) Len() int           { return len(s.hits) }
func (s *hitSorter) Less(i, j int) bool { return s.less(i, j) }
func (s *hitSorter) Swap(i, j int) {
	s.hits[i], s.hits[j] = s.hits[j], s.hits[i]
	if s.values != nil {
		s.values[i], s.values[j] = s.values[j], s.values[i]
	}
}

// compare evaluates one compare of a txn on st.
//
// Source: etcd's applyCompare.
func (st *state) compare(c *pb.Compare, values valueFunc) (bool, error) {
	var (
		s      = newSpan(c.Key, c.RangeEnd)
		hits   []hit
		result = true
	)
	if !s.empty() {
		st.ascend(s, 0, func(e *entry) bool {
			v, alive := e.at(st.revision)
			if !alive {
				return true
			}
			if c.Target == pb.Compare_VALUE {
				hits = append(hits, hit{e, v})
				return true
			}
			hits = append(hits[:0], hit{e, v})
			result = compareHolds(c, compareVersion(c, v))
			return result
		})
	}
	switch {
	case c.Target != pb.Compare_VALUE && len(hits) == 0:
		return compareHolds(c, compareVersion(c, &version{})), nil
	case c.Target != pb.Compare_VALUE:
		return result, nil
	case len(hits) == 0:
		return false, nil // no comparison holds for an absent value
	}
	read, err := values(seqsOf(hits))
	if err != nil {
		return false, err
	}
	for _, value := range read {
		if !compareHolds(c, bytes.Compare(value, c.GetValue())) {
			return false, nil
		}
	}
	return true, nil
}

// compareVersion compares v with what c asks for. The target of c must not be VALUE.
func compareVersion(c *pb.Compare, v *version) int {
	switch c.Target {
	case pb.Compare_CREATE:
		return cmp.Compare(v.create, c.GetCreateRevision())
	case pb.Compare_MOD:
		return cmp.Compare(v.main, c.GetModRevision())
	case pb.Compare_VERSION:
		return cmp.Compare(v.version, c.GetVersion())
	case pb.Compare_LEASE:
		return cmp.Compare(v.lease, c.GetLease())
	}
	return 0 // etcd's answer for an unknown target
}

// compareHolds reports whether result is the one that c asks for. If c asks for an unknown
// one, it always holds, as in etcd.
func compareHolds(c *pb.Compare, result int) bool {
	switch c.Result {
	case pb.Compare_EQUAL:
		return result == 0
	case pb.Compare_NOT_EQUAL:
		return result != 0
	case pb.Compare_GREATER:
		return result > 0
	case pb.Compare_LESS:
		return result < 0
	}
	return true
}
