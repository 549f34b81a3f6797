package postgres_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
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
