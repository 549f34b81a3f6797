package sqllog_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
)

// headAt is the head of a log with one put in each batch.
func headAt(p eventlog.Position) eventlog.Head {
	return eventlog.Head{Position: p, Seq: int64(p), Revision: int64(p)}
}

// putInTurn appends a put to such a log. It calls hold, if set, during the turn.
func putInTurn(ctx context.Context, log eventlog.Log, after eventlog.Position, key string, hold func()) error {
	return log.(sqllog.Operations).AppendInTurn(ctx, after, func(missed []eventlog.Batch) (*eventlog.Batch, error) {
		if hold != nil {
			hold()
		}
		b := sharedtest.Put(headAt(after+eventlog.Position(len(missed))), key)
		return &b, nil
	})
}

func keysOf(t *testing.T, log eventlog.Log) (keys []string) {
	t.Helper()
	batches := wholeTail(t, log, 0)
	for _, b := range batches {
		keys = append(keys, string(b.Records[0].Key))
	}
	return keys
}

// eachDeployment is eachDatabase, and also runs test behind a transaction pooler.
func eachDeployment(t *testing.T, test func(*testing.T, database)) {
	eachDatabase(t, test)
	t.Run("pooler", func(t *testing.T) { test(t, sharedServer(t, "postgres").fresh().behindPooler(t)) })
}

func (d database) behindPooler(t *testing.T) database {
	direct, dir := d.url, pgtest.PgBouncer(t, d.pg, "transaction")
	d.url = func(name string) string {
		return withParams(direct(name), "host", dir, "port", "5432", "sslmode", "disable", "default_query_exec_mode", "exec")
	}
	return d
}

// instance is a running store.
type instance struct {
	sqllog.Operations
	store  *store.Store
	link   *relay
	before func() // is called before each Append, Tail and turn
}

func (in *instance) Defragment(context.Context, eventlog.Cleanup) error { return errors.ErrUnsupported }

func (in *instance) Append(ctx context.Context, b *eventlog.Batch) error {
	in.before()
	return in.Operations.Append(ctx, b)
}

func (in *instance) Tail(ctx context.Context, after eventlog.Position, limit int) ([]eventlog.Batch, error) {
	in.before()
	return in.Operations.Tail(ctx, after, limit)
}

func (in *instance) AppendInTurn(ctx context.Context, after eventlog.Position, build func([]eventlog.Batch) (*eventlog.Batch, error)) error {
	in.before()
	return in.Operations.AppendInTurn(ctx, after, build)
}

func (in *instance) put(ctx context.Context, key string, size int) error {
	_, err := in.store.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: make([]byte, size)})
	return err
}

// startDistant starts a store 2 ms away from its database.
func (d database) startDistant(t *testing.T, before func()) *instance {
	t.Helper()
	r := newRelay(t, d.url(d.name))
	r.delay.Store(int64(2 * time.Millisecond))
	log, err := d.open(r.url, sharedtest.Quiet())
	testaid.Must(t, err)
	t.Cleanup(func() { _ = log.Close() })
	in := &instance{Operations: log.(sqllog.Operations), link: r, before: before}
	in.store, err = store.Open(t.Context(), in, store.Options{Logger: sharedtest.Quiet(), AppendInTurn: in.AppendInTurn})
	testaid.Must(t, err)
	done := make(chan error, 1)
	go func() { done <- in.store.Run(t.Context(), store.Listener{}) }()
	t.Cleanup(func() { testaid.Must(t, <-done) })
	return in
}

