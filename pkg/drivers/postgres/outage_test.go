package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// testFlushGivenUp: however a server gives up its flush, the database continues to wait for the standby, and so fences do not.
func testFlushGivenUp(t *testing.T, p *pipes) {
	rewinding, stopping, reader := p.load(), p.load(), p.load()
	p.standby(false)
	testaid.Must(t, rewinding.Send(t.Context(), putAt(2, "a")))
	testaid.Must(t, stopping.Send(t.Context(), putAt(3, "b")))
	p.awaitFlushes(2, "emit_message")
	rewinding.Rewind()
	testaid.Must(t, stopping.Close())
	testaid.Must(t, rewinding.Close()) // it would wait for a cancel request
	if ended, err := reader.EndDeadSessions(t.Context()); len(ended) > 0 || err != nil {
		t.Errorf("the sessions %v were ended: %v", ended, err)
	}
	wantHead(t, reader, 1)
	p.awaitFlushes(2, "emit_message")
}

// testFlushBesideFence: a fence tests the lock of a position just when its flush wants it. The flush must still get it.
func testFlushBesideFence(t *testing.T, p *pipes) {
	a, lock := p.load(), postgres.PendingLock(p.schema, 2)
	p.standby(false)
	p.query(fmt.Sprint("SELECT pg_advisory_lock_shared(", lock, ")::text"))
	testaid.Must(t, a.Send(t.Context(), putAt(2, "a")))
	testaid.Eventually(t, "the flush has asked for its lock", func() bool {
		const waits = "wait_event IN ('SyncRep', 'advisory')"
		return p.query("SELECT pid::text FROM pg_stat_activity WHERE "+waits+" AND query LIKE '%substring%'") != ""
	})
	p.query(fmt.Sprint("SELECT pg_advisory_unlock_shared(", lock, ")::text"))
	p.awaitFlushes(1, "emit_message")
	wantHead(t, a, 1)
}

func (p *pipes) offline() (head eventlog.Head, records int, err error) {
	log, err := postgres.OpenReadOnly(p.t.Context(), p.url())
	if err != nil {
		return head, 0, err
	}
	defer log.Close()
	head, err = log.Load(p.t.Context(), func(*eventlog.Record) error {
		records++
		return nil
	})
	return head, records, err
}

// testSnapshotOmitsPending: both kinds of snapshot end with the last acknowledged write, without waiting for the standby.
func testSnapshotOmitsPending(t *testing.T, p *pipes) {
	a, acknowledged := p.load(), putAt(2, "acknowledged")
	testaid.Must(t, a.Send(t.Context(), acknowledged))
	testaid.Must(t, a.Await(t.Context(), acknowledged))
	p.standby(false)
	testaid.Must(t, a.Send(t.Context(), putAt(3, "pending")))
	p.awaitFlushes(1, "emit_message")
	if head, records, err := p.offline(); head != (eventlog.Head{Position: 2, Seq: 2, Revision: 2}) || records != 2 || err != nil {
		t.Errorf("the offline snapshot has %d records up to %+v: %v", records, head, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	scan, err := a.Scan(ctx, func(head eventlog.Position) (int64, error) {
		if head != 2 {
			t.Errorf("the scan begins at %d", head)
		}
		return 2, nil
	})
	testaid.Must(t, err)
	testaid.Must(t, scan.Close())
	p.standby(true)
}

// expose leaves a batch that is visible and not durable, and that no lock hides.
func (p *pipes) expose(a sender) {
	p.standby(false)
	testaid.Must(p.t, a.Send(p.t.Context(), putAt(2, "a")))
	p.awaitFlushes(1, "emit_message")
	p.query("SELECT count(pg_cancel_backend(pid))::text FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
	p.awaitFlushes(0, "")
}

// testSnapshotWaits: a snapshot cannot tell whether such a batch was acknowledged, so it makes it durable.
func testSnapshotWaits(t *testing.T, p *pipes) {
	p.expose(p.load())
	var records int
	done := start(func() (err error) {
		_, records, err = p.offline()
		return err
	})
	p.awaitFlushes(1, "emit_message")
	if len(done) > 0 {
		t.Fatalf("the snapshot has not waited: %v", <-done)
	}
	p.standby(true)
	if err := <-done; records != 2 || err != nil {
		t.Errorf("the snapshot has %d records: %v", records, err)
	}
}

// testStartReportsNothing: snapshots trust reports, so a starting instance must not report a batch before it is durable.
func testStartReportsNothing(t *testing.T, p *pipes) {
	a := p.load()
	starting, err := postgres.Open(t.Context(), postgres.Options{URL: p.url(), Timeout: time.Minute, Logger: sharedtest.Quiet()})
	testaid.Must(t, err)
	defer starting.Close()
	p.expose(a)
	done := start(func() error {
		_, err := starting.Load(t.Context(), func(*eventlog.Record) error { return nil })
		return err
	})
	const waiting = " FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
	p.awaitFlushes(1, "COMMIT") // its first step
	p.query("SELECT count(pg_cancel_backend(pid))::text" + waiting)
	p.awaitFlushes(1, "reported")
	canceled := p.query("SELECT backend_xid::text" + waiting)
	p.query("SELECT count(pg_cancel_backend(pid))::text" + waiting)
	testaid.Eventually(t, "its report is visible", func() bool {
		return p.query("SELECT pid::text FROM pg_stat_activity WHERE backend_xid::text = '"+canceled+"'") == ""
	})
	if seq := p.query("SELECT max(seq)::text FROM " + p.schema + ".reader"); seq != "1" {
		t.Errorf("record %s is reported", seq)
	}
	p.standby(true)
	testaid.Must(t, <-done)
}

// TestNeedlessFlushEnds: a flush that never answers frees its connection once its batch is known to be durable.
func TestNeedlessFlushEnds(t *testing.T) {
	t.Parallel()
	s := newReplicated(t)
	log, other := s.open("needless", 2*time.Second), s.open("needless", time.Minute)
	s.query(fmt.Sprint("SELECT pg_advisory_lock(", postgres.PendingLock("needless", 1), ")::text"))
	batch := putAt(1, "a")
	testaid.Must(t, log.Pipeline().Send(t.Context(), batch))
	settled(t, other, 0)
	_, err := log.Head(t.Context()) // it reads the marker
	testaid.Must(t, err)
	testaid.Must(t, log.Pipeline().Await(t.Context(), batch))
	testaid.Eventually(t, "the flush has ended", func() bool { return log.Flushes() == 0 })
}

// TestInterruptedProofFails: a snapshot whose first check gets no answer must not pass for that of a replica, which needs no proof.
func TestInterruptedProofFails(t *testing.T) {
	sharedtest.AppendPut(t, suite.Opened(t, t.Name()), &eventlog.Head{}, "a")
	in, err := postgres.Inspect(t.Context(), url(t, t.Name()), sharedtest.Quiet())
	testaid.Must(t, err)
	defer in.Close()
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if err := in.ProveDurable(expired); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want the check's error", err)
	}
}
