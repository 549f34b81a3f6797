package store

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/rebase"
)

// rebases reports whether batches should be rebased. A plain append is cheaper for a lone writer.
func (s *Store) rebases() bool {
	return s.opt.AppendRebased != nil && s.contention.shared() && !s.contention.slow()
}

// attemptRebased commits g on the assumption that other instances have written only other keys.
func (s *Store) attemptRebased(ctx context.Context, g *group) error {
	ev := s.newEvaluation(s.tip(), s.tipValue)
	ev.terms = &rebase.Terms{Headroom: rebase.MaxBytes}
	if err := s.evaluate(ctx, ev, g, maxRounds); err != nil {
		return err
	}
	if !ev.movable(len(g.requests)) {
		if len(ev.records) > 0 && s.contention.high() {
			return eventlog.ErrStale
		}
		return s.appendEvaluated(ctx, ev, g)
	}
	f, batch, start := s.newFlight(ctx, ev, g), ev.batch(), time.Now()
	stored, err := s.opt.AppendRebased(ctx, batch, *ev.terms)
	s.noteSent(start)
	provisional := err == nil
	if isUnknown(err) {
		stored, err = s.resolve(ctx, g, batch.ID, batch.Base+rebase.MaxPositions, err)
	}
	s.contention.wrote(len(stored) > 1, start)
	if err != nil {
		s.opt.OnCommit(len(g.requests), len(batch.Records), time.Since(start))
		_ = f.read() // the next evaluation reads again
		return err
	}
	others := &missed{}
	if len(stored) > 1 {
		_ = f.read() // its values are now in the cache
		if others, ev, err = s.evaluateAgain(ev, g.requests, stored); err != nil {
			return fmt.Errorf("%w: %w", eventlog.ErrUnknown, err)
		}
		f = s.newFlight(ctx, ev, g)
	}
	s.launchAfter(ctx, others, f, &stored[len(stored)-1], start, provisional)
	return nil
}

// evaluateAgain repeats first where its batch, the last of stored, has ended up. That gives the
// responses their revisions. The batch is stored, so it uses nothing that may have changed since,
// such as the clock, timeouts or the cache.
func (s *Store) evaluateAgain(first *evaluation, requests []*request, stored []eventlog.Batch) (*missed, *evaluation, error) {
	last := len(stored) - 1
	others, own, err := s.replayMissed(stored[:last])
	if err != nil {
		return nil, nil, err
	}
	own.time, own.known = first.time, first.known
	own.reserve(len(requests))
	for _, r := range requests {
		own.run(r)
	}
	if !reflect.DeepEqual(own.records, stored[last].Records) {
		return nil, nil, fmt.Errorf("%w: the requests of batch %d have other effects there than before it was rebased", eventlog.ErrFailed, stored[last].Position())
	}
	return others, own, nil
}

// movable reports whether the terms cover everything that the evaluation of n requests depends on.
func (ev *evaluation) movable(n int) bool {
	return len(ev.terms.Keys) == n && len(ev.records) > 0 && len(ev.records) == len(ev.events)
}

// confine records that the current request, which cannot fail any more, involves only this key
// and lease. It records nothing if an earlier request has the key, because their outcome may depend
// on their revisions, or if rights apply to the lease, because they depend on its other keys.
func (ev *evaluation) confine(key []byte, lease int64) {
	if ev.terms == nil || lease != 0 && ev.state.auth.Enabled() {
		return
	}
	if !slices.ContainsFunc(ev.terms.Keys, func(k []byte) bool { return bytes.Equal(k, key) }) {
		ev.terms.Keys = append(ev.terms.Keys, key)
	}
}

// confineTxn calls confine if r is a compare-and-swap of one key, as Kubernetes sends.
func (ev *evaluation) confineTxn(r *pb.TxnRequest) {
	if ev.terms == nil || len(r.Compare) != 1 || len(r.Compare[0].RangeEnd) > 0 || !isSmall(r) {
		return
	}
	key, lease := r.Compare[0].Key, int64(0)
	for _, op := range slices.Concat(r.Success, r.Failure) {
		put := op.GetRequestPut()
		if !bytes.Equal(key, put.GetKey()) && !bytes.Equal(key, op.GetRequestRange().GetKey()) && !bytes.Equal(key, op.GetRequestDeleteRange().GetKey()) {
			return
		}
		lease |= put.GetLease()
	}
	ev.confine(key, lease)
}

// limitHeadroom records that a quota would refuse the current request if others added this much.
func (ev *evaluation) limitHeadroom(bytes int64) {
	if ev.terms != nil {
		ev.terms.Headroom = min(ev.terms.Headroom, bytes)
	}
}