// TestLoserGetsItsTurn: another instance writes before every single call of this one, from its
// start on. Each kind of request still completes within a few calls.
func TestLoserGetsItsTurn(t *testing.T) {
	t.Parallel()
	eachDeployment(t, func(t *testing.T, d database) {
		ctx, busy := t.Context(), d.startDistant(t, func() {})
		var budget atomic.Int64
		const calls = 100 // follow makes some while the test is descheduled
		budget.Store(calls)
		in := d.startDistant(t, func() {
			if budget.Add(-1) >= 0 {
				if err := busy.put(ctx, "busy", 1); err != nil && ctx.Err() == nil {
					t.Error(err)
				}
			}
		})
		served := func(_ any, err error) {
			t.Helper()
			testaid.Must(t, err)
			if budget.Swap(calls) < 0 {
				t.Fatal("the request was served only when the other instance stopped")
			}
		}
		s := in.store
		served(nil, in.put(ctx, "small", 1))
		served(nil, in.put(ctx, "large", 1<<20))
		served(s.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("absent")}))
		served(s.LeaseGrant(ctx, 1, 60))
		served(s.LeaseRevoke(ctx, 1))
		served(s.Compact(ctx, &pb.CompactionRequest{Revision: 2}))
		served(nil, s.Fence(ctx))
		export, err := s.Export(ctx)
		served(nil, err)
		testaid.Must(t, export.Close())
	})
}

// TestTurnsInOrder: instances get their turns in the order in which they asked.
func TestTurnsInOrder(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		want, logs := []string{"a", "b", "c", "d", "e"}, []eventlog.Log{}
		for range want {
			logs = append(logs, d.load(t, d.url(d.name), sharedtest.Quiet()))
		}
		// On a busy machine, a wait or a turn may time out, which changes the order.
		// Waiters that race each other keep their order in about one of three rounds.
		for try, ordered := 0, 0; ordered < 10; try++ {
			after := eventlog.Position(len(keysOf(t, logs[0])))
			tx, err := d.admin.Begin()
			testaid.Must(t, err)
			_, err = tx.Exec(d.expand(pick(d, "SELECT 1 FROM NAME.head FOR UPDATE", "SELECT 1 FROM NAME.keelson_log WHERE seq = 0 FOR UPDATE")))
			testaid.Must(t, err)
			var turns sync.WaitGroup
			began := time.Now()
			for i, log := range logs {
				turns.Go(func() { _ = putInTurn(t.Context(), log, after, want[i], nil) }) // the keys show a failure
				testaid.Eventually(t, "the instance waits", func() bool {
					var waiting int
					testaid.Must(t, d.admin.QueryRow(pick(d, "SELECT count(*) FROM pg_locks WHERE NOT granted",
						"SELECT count FROM information_schema.innodb_metrics WHERE name = 'lock_row_lock_current_waits'")).Scan(&waiting))
					return waiting > i
				})
			}
			testaid.Must(t, tx.Rollback())
			turns.Wait()
			got := keysOf(t, logs[0])[after:]
			if slices.Equal(got, want) {
				ordered++
			} else if time.Since(began) < time.Second || try >= 30 {
				t.Fatalf("the order is %v", got)
			}
		}
	})
}

// TestRoundTrips: an append takes one round trip, and a turn two.
func TestRoundTrips(t *testing.T) {
	eachDeployment(t, func(t *testing.T, d database) {
		r := newRelay(t, d.url(d.name))
		log, other := d.load(t, r.url, sharedtest.Quiet()), d.load(t, d.url(d.name), sharedtest.Quiet())
		var head eventlog.Head
		plain, turn := int64(math.MaxInt64), int64(math.MaxInt64) // the minimum excludes periodic statements
		for range 10 {
			r.messages.Store(0)
			sharedtest.AppendPut(t, log, &head, "plain")
			plain = min(plain, r.messages.Swap(0))
			sharedtest.AppendPut(t, other, &head, "other")
			testaid.Must(t, putInTurn(t.Context(), log, head.Position-1, "turn", nil))
			turn, head = min(turn, r.messages.Load()), headAt(head.Position+1)
		}
		if plain != 1 || turn != 2 {
			t.Errorf("an append takes %d round trips, and a turn %d", plain, turn)
		}
	})
}

