package postgres_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/logtest"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestPgBouncer runs the suite through PgBouncer in transaction mode, in which each
// transaction of a connection may use another session of the server.
func TestPgBouncer(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	url(t, "") // skips without a server
	dir := pgtest.PgBouncer(t, server, "discard")
	params := []string{"host=" + dir, "sslmode=disable"}
	h := harness(params...)
	logtest.Run(t, h)

	t.Run("Follow", func(t *testing.T) {
		log, other := suite.Opened(t, t.Name(), params...), suite.Opened(t, t.Name(), params...)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		told, done := make(chan eventlog.Position, 1000), make(chan error, 1)
		go func() { done <- other.Follow(ctx, func(p eventlog.Position) { told <- p }) }()
		head := eventlog.Head{}
		sharedtest.AppendPut(t, log, &head, "a")
		for p := range told {
			if p == 1 {
				break
			}
		}
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Follow: %v", err)
		}
	})
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// count returns the result of a query for one number.
func count(t *testing.T, at, query string) (n int64) {
	t.Helper()
	c, err := pgx.Connect(t.Context(), at)
	succeed(t, err)
	defer c.Close(t.Context())
	succeed(t, c.QueryRow(t.Context(), query, pgx.QueryExecModeExec).Scan(&n))
	return n
}

// TestNoSessionState: every kind of connection works behind a pooler, whatever the URL asks for.
func TestNoSessionState(t *testing.T) {
	t.Parallel()
	url(t, "") // skips without a server
	dir := pgtest.PgBouncer(t, server, "discard")
	const mode = "default_query_exec_mode="
	for _, param := range []string{
		"sslmode=disable", "description_cache_capacity=0",
		mode + "cache_statement", mode + "cache_describe", mode + "describe_exec", mode + "exec", mode + "simple_protocol",
	} {
		t.Run(param, func(t *testing.T) {
			ctx, at := t.Context(), url(t, t.Name(), "host="+dir, param)
			opt := postgres.ImportOptions{URL: at, Logger: sharedtest.Quiet()}
			succeed(t, postgres.CheckImport(ctx, opt))
			im, err := postgres.NewImporter(ctx, opt)
			succeed(t, err)
			b := sharedtest.Put(eventlog.Head{}, "imported")
			succeed(t, im.Add(ctx, &b.Records[0], &b.ID))
			succeed(t, im.Finish(ctx, eventlog.Head{Position: 1, Seq: 1, Revision: b.Records[0].Revision.Main}))

			history := postgres.Place(at).History()
			unlock := history.Lock(ctx)
			err = history.Put(ctx, "segment", []byte("\x00\xff"))
			unlock()
			succeed(t, err)
			if sizes, err := history.List(ctx); err != nil || sizes["segment"] != 2 {
				t.Errorf("List: %v, %v", sizes, err)
			}
			if data, err := history.Get(ctx, "segment"); err != nil || string(data) != "\x00\xff" {
				t.Errorf("Get: %q, %v", data, err)
			}
			succeed(t, history.Delete(ctx, "segment"))

			log, err := postgres.Open(ctx, postgres.Options{URL: at, Timeout: time.Minute, Logger: sharedtest.Quiet()})
			succeed(t, err)
			defer log.Close()
			head, _ := sharedtest.Load(t, log)
			sharedtest.AppendPut(t, log, &head, "appended")
			_, err = log.EndDeadSessions(ctx)
			succeed(t, errors.Join(err, log.Defragment(ctx, eventlog.Erase)))
			if report, err := postgres.Place(at).Check(ctx, nil); err != nil || report.Keys != 2 {
				t.Errorf("Check: %+v, %v", report, err)
			}
		})
	}
}

// TestHiddenPooler: a direct connection prepares statements, until the server loses one.
func TestHiddenPooler(t *testing.T) {
	t.Parallel()
	log := suite.Opened(t, t.Name())
	var head eventlog.Head
	for _, want := range []bool{true, false} {
		sharedtest.AppendPut(t, log, &head, "a")
		if prepared, err := log.Deallocate(t.Context()); err != nil || prepared != want {
			t.Fatalf("statements were prepared: %t, want %t: %v", prepared, want, err)
		}
	}
}

// TestListenBehindPooler: keelson listens only on a session that is its own.
func TestListenBehindPooler(t *testing.T) {
	t.Parallel()
	url(t, "") // skips without a server
	host := "host=" + pgtest.PgBouncer(t, server, "transaction")
	checkWhyItPolls(t, url(t, t.Name(), host), func() {}, "connection pooler")
	for range 4 { // each open transaction takes another session of the pool
		c, err := pgx.Connect(t.Context(), server.URL("postgres", host))
		succeed(t, err)
		defer c.Close(t.Context())
		if tag, err := c.Exec(t.Context(), "BEGIN; SELECT pg_listening_channels()"); err != nil || tag.RowsAffected() > 0 {
			t.Errorf("the channels of another client: %v, %v", tag, err)
		}
	}

	log := suite.Opened(t, t.Name(), "host="+pgtest.PgBouncer(t, server, "session"), "pool_max_conns=3")
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- log.Follow(ctx, func(eventlog.Position) {}) }()
	testaid.Eventually(t, "notifications arrive through a session pooler", func() bool { return log.Stats().Listening })
	cancel()
	succeed(t, <-done)
}

