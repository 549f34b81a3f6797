package store

import (
	"context"
	"errors"
	"fmt"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/pkg/eventlog"
)

// RangePairs answers a range from the current state, without a fence. It returns the
// key-value pairs separately from the response. Every range outside a transaction takes
// these steps:
//
//	check          the caller's permissions, on the state that is read
//	rangeRequest   finds the keys in the index (read.go)
//	Options.Admit  waits until there is memory for the response
//	loadValues     takes the values from the cache, or else from the log (values.go)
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
		pairs, err = s.loadValues(ctx, ranged)
		return err
	})
	return resp, pairs, err
}

// lentGet is the size up to which the pair of a get is lent. A loan takes much more memory
// than a few values, and so must not wait for a slow client: the server copies a pair of
// this size, and releases it at once.
const lentGet = 15 << 10

// loadValues reads the values of r.
func (s *Store) loadValues(ctx context.Context, r ranged) (Pairs, error) {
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

// read runs fn on the newest state. If a compaction deletes a value that fn reads, fn
// runs again on a newer state. There it finds newer versions, or it finds that its
// revision is compacted.
func (s *Store) read(ctx context.Context, fn func(*state) error) error {
	for {
		st := s.now()
		err := fn(st)
		if !errors.Is(err, eventlog.ErrCompacted) {
			return err
		}
		if err := s.Fence(ctx); err != nil { // the compaction may be another instance's
			return err
		}
		if st == s.now() {
			return fmt.Errorf("%w: the index names a record that the log does not have: %w", eventlog.ErrCorrupt, err)
		}
	}
}

// reader returns a valueFunc that reads from the log the values that are not cached.
func (s *Store) reader(ctx context.Context) valueFunc {
	return func(seqs []int64) ([][]byte, error) { return s.values.read(ctx, seqs) }
}

// Range answers a range request. It is linearizable unless the request is serializable.
func (s *Store) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if !r.Serializable {
		if err := s.Fence(ctx); err != nil {
			return nil, err
		}
	}
	return s.rangeNow(ctx, r)
}

// rangeNow is Range without a fence.
func (s *Store) rangeNow(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	resp, pairs, err := s.RangePairs(ctx, r)
	if err != nil {
		return nil, err
	}
	resp.Kvs = pairs.Messages()
	return resp, nil
}