// TestFrozenTurn: a frozen instance loses its turn long before heartbeat.Limit, and appends
// nothing when it wakes. If it is only slow, its next turn lasts long enough.
func TestFrozenTurn(t *testing.T) {
	liftLimit(t)
	eachDeployment(t, func(t *testing.T, d database) {
		t.Parallel()
		frozen, other := d.load(t, d.url(d.name), sharedtest.Quiet()), d.load(t, d.url(d.name), sharedtest.Quiet())
		err := putInTurn(t.Context(), frozen, 0, "frozen", func() { sharedtest.AppendPut(t, other, &eventlog.Head{}, "other") })
		if !errors.Is(err, eventlog.ErrUnknown) && !errors.Is(err, eventlog.ErrStale) {
			t.Errorf("the frozen instance: %v", err)
		}
		testaid.Eventually(t, "it has rested, and gets more time", func() bool {
			return putInTurn(t.Context(), frozen, 0, "slow", func() { time.Sleep(1200 * time.Millisecond) }) == nil
		})
		if got := keysOf(t, other); !slices.Equal(got, []string{"other", "slow"}) {
			t.Errorf("the log has %v", got)
		}
	})
}

// TestTurnAfterManyRecords: a turn reads several pages, unless the instance is far behind.
func TestTurnAfterManyRecords(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		log, other := d.load(t, d.url(d.name), sharedtest.Quiet()), d.load(t, d.url(d.name), sharedtest.Quiet())
		var head eventlog.Head
		for _, c := range []struct {
			batches, records, read int
			err                    error
		}{{3, 900, 2700, nil}, {40, 1, 40, nil}, {40, 30, 0, eventlog.ErrStale}} {
			after, read := head.Position, 0
			for range c.batches {
				b := eventlog.Batch{ID: eventlog.NewBatchID(), Base: head.Position}
				for range c.records {
					b.Records = append(b.Records, sharedtest.Put(head, "k").Records...)
					head.Seq, head.Revision = head.Seq+1, head.Revision+1
				}
				testaid.Must(t, other.Append(t.Context(), &b))
				head.Position++
			}
			err := log.(sqllog.Operations).AppendInTurn(t.Context(), after, func(missed []eventlog.Batch) (*eventlog.Batch, error) {
				for _, b := range missed {
					read += len(b.Records)
				}
				return &eventlog.Batch{}, nil
			})
			if !errors.Is(err, c.err) || read != c.read {
				t.Errorf("%+v: read %d records: %v", c, read, err)
			}
		}
	})
}

// TestRejectedRequest: a request that the database refuses fails alone, with or without a turn.
func TestRejectedRequest(t *testing.T) {
	for _, c := range []struct {
		name, kind, alter string
		params            []string
		size              int
	}{
		{"constraint", "postgres", "ALTER TABLE NAME.log ADD CHECK (length(value) < 100)", nil, 100},
		{"temp_file_limit", "postgres", "SELECT 1", []string{"temp_file_limit", "0", "work_mem", "64kB"}, 1 << 20},
		{"constraint", "mysql", "ALTER TABLE NAME.keelson_log ADD CHECK (LENGTH(value) < 100)", nil, 100},
		{"max_allowed_packet", "mysql", "DO 1", nil, 40 << 20},
	} {
		for _, contended := range []bool{false, true} {
			t.Run(fmt.Sprint(c.kind, "/", c.name, "/contended=", contended), func(t *testing.T) {
				d := sharedServer(t, c.kind).fresh()
				busy, direct := d.startDistant(t, func() {}), d.url
				d.exec(t, c.alter)
				d.url = func(name string) string { return withParams(direct(name), c.params...) }
				var started, done sync.WaitGroup
				started.Add(9)
				in := d.startDistant(t, func() {
					started.Wait()
					if contended { // the requests queue up behind the first of them
						_ = busy.put(t.Context(), "busy", 1)
					}
				})
				for i, size := range []int{1, 1, 1, 1, c.size, 1, 1, 1, 1} {
					done.Go(func() {
						r := &pb.PutRequest{Key: fmt.Append(nil, i), Value: make([]byte, size)}
						started.Done()
						if _, err := in.store.Put(t.Context(), r); size == 1 && err != nil || size > 1 && !errors.Is(err, eventlog.ErrRejected) {
							t.Errorf("a put of %d bytes: %v", size, err)
						}
					})
				}
				done.Wait()
			})
		}
	}
}
