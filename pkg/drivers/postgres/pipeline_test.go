package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/pipeline"
	"github.com/keelson-io/keelson/internal/eventlog/rebase"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// pipes is a schema whose commits can be held back, with one durable batch.
type pipes struct {
	*replicated
	schema string
	params []string
}

// sender is a loaded log, and its pipeline.
type sender struct {
	*postgres.Log
	sqllog.Pipeline
}

func TestPipeline(t *testing.T) {
	t.Parallel()
	server := newReplicated(t)
	routes := map[string][]string{"direct": nil, "pooler": {"host=" + pgtest.PgBouncer(t, server.Server, "transaction"), "sslmode=disable"}}
	for route, params := range routes {
		for name, test := range map[string]func(*testing.T, *pipes){
			"shared": testSharedFlush, "dropped": testDropped, "canceled": testCanceledFlush, "proved": testFenceAfterProof,
			"older": testOlderServer, "abandoned": testFlushGivenUp, "raced": testFlushBesideFence,
			"snapshot": testSnapshotOmitsPending, "exposed": testSnapshotWaits, "starting": testStartReportsNothing,
		} {
			t.Run(route+"/"+name, func(t *testing.T) {
				server.t = t
				server.standby(true)
				p := &pipes{server, route + "_" + name, params}
				first := p.load()
				sharedtest.AppendPut(t, first.Log, &eventlog.Head{}, "durable")
				testaid.Must(t, first.Report())
				testaid.Must(t, first.Close())
				test(t, p)
			})
		}
	}
}

func (p *pipes) url(params ...string) string {
	return p.URL("postgres", append(append(params, p.params...), "schema="+p.schema)...)
}

func (p *pipes) load(params ...string) sender {
	p.t.Helper()
	log, err := postgres.Open(p.t.Context(), postgres.Options{URL: p.url(params...), Timeout: time.Minute, Logger: sharedtest.Quiet()})
	testaid.Must(p.t, err)
	p.t.Cleanup(func() { _ = log.Close() })
	sharedtest.Load(p.t, log)
	return sender{log, log.Pipeline()}
}

// putAt returns the batch at a position of a log with one put in each batch.
func putAt(position int64, key string) *eventlog.Batch {
	return &eventlog.Batch{ID: eventlog.NewBatchID(), Base: eventlog.Position(position - 1), Records: []eventlog.Record{{
		Seq: position, Position: eventlog.Position(position), Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: position},
		Key: []byte(key), Value: []byte("value"), CreateRevision: position, Version: 1, Time: 1_800_000_000,
	}}}
}

func (s sender) rebased(ctx context.Context, b *eventlog.Batch) ([]eventlog.Batch, error) {
	return s.SendRebased(ctx, b, rebase.Terms{Keys: [][]byte{b.Records[0].Key}, Headroom: rebase.MaxBytes})
}

// inTurn sends a put after position after, and returns the missed batches and its own.
func (s sender) inTurn(ctx context.Context, after int64, key string) (stored []eventlog.Batch, err error) {
	err = s.SendInTurn(ctx, eventlog.Position(after), func(missed []eventlog.Batch) (*eventlog.Batch, error) {
		own := putAt(after+int64(len(missed))+1, key)
		stored = append(append(stored, missed...), *own)
		return own, nil
	})
	return stored, err
}

// awaitFlushes waits until n commits wait for the standby, in statements that contain text.
func (p *pipes) awaitFlushes(n int, text string) {
	p.t.Helper()
	testaid.Eventually(p.t, fmt.Sprint(n, " commits wait in ", text), func() bool {
		return p.query("SELECT count(*)::text FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND datname = 'postgres' AND query LIKE '%"+
			text+"%' AND query NOT LIKE '%''test''%'") == strconv.Itoa(n)
	})
}

func start(fn func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- fn() }()
	return done
}

func (s sender) awaitAll(ctx context.Context, batches ...eventlog.Batch) error {
	for i := range batches {
		if err := s.Await(ctx, &batches[i]); err != nil {
			return err
		}
	}
	return nil
}

func wantHead(t *testing.T, s sender, want eventlog.Position) {
	t.Helper()
	if head, err := s.Head(t.Context()); head != want || err != nil {
		t.Errorf("the fence is at %d, want %d: %v", head, want, err)
	}
}

