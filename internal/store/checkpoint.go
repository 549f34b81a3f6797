package store

import (
	"context"
	"encoding/binary"
	"math"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
)

// The lessor's checkpoint is stored in records that every release can read, and that change nothing for older ones: an unused
// lease is granted and revoked several times in one batch. Each revoke is a part. Its Alarm counts from 1, and its CreateRevision,
// Version, TTL and Member have the next 32 bytes, big-endian. The bytes begin with the revision, as an unsigned varint.

const partBytes = 32

// checkpoint is the newest one in the log. Its slices are never changed in place.
type checkpoint struct {
	data []byte
	seqs []int64 // of its parts
}

// apply adds the revoke r, and reports whether it is a part. An older release may have deleted the first parts.
func (c *checkpoint) apply(r *eventlog.Record, g *garbage) (isPart bool) {
	if r.Alarm == 0 {
		return false
	}
	if r.Alarm == 1 || int(r.Alarm) != len(c.seqs)+1 || r.Seq != c.seqs[len(c.seqs)-1]+2 {
		for _, seq := range c.seqs {
			g.retire(seq)
		}
		*c = checkpoint{}
	}
	if int(r.Alarm) != len(c.seqs)+1 {
		return false
	}
	c.seqs, c.data = append(slices.Clip(c.seqs), r.Seq), slices.Clip(c.data)
	for _, word := range []uint64{uint64(r.CreateRevision), uint64(r.Version), uint64(r.TTL), r.Member} {
		c.data = binary.BigEndian.AppendUint64(c.data, word)
	}
	return true
}

// leaseCheckpoint evaluates a checkpoint, unless its lessor has lost the role, and so ctx has ended.
func (ev *evaluation) leaseCheckpoint(ctx context.Context, data []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	id := int64(math.MinInt64)
	for _, used := ev.state.lease(id); used; _, used = ev.state.lease(id) {
		id++
	}
	data = append(binary.AppendUvarint(nil, uint64(ev.state.revision)), data...)
	for n := 0; n*partBytes < len(data); n++ {
		var part [partBytes]byte
		copy(part[:], data[n*partBytes:])
		word := func(i int) uint64 { return binary.BigEndian.Uint64(part[8*i:]) }
		ev.emit(eventlog.Record{Kind: eventlog.KindLeaseGrant, Lease: id, TTL: 1})
		ev.emit(eventlog.Record{
			Kind: eventlog.KindLeaseRevoke, Lease: id, Alarm: int32(n + 1),
			CreateRevision: int64(word(0)), Version: int64(word(1)), TTL: int64(word(2)), Member: word(3),
		})
	}
	return nil
}

// LeaseCheckpoint implements lease.Checkpoints. There is none after a bump of the revision, because a newer one may be lost.
func (s *Store) LeaseCheckpoint() []byte {
	st := s.current()
	revision, size := binary.Uvarint(st.checkpoint.data)
	if size <= 0 || st.revision-int64(revision) >= bump.Failover {
		return nil
	}
	return st.checkpoint.data[size:]
}

// OfferLeaseCheckpoint implements lease.Checkpoints.
func (s *Store) OfferLeaseCheckpoint(ctx context.Context, data []byte) (replaced bool) {
	return s.queue.setRider(&request{done: make(chan struct{}), eval: func(ev *evaluation) error {
		if ev.quota.full { // the last space is for deletes
			return ErrNoSpace
		}
		return ev.leaseCheckpoint(ctx, data)
	}})
}

// WriteLeaseCheckpoint implements lease.Checkpoints.
func (s *Store) WriteLeaseCheckpoint(ctx context.Context, data []byte) error {
	s.queue.setRider(nil)
	err := s.submit(ctx, int64(len(data)), func(ev *evaluation) error { return ev.leaseCheckpoint(ctx, data) })
	if err != nil {
		return err
	}
	return s.Sync(ctx, s.Position()) // its records are lazy
}