// TestPlansBehindProxy: no statement keeps a plan from the time when the log was small.
func TestPlansBehindProxy(t *testing.T) {
	t.Parallel()
	const rows, rounds = 10_000, 10
	url(t, "") // skips without a server
	ctx, table := t.Context(), schema(t.Name())+".log"
	log, err := suite.Open(url(t, t.Name(), "host="+pgtest.PgBouncer(t, server, "session")), time.Minute, sharedtest.Quiet())
	succeed(t, err)
	defer log.Close()
	head, _ := sharedtest.Load(t, log)
	work := func() {
		for range rounds {
			before := head
			sharedtest.AppendPut(t, log, &head, "a")
			sharedtest.AppendPut(t, log, &head, "a")
			_, err := log.Tail(ctx, before.Position, 10)
			succeed(t, err)
			_, err = log.Values(ctx, []int64{head.Seq - 1, head.Seq}, nil)
			succeed(t, errors.Join(err, log.Compact(ctx, []int64{head.Seq - 1})))
		}
	}
	sharedtest.AppendPut(t, log, &head, "a")
	execSQL(t, "ALTER TABLE "+table+" SET (autovacuum_enabled = off); ANALYZE "+table)
	work()
	b := sharedtest.Put(head, "a")
	for range rows {
		r := b.Records[len(b.Records)-1]
		r.Seq++
		r.Revision.Sub++
		b.Records = append(b.Records, r)
	}
	succeed(t, log.Append(ctx, &b))
	head = eventlog.Head{Position: head.Position + 1, Seq: head.Seq + rows + 1, Revision: head.Revision + 1}
	work()

	// A session publishes its statistics at most once a second, after a statement.
	from := " FROM pg_stat_user_tables WHERE relid = '" + table + "'::regclass"
	testaid.Eventually(t, "the statistics include the last statement", func() bool {
		_, err := log.Head(ctx)
		succeed(t, err)
		return count(t, server.URL("postgres"), "SELECT n_tup_del"+from) == 2*rounds
	})
	if n := count(t, server.URL("postgres"), "SELECT seq_tup_read + idx_tup_fetch"+from); n >= rows {
		t.Errorf("%d rows were read in %d rounds", n, 2*rounds)
	}
}

// TestScanWithOneConnection: a scan that holds a pooler's last connection fails and frees it.
func TestScanWithOneConnection(t *testing.T) {
	t.Parallel()
	url(t, "") // skips without a server
	at := url(t, t.Name(), "host="+pgtest.PgBouncer(t, server, "transaction"), "sslmode=disable", "connect_timeout=60")
	log, err := suite.Open(at, 15*time.Second, sharedtest.Quiet())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	head, _ := sharedtest.Load(t, log)
	for i := range 4 { // the size of PgBouncer's pool
		scan, err := log.Scan(t.Context(), func(eventlog.Position) (int64, error) { return 0, nil })
		if err == nil {
			defer scan.Close()
		}
		if refused := errors.Is(err, context.DeadlineExceeded) && strings.Contains(err.Error(), "no second database connection"); refused != (i == 3) {
			t.Fatalf("scan %d: %v", i, err)
		}
	}
	sharedtest.AppendPut(t, log, &head, "a")
}

// TestHistoryWaitersLeavePool: servers that wait for the history's lock hold no connection of a pooler.
func TestHistoryWaitersLeavePool(t *testing.T) {
	t.Parallel()
	url(t, "") // skips without a server
	at := url(t, t.Name(), "host="+pgtest.PgBouncer(t, server, "transaction"), "sslmode=disable")
	log, err := suite.Open(at, 30*time.Second, sharedtest.Quiet()) // they wait for a minute
	succeed(t, err)
	defer log.Close()
	head, _ := sharedtest.Load(t, log)
	var waiters sync.WaitGroup
	defer waiters.Wait()
	defer postgres.Place(at).History().Lock(t.Context())()
	var entered atomic.Int64
	for range 4 { // the size of PgBouncer's pool
		waiters.Go(func() {
			defer postgres.Place(at).History().Lock(t.Context())()
			entered.Add(1)
		})
	}
	for range 200 {
		sharedtest.AppendPut(t, log, &head, "a")
	}
	if n := entered.Load(); n > 0 {
		t.Errorf("%d servers did not wait for the lock", n)
	}
}