// testSharedFlush: while no commit can finish, every way to append gets the lock, nothing is shown, and fences do not wait.
func testSharedFlush(t *testing.T, p *pipes) {
	ctx, a, b, c := t.Context(), p.load(), p.load(), p.load()
	if pooled := p.params != nil; (a.Depth() == 1) != pooled {
		t.Errorf("the depth is %d", a.Depth())
	}
	p.standby(false)
	plain := putAt(2, "plain")
	testaid.Must(t, a.Send(ctx, plain))
	rebased, err := b.rebased(ctx, putAt(2, "rebased"))
	testaid.Must(t, err)
	inTurn, err := a.inTurn(ctx, 2, "in turn")
	testaid.Must(t, err)
	p.awaitFlushes(3, "emit_message")
	wantHead(t, c, 1)

	var read []eventlog.Batch
	waits := []<-chan error{
		start(func() error { return a.awaitAll(ctx, *plain, inTurn[0], inTurn[1]) }),
		start(func() error { return b.awaitAll(ctx, rebased...) }),
		start(func() (err error) {
			read, err = c.Tail(ctx, 1, 100)
			return err
		}),
	}
	p.awaitFlushes(1, "reported") // the reader's proof
	for i, done := range waits {
		if len(done) > 0 {
			t.Fatalf("call %d has not waited: %v", i, <-done)
		}
	}
	p.standby(true)
	for _, done := range waits {
		testaid.Must(t, <-done)
	}
	if len(read) != 3 {
		t.Errorf("%d batches were read, want 3", len(read))
	}
	wantHead(t, c, 4)
}

