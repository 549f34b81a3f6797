package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/lazy"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// unsynced tracks a log that publishes batches before they are durable: see Options.Sync.
//
// The response to a write waits until all ordinary writes up to its own are durable. That includes
// one that changed nothing: "already exists" would acknowledge an earlier attempt. Only
// heartbeats and expiries do not wait.
type unsynced struct {
	ordinary eventlog.Position // at least that of the newest ordinary write; the committer's
	durable  atomic.Int64      // a position that is known to be durable
}

// origin has what the records do not tell about a request.
type origin struct {
	txn *pb.TxnRequest
	// An expiry has no client, and is repeated if it is lost. If it waited for a slow disk, the
	// health checks would fail.
	expiry bool
}

// Sync waits until the batches up to position, which the log has, are durable.
func (s *Store) Sync(ctx context.Context, position eventlog.Position) error {
	if s.opt.Sync == nil {
		return nil
	}
	return s.opt.Sync(ctx, position)
}

// submitDurably is submitOnce, but also waits for the writes that the response depends on.
func (s *Store) submitDurably(ctx context.Context, cost int64, r *request) error {
	if s.opt.Sync == nil {
		return s.submitOnce(ctx, cost, r)
	}
	var needs eventlog.Position
	var verdict error
	eval := r.eval
	r.eval = func(ev *evaluation) error {
		first := len(ev.records)
		ev.origin = origin{}
		verdict = eval(ev)
		records := ev.records[first:]
		ordinary := !lazy.All(records)
		if ordinary {
			s.unsynced.ordinary = ev.base + 1
		}
		if needs = s.unsynced.ordinary; ev.origin.expiry || !ordinary && isHeartbeat(ev.origin.txn, records) {
			needs = 0
		}
		return verdict
	}
	err := s.submitOnce(ctx, cost, r)
	select {
	case <-r.done:
	default:
		return err // the committer still has the request
	}
	// Some errors say nothing about the data.
	if _, again := errors.AsType[*needValues](err); again || !errors.Is(err, verdict) || errors.Is(err, ErrNoSpace) {
		return err
	}
	if err := s.awaitSync(ctx, min(needs, s.Position())); err != nil { // a batch may have been refused
		return err
	}
	return err
}

// awaitSync waits until position is durable, for up to RequestTimeout.
func (s *Store) awaitSync(ctx context.Context, position eventlog.Position) error {
	if int64(position) <= s.unsynced.durable.Load() {
		return nil
	}
	if s.opt.RequestTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, s.opt.RequestTimeout, ErrTimeout)
		defer cancel()
	}
	switch err := s.opt.Sync(ctx, position); {
	case err == nil:
		s.unsynced.durable.Store(int64(position))
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	default:
		return fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
}

// isHeartbeat reports whether the response to a request with only lazy records is independent of
// ordinary keys. txn is the request if it is a transaction. Kubernetes compares, writes and reads
// a single key, and a renewal must not wait even if its comparison fails.
func isHeartbeat(txn *pb.TxnRequest, records []eventlog.Record) bool {
	if txn == nil {
		return len(records) == 1 && slices.Contains([]eventlog.Kind{eventlog.KindPut, eventlog.KindLeaseGrant, eventlog.KindLogin}, records[0].Kind)
	}
	if len(txn.Success) != 1 {
		return false
	}
	put := txn.Success[0].GetRequestPut()
	if put == nil || !lazy.Record(&eventlog.Record{Kind: eventlog.KindPut, Key: put.Key, Value: put.Value, Lease: put.Lease}) {
		return false
	}
	other := func(key, end []byte) bool { return len(end) > 0 || !bytes.Equal(key, put.Key) }
	return !slices.ContainsFunc(txn.Compare, func(c *pb.Compare) bool { return other(c.Key, c.RangeEnd) }) &&
		!slices.ContainsFunc(txn.Failure, func(op *pb.RequestOp) bool {
			return other(op.GetRequestRange().GetKey(), op.GetRequestRange().GetRangeEnd())
		})
}
