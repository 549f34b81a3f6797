package store

import (
	"context"
	"math"
	"runtime"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/keelson-io/keelson/pkg/eventlog"
)

// Pairs are the key-value pairs of an answer, as the index and the value cache hold
// them. Messages are made from them one by one, so that a large answer takes little
// memory besides its keys and values. Pairs do not change.
type Pairs struct {
	ranged
	values [][]byte       // nil if only keys are wanted
	loan   *eventlog.Loan // the memory of values that are not cached; may be nil
}

// Release lets other answers use the memory of p. Nobody may use p or its values
// afterwards. Without Release, Go's collector frees that memory.
func (p *Pairs) Release() { p.loan.Return() }

// Len returns the number of pairs.
func (p *Pairs) Len() int { return len(p.hits) }

// Get sets kv to pair i. The key and the value are shared and read-only.
func (p *Pairs) Get(i int, kv *mvccpb.KeyValue) {
	if i%fetched == 0 {
		p.fetch(i)
	}
	p.kv(i, kv)
	kv.Value = nil
	if p.values != nil {
		kv.Value = p.values[i]
	}
}

// fetched is how many pairs fetch reads: about as many as one part of an answer has.
const fetched = 32

// fetch touches the next pairs, which are scattered in memory. The processor then loads
// all of them at once. Get alone would wait for one after the other.
func (p *Pairs) fetch(i int) {
	sum := 0
	next := p.hits[i:min(i+fetched, len(p.hits))]
	for _, h := range next {
		sum += len(h.entry.key) + int(h.version.lease)
	}
	for _, h := range next {
		if key := h.entry.key; key != "" {
			sum += int(key[0]) + int(key[len(key)-1])
		}
	}
	runtime.KeepAlive(&sum)
}

// Messages returns all pairs as messages.
func (p *Pairs) Messages() []*mvccpb.KeyValue {
	kvs := make([]mvccpb.KeyValue, p.Len())
	all := make([]*mvccpb.KeyValue, p.Len())
	for i := range kvs {
		p.Get(i, &kvs[i])
		all[i] = &kvs[i]
	}
	return all
}

// RangePairs is Range without a fence. It returns the key-value pairs separately, not
// in the response.
func (s *Store) RangePairs(ctx context.Context, r *pb.RangeRequest) (resp *pb.RangeResponse, pairs Pairs, err error) {
	err = s.read(ctx, func(st *state) error {
		if err := st.check(ctx); err != nil {
			return err
		}
		if r.SortTarget == pb.RangeRequest_VALUE { // a sort by value reads all values
			left := effort(math.MaxInt64)
			if err := s.opt.Admit(ctx, st.rangeNeed(r, &left)); err != nil {
				return err
			}
		}
		ranged, err := st.rangeRequest(r, s.reader(ctx))
		if err != nil {
			return err
		}
		if err := s.opt.Admit(ctx, ranged.need()); err != nil {
			return err
		}
		resp = ranged.resp
		pairs, err = s.pairs(ctx, ranged)
		return err
	})
	return resp, pairs, err
}

// lentGet is the size up to which the pair of a get is lent. A loan takes much more memory
// than a few values, and so must not wait for a slow client: the server copies a pair of
// this size, and releases it at once.
const lentGet = 15 << 10

// pairs reads the values of r.
func (s *Store) pairs(ctx context.Context, r ranged) (Pairs, error) {
	p := Pairs{ranged: r}
	if r.request.KeysOnly || len(r.hits) == 0 {
		return p, nil
	}
	seqs, size := make([]int64, len(r.hits)), int64(0)
	for i, h := range r.hits {
		seqs[i] = h.version.seq
		size += int64(h.version.size)
	}
	cold := len(seqs) == 1 && !s.values.cache.has(seqs[0])
	smallGet := cold && len(r.request.RangeEnd) == 0 && int64(len(r.request.Key))+size <= lentGet
	if smallGet || size >= 2*eventlog.LoanBytes {
		p.loan = new(eventlog.Loan)
	}
	p.values = make([][]byte, len(seqs))
	err := s.values.readInto(ctx, seqs, p.values, p.loan)
	if err == nil && cold {
		s.ahead(r.hits[0].entry)
	}
	return p, err
}