// drop does to the batches after position 1 what a crash does.
func (p *pipes) drop() {
	p.query("SELECT count(pg_terminate_backend(pid))::text FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
	p.awaitFlushes(0, "")
	p.query(strings.ReplaceAll(`WITH gone AS (DELETE FROM s.log WHERE seq > 1)
		UPDATE s.head SET position = 1, seq = 1, revision = 1, batch = (SELECT substring(batch FOR 16) FROM s.log WHERE seq = 1) RETURNING ''`,
		" s.", " "+p.schema+"."))
	p.standby(true)
}

// testDropped: other batches have taken the positions of two dropped ones, and are known to be durable.
func testDropped(t *testing.T, p *pipes) {
	ctx, a, b := t.Context(), p.load(), p.load()
	p.standby(false)
	first := putAt(2, "dropped")
	testaid.Must(t, a.Send(ctx, first))
	testaid.Must(t, a.Send(ctx, putAt(3, "dropped too")))
	p.awaitFlushes(2, "emit_message")
	p.drop()
	head := eventlog.Head{Position: 1, Seq: 1, Revision: 1}
	sharedtest.AppendPut(t, b.Log, &head, "other")
	sharedtest.AppendPut(t, b.Log, &head, "another")
	testaid.Must(t, b.Report())
	wantHead(t, a, 3)

	_, rebaseErr := a.rebased(ctx, putAt(4, "rebased"))
	_, turnErr := a.inTurn(ctx, 3, "in turn")
	for way, err := range map[string]error{"plain": a.Send(ctx, putAt(4, "plain")), "rebased": rebaseErr, "in turn": turnErr} {
		if !errors.Is(err, eventlog.ErrStale) {
			t.Errorf("%s, after a dropped batch: %v", way, err)
		}
	}
	if err := a.Await(ctx, first); !errors.Is(err, pipeline.ErrDropped) {
		t.Fatalf("Await: %v", err)
	}
	a.Rewind()
	if read, err := a.Tail(ctx, 1, 100); err != nil || len(read) != 2 || string(read[0].Records[0].Key) != "other" {
		t.Fatalf("Tail: %v, %v", read, err)
	}
	next := putAt(4, "next")
	testaid.Must(t, a.Send(ctx, next))
	testaid.Must(t, a.Await(ctx, next))
	if epoch := p.query("SELECT epoch::text FROM " + p.schema + ".head"); epoch != "1" {
		t.Errorf("the epoch is %s, as after lost writes", epoch)
	}
}

// testCanceledFlush: a flush that ends without the standby proves nothing.
func testCanceledFlush(t *testing.T, p *pipes) {
	a, batch := p.load(), putAt(2, "a")
	p.standby(false)
	testaid.Must(t, a.Send(t.Context(), batch))
	p.awaitFlushes(1, "emit_message")
	p.query("SELECT count(pg_cancel_backend(pid))::text FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
	done := start(func() error { return a.Await(t.Context(), batch) })
	p.awaitFlushes(1, "reported")
	if len(done) > 0 {
		t.Fatalf("Await has not waited: %v", <-done)
	}
	p.standby(true)
	testaid.Must(t, <-done)
}

// testFenceAfterProof: a reader has shown a batch whose own flush still hangs, so every later fence must cover it.
func testFenceAfterProof(t *testing.T, p *pipes) {
	a, b := p.load(), p.load()
	a.Mute(true)
	p.query(fmt.Sprint("SELECT pg_advisory_lock(", postgres.PendingLock(p.schema, 2), ")::text"))
	testaid.Must(t, a.Send(t.Context(), putAt(2, "a")))
	wantHead(t, b, 1)
	if read, err := b.Tail(t.Context(), 1, 100); len(read) != 1 {
		t.Fatalf("Tail: %v, %v", read, err)
	}
	wantHead(t, a, 2)
}

// testOlderServer: from the start of a server that takes every batch for durable, appends wait before they become visible,
// although their own server has not noticed it yet. The simple protocol makes a server report as older releases do.
func testOlderServer(t *testing.T, p *pipes) {
	ctx, a := t.Context(), p.load()
	older := p.load("default_query_exec_mode=simple_protocol")
	p.standby(false)
	batch := putAt(2, "a")
	done := start(func() error { return a.Send(ctx, batch) })
	p.awaitFlushes(1, "")
	wantHead(t, older, 1)
	p.standby(true)
	testaid.Must(t, <-done)
	testaid.Must(t, a.Await(ctx, batch))
	testaid.Must(t, a.Report())
	if a.Stats().SharesFsyncs {
		t.Error("it shares fsyncs beside the older server")
	}

	testaid.Must(t, older.Close())
	testaid.Must(t, a.Report())
	p.standby(false)
	testaid.Must(t, a.Send(ctx, putAt(3, "b")))
	p.awaitFlushes(1, "emit_message")
	p.standby(true)
}

// TestNoRightToFlush: a role that may not write logical messages waits in its appends, whenever it has lost that right.
func TestNoRightToFlush(t *testing.T) {
	t.Parallel()
	p := withFewRights(t)
	running := p.load()
	function := p.query("SELECT oid::regprocedure::text FROM pg_proc WHERE proname = 'pg_logical_emit_message' AND proargtypes[2] = 'text'::regtype")
	p.query("REVOKE EXECUTE ON FUNCTION " + function + " FROM PUBLIC")
	for i, load := range []func() sender{func() sender { return running }, func() sender { return p.load() }} {
		a, batch := load(), putAt(int64(i+1), "a")
		testaid.Must(t, a.Send(t.Context(), batch))
		testaid.Must(t, a.Await(t.Context(), batch))
		if a.Stats().SharesFsyncs {
			t.Errorf("server %d shares fsyncs", i)
		}
	}
}

func withFewRights(t *testing.T) *pipes {
	p := &pipes{newReplicated(t), "few", []string{"user=few", "password=few"}}
	p.query("CREATE ROLE few LOGIN PASSWORD 'few'")
	p.query("CREATE SCHEMA few AUTHORIZATION few")
	return p
}

// TestStallLeavesConnections: while no commit finishes, flushes take neither the connection for reads nor those for another server.
func TestStallLeavesConnections(t *testing.T) {
	t.Parallel()
	p := withFewRights(t)
	p.query("ALTER ROLE few CONNECTION LIMIT 10")
	a, sent := p.load(), 0
	p.standby(false)
	for err := error(nil); err == nil; {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		if err = a.Send(ctx, putAt(int64(sent+1), fmt.Sprint(sent))); err == nil {
			sent++
		}
		cancel()
	}
	if used := p.query("SELECT count(*)::text FROM pg_stat_activity WHERE usename = 'few'"); sent > 5 || len(used) > 1 {
		t.Errorf("%d batches are in flight, with %s connections", sent, used)
	}
	wantHead(t, a, 0)
}
