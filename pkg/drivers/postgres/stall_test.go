package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// behindPooler is a schema behind a PgBouncer that drops the connection of a statement after queryTimeout seconds.
func behindPooler(t *testing.T, queryTimeout string) *pipes {
	s := newReplicated(t)
	dir := pgtest.PgBouncer(t, s.Server, "transaction", "default_pool_size = 30", "query_timeout = "+queryTimeout)
	return &pipes{s, "stall", []string{"host=" + dir, "sslmode=disable"}}
}

// TestStallBehindPooler: the sessions of dropped statements continue to wait, and no kind of write adds more of them.
func TestStallBehindPooler(t *testing.T) {
	t.Parallel()
	p := behindPooler(t, "0.5")
	open := func() *postgres.Log {
		log, err := postgres.Open(t.Context(), postgres.Options{URL: p.url(), Timeout: 3 * time.Second, Logger: sharedtest.Quiet()})
		testaid.Must(t, err)
		t.Cleanup(func() { _ = log.Close() })
		return log
	}
	ctx, log, head := t.Context(), open(), eventlog.Head{}
	sharedtest.Load(t, log)
	sharedtest.AppendPut(t, log, &head, "a")
	sharedtest.AppendPut(t, log, &head, "a")
	testaid.Must(t, log.Report())
	p.standby(false)
	batch := putAt(3, "b")
	testaid.Must(t, log.Pipeline().Send(ctx, batch))
	writes := map[string]func() error{
		"await":   func() error { return log.Pipeline().Await(ctx, batch) },
		"append":  func() error { return log.Append(ctx, putAt(4, "c")) },
		"compact": func() error { return log.Compact(ctx, []int64{1}) },
		"renew":   func() error { _, err := log.RenewLease(ctx, 7, time.Minute); return err },
	}
	writeAll := func() (sessions string) {
		var all sync.WaitGroup
		for name, write := range writes {
			all.Go(func() {
				if err := write(); !errors.Is(err, postgres.ErrUnavailable) && !errors.Is(err, eventlog.ErrUnknown) {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
		all.Wait()
		return p.query("SELECT count(*)::text FROM pg_stat_activity WHERE wait_event = 'SyncRep' OR wait_event_type = 'Lock'")
	}
	first := writeAll()
	_, err := open().Load(ctx, func(*eventlog.Record) error { return nil })
	if err == nil || !strings.Contains(err.Error(), "synchronous standby") {
		t.Errorf("the start of another instance: %v", err)
	}
	if second := writeAll(); second != first {
		t.Errorf("%s sessions wait, and then %s", first, second)
	}
	wantHead(t, sender{Log: log}, 2)
	p.standby(true)
	testaid.Must(t, writes["renew"]())
	testaid.Must(t, writes["await"]())
}

// TestTimeoutBehindPooler: a statement that the instance itself gives up is canceled, so the instance continues to report.
func TestTimeoutBehindPooler(t *testing.T) {
	t.Parallel()
	p := behindPooler(t, "0")
	p.load() // deadlines are stored only for other instances
	a := p.load()
	p.standby(false)
	testaid.Must(t, a.Send(t.Context(), putAt(1, "a")))
	p.awaitFlushes(1, "emit_message")
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := a.NoteLeases(ctx, map[int64]time.Duration{7: time.Minute}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a commit without the standby: %v", err)
	}
	testaid.Must(t, a.Report())
}

// TestSlowCommitsBehindPooler: commits that take 1.5 s fail no write of five instances, even after they have lost connections.
func TestSlowCommitsBehindPooler(t *testing.T) {
	t.Parallel()
	p := behindPooler(t, "30")
	timeout := time.Minute
	if tier.Exhaustive() { // a busy machine may use up the rest of the default
		timeout = 0
	}
	var logs []*postgres.Log
	for range 5 {
		log, err := postgres.Open(t.Context(), postgres.Options{URL: p.url(), Timeout: timeout, Logger: sharedtest.Quiet()})
		testaid.Must(t, err)
		defer log.Close()
		sharedtest.Load(t, log)
		logs = append(logs, log)
	}
	for round := range int64(3) {
		p.standby(false)
		var writes sync.WaitGroup
		for i, log := range logs {
			writes.Go(func() {
				s := sender{log, log.Pipeline()}
				stored, err := s.inTurn(t.Context(), 5*round, fmt.Sprint(i))
				if errors.Is(err, eventlog.ErrStale) { // the connection was lost during the turn, and a store takes another one
					stored, err = s.inTurn(t.Context(), 5*round, fmt.Sprint(i))
				}
				if err == nil {
					err = s.awaitAll(t.Context(), stored...)
				}
				if err != nil {
					t.Error(err)
				}
			})
			writes.Go(func() {
				if round == 1 {
					log.DropStatement(context.Background())
				}
				if _, err := log.RenewLease(t.Context(), int64(i+1), time.Minute); err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(1500 * time.Millisecond) // the time that the commits take
		p.standby(true)
		writes.Wait()
		for _, log := range logs {
			testaid.Eventually(t, "it has read all batches", func() bool { return len(settled(t, log, log.Given())) == 0 })
		}
	}
}

// TestStepsLeaveThePoolToReads: a step that could only wait for the standby takes no connection of the pooler.
func TestStepsLeaveThePoolToReads(t *testing.T) {
	t.Parallel()
	const timeout = 2 * time.Second
	p := behindPooler(t, "0")
	log, err := postgres.Open(t.Context(), postgres.Options{URL: p.url(), Timeout: timeout, Logger: sharedtest.Quiet()})
	testaid.Must(t, err)
	defer log.Close()
	sharedtest.Load(t, log)
	a := p.load()
	p.standby(false)
	testaid.Must(t, a.Send(t.Context(), putAt(1, "a")))
	p.awaitFlushes(1, "emit_message")
	time.Sleep(timeout) // the age at which a commit counts as stalled
	history := log.EditHistory()
	if err := history.Put(t.Context(), "early", []byte("x")); err == nil || !strings.Contains(err.Error(), "synchronous standby") {
		t.Errorf("a step during the stall: %v", err)
	}
	p.standby(true)
	p.awaitFlushes(0, "")
	testaid.Must(t, history.Put(t.Context(), "late", []byte("x")))
	if sizes, err := history.List(t.Context()); err != nil || len(sizes) != 1 {
		t.Errorf("the step during the stall was sent: %v, %v", sizes, err)
	}
}
