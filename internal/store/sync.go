package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/lazy"
)

// unsynced tracks a log that publishes batches before they are durable: see Options.Sync.
//
// The response to a write waits until all ordinary writes up to its own are durable. That includes
// one that changed nothing: "already exists" would acknowledge an earlier attempt. Only
// heartbeats and expiries do not wait.
//
// A get waits if its key has an unsynced ordinary write. kube-apiserver acknowledges an update
// without writing if a get shows that nothing would change.
type unsynced struct {
	ordinary atomic.Pointer[syncPoint] // at or after the newest ordinary write; set by the committer
	durable  atomic.Pointer[syncPoint] // known to be durable
}

// syncPoint is a revision, and a position that includes it.
type syncPoint struct {
	position eventlog.Position
	revision int64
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
	var needs syncPoint
	var verdict error
	eval := r.eval
	r.eval = func(ev *evaluation) error {
		first := len(ev.records)
		ev.origin = origin{}
		verdict = eval(ev)
		records := ev.records[first:]
		ordinary := !lazy.All(records)
		if ordinary {
			s.unsynced.ordinary.Store(&syncPoint{ev.base + 1, ev.state.revision})
		}
		if needs = *s.unsynced.ordinary.Load(); ev.origin.expiry || !ordinary && isHeartbeat(ev.origin.txn, records) {
			needs = syncPoint{}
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
	for {
		switch late := s.awaitSync(ctx, needs); {
		case late == nil:
			return err
		case !errors.Is(late, ErrTimeout) || !r.patient || !s.opt.Patient():
			return late
		}
	}
}

// awaitKey holds back the result p of a get on st until the key's last ordinary write is durable.
func (s *Store) awaitKey(ctx context.Context, st *state, r *pb.RangeRequest, p Pairs) error {
	if s.opt.Sync == nil || len(r.RangeEnd) > 0 || r.Serializable {
		return nil
	}
	e, ok := st.keys.Get(stringOf(r.Key))
	if !ok || e.last.main <= s.unsynced.durable.Load().revision {
		return nil
	}
	last := eventlog.Record{Kind: eventlog.KindPut, Key: r.Key, Lease: e.last.lease}
	if len(p.values) > 0 {
		last.Value = p.values[0]
	}
	if lazy.Record(&last) {
		return nil
	}
	return s.awaitSync(ctx, *s.unsynced.ordinary.Load())
}

// awaitSync waits until p is durable, for up to RequestTimeout.
func (s *Store) awaitSync(ctx context.Context, p syncPoint) error {
	st := s.current() // the batch of p may be in flight, or have been refused
	p = syncPoint{min(p.position, st.position), min(p.revision, st.revision)}
	if durable := s.unsynced.durable.Load(); p.position <= durable.position && p.revision <= durable.revision {
		return nil
	}
	if s.opt.RequestTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, s.opt.RequestTimeout, ErrTimeout)
		defer cancel()
	}
	switch err := s.opt.Sync(ctx, p.position); {
	case err == nil:
		s.unsynced.durable.Store(new(p))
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
