package store

import (
	"context"
	"errors"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// The first chunk of a stream has firstChunk keys. After each chunk this number is
// doubled or halved if the chunk was far from Options.ChunkBytes. Source: etcd's
// rangeStream.
const (
	firstChunk        = 10
	DefaultChunkBytes = 1536 << 10
)

// A chunk ends before it takes more than maxChunkMemory, however small the previous values
// were. The server refuses larger responses if memory is short, and a client of a stream
// cannot ask for smaller chunks.
const (
	maxChunkMemory = 4 << 20
	pairMemory     = 256 // besides the key and the value, as the server counts it
)

// RangeStream answers r in chunks, and hands each to send, which may release its pairs. An error
// of send ends the stream and is returned. All chunks are of one revision. Only the last one has a
// header, more and count. Merged, the chunks are what Range would have answered. r must
// have no sort order of its own and no filters. A sort target without an order gives a
// single chunk: etcd accepts it too, but then returns some keys twice and others not at
// all. There is no fence. With Options.Patient, the chunks after the first wait for an unavailable log.
func (s *Store) RangeStream(ctx context.Context, r *pb.RangeRequest, send func(*pb.RangeResponse, Pairs) error) error {
	if r.CountOnly || r.SortTarget != pb.RangeRequest_KEY {
		resp, pairs, err := s.RangePairs(ctx, r)
		if err != nil {
			return err
		}
		return send(resp, pairs)
	}
	left := r.Limit
	if left <= 0 {
		left = math.MaxInt64
	}
	chunk := &pb.RangeRequest{
		Key: r.Key, RangeEnd: r.RangeEnd, Revision: r.Revision, KeysOnly: r.KeysOnly,
		SortTarget: r.SortTarget, SortOrder: r.SortOrder,
		Limit: min(firstChunk, left),
	}
	var header *pb.ResponseHeader
	total, revision := int64(0), r.Revision
	for eval := boundChunk((*state).evalRange); ; eval = boundChunk((*state).evalChunk) {
		resp, pairs, err := s.rangePairs(ctx, chunk, eval)
		for began := time.Now(); header != nil && s.awaitLog(ctx, err, began); {
			resp, pairs, err = s.rangePairs(ctx, chunk, eval)
		}
		if err != nil {
			return err
		}
		if header == nil {
			header, total = resp.Header, resp.Count
			if revision <= 0 {
				revision = header.Revision
			}
		}
		left -= int64(pairs.Len())
		out := &pb.RangeResponse{}
		last := !resp.More || left == 0
		if last {
			out.Header, out.More, out.Count = header, resp.More, total
		}
		if err := send(out, pairs); err != nil || last {
			return err
		}
		// gRPC may still encode the chunk, so its request must not change.
		need := pairs.need()
		chunk = &pb.RangeRequest{
			Key: []byte(pairs.hits[pairs.Len()-1].entry.key + "\x00"), RangeEnd: r.RangeEnd, Revision: revision, KeysOnly: r.KeysOnly,
			Limit: min(nextChunk(int64(need.Pairs), int(need.Bytes)+need.Pairs*pairOverhead, s.opt.ChunkBytes), left),
		}
	}
}

const (
	chunkPause   = 250 * time.Millisecond
	maxChunkWait = 2 * time.Minute // for a caller without a deadline
)

// awaitLog reports, after a pause, whether to read a chunk again. The caller cannot repeat a stream that has begun.
func (s *Store) awaitLog(ctx context.Context, err error, began time.Time) bool {
	if s.opt.Patient == nil || !errors.Is(err, ErrUnavailable) {
		return false
	}
	waits := s.isPatient(ctx) || time.Since(began) < maxChunkWait
	return waits && jobs.Sleep(ctx, chunkPause)
}

// boundChunk cuts the results of eval at maxChunkMemory, but keeps at least one pair.
func boundChunk(eval rangeFunc) rangeFunc {
	return func(st *state, r *pb.RangeRequest, values valueFunc) (rangeResult, error) {
		chunk, err := eval(st, r, values)
		var need Need
		for i, h := range chunk.hits {
			need.add(h.entry, h.version, r.KeysOnly)
			if i > 0 && need.Bytes+int64(need.Pairs)*pairMemory > maxChunkMemory {
				chunk.hits, chunk.resp.More = chunk.hits[:i], true
				break
			}
		}
		return chunk, err
	}
}

// pairOverhead is about the encoded size of a pair without its key and value.
const pairOverhead = 16

// evalChunk is evalRange for a later chunk of a stream. It does not count the rest of the
// range, which takes time for every key that has changed since the stream began.
func (st *state) evalChunk(r *pb.RangeRequest, _ valueFunc) (rangeResult, error) {
	rev, err := st.readRevision(r.Revision)
	if err != nil {
		return rangeResult{}, err
	}
	hits, more := st.collect(newSpan(r.Key, r.RangeEnd), rev, r.Limit, r.Limit, r)
	return rangeResult{r, &pb.RangeResponse{More: more}, hits}, nil
}

// nextChunk returns how many keys the next chunk should have, if one of limit keys had
// size bytes.
func nextChunk(limit int64, size, target int) int64 {
	switch {
	case size < target/2:
		limit *= 2
	case size > 2*target:
		limit /= 2
	}
	return max(limit, 1)
}
