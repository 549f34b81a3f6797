package sqllog_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/sqllog/heartbeat"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// shortenLimit is for tests that do not run in parallel.
func shortenLimit(t *testing.T) {
	heartbeat.SetLimit(2 * time.Second)
	t.Cleanup(func() { heartbeat.SetLimit(0) })
}

// pair is a database with one record, and an instance that stays alive.
type pair struct {
	database
	survivor driver.Log
	head     eventlog.Head
}

func newPair(t *testing.T, d database) *pair {
	p := &pair{database: d, survivor: d.load(t, d.url(d.name), sharedtest.Quiet()).(driver.Log)}
	sharedtest.AppendPut(t, p.survivor, &p.head, "a")
	return p
}

func (p *pair) location(url string) driver.Location {
	return pick[driver.Location](p.database, postgres.Place(url), mysql.Place(url))
}

// restore replaces the data with one record, and calls pause before it adds that.
func (p *pair) restore(ctx context.Context, url string, pause func()) error {
	target, err := p.location(url).Target(&driver.Config{Logger: sharedtest.Quiet()}, true)
	var im datalog.Import
	if err == nil {
		im, err = target.Begin(ctx)
	}
	if err != nil {
		return err
	}
	pause()
	position, seq := im.Base()
	b := sharedtest.Put(eventlog.Head{Position: position, Seq: seq}, "restored")
	if err := im.Add(ctx, &b.Records[0], &b.ID); err != nil {
		return errors.Join(err, im.Abort())
	}
	return im.Finish(ctx, eventlog.Head{Position: position + 1, Seq: seq + 1, Revision: 1})
}

func (p *pair) put(ctx context.Context, log eventlog.Log) error {
	b := sharedtest.Put(p.head, "b")
	return log.Append(ctx, &b)
}

// scanOne reads the first record, and calls pause at the start and in the snapshot.
func scanOne(ctx context.Context, log eventlog.Log, pause func(limit time.Duration)) error {
	scan, err := log.Scan(ctx, func(eventlog.Position) (int64, error) { pause(heartbeat.Limit()); return 1, nil })
	if err != nil {
		return err
	}
	defer scan.Close()
	pause(heartbeat.ReaderLimit())
	return scan.Records(ctx, func([]eventlog.Record) error { return nil })
}

// lead returns nil once log has become the lessor.
func lead(ctx context.Context, log driver.Log) error {
	led := errors.New("led")
	if err := log.Lead(ctx, func(context.Context) error { return led }); !errors.Is(err, led) {
		return errors.Join(err, ctx.Err())
	}
	return nil
}

// death is a moment at which an instance dies, and what its locks would prevent. victim and
// blocked are retried if they fail.
type death struct {
	name            string
	postgres, mysql string // the last statement; empty if it holds no lock on that database
	victim          func(ctx context.Context, p *pair, log driver.Log, url string) error
	blocked         func(ctx context.Context, p *pair) error
}

func deaths() []death {
	write := func(ctx context.Context, p *pair) error { return p.put(ctx, p.survivor) }
	restore := func(ctx context.Context, p *pair, _ driver.Log, url string) error {
		return p.restore(ctx, url, func() {})
	}
	scan := func(ctx context.Context, _ *pair, log driver.Log, _ string) error {
		return scanOne(ctx, log, func(time.Duration) {})
	}
	turn := func(ctx context.Context, _ *pair, log driver.Log, _ string) error {
		return putInTurn(ctx, log, 1, "b", nil)
	}
	lockHistory := func(ctx context.Context, p *pair, _ driver.Log, url string) error {
		p.location(url).History().Lock(ctx)()
		return ctx.Err()
	}
	return []death{
		{"append", "WITH moved", "", func(ctx context.Context, p *pair, log driver.Log, _ string) error { return p.put(ctx, log) }, write},
		{"turn begins", "FOR NO KEY UPDATE", "SET fence = fence WHERE", turn, write},
		{"turn with an unread tail", "FOR NO KEY UPDATE", "SET fence = fence WHERE", func(ctx context.Context, p *pair, log driver.Log, url string) error {
			b := sharedtest.Put(p.head, "large")
			b.Records[0].Value = make([]byte, 3<<20)
			if err := p.survivor.Append(ctx, &b); err != nil && !errors.Is(err, eventlog.ErrStale) { // stale: an earlier attempt stored it
				return err
			}
			return turn(ctx, p, log, url)
		}, func(ctx context.Context, p *pair) error { return putInTurn(ctx, p.survivor, 2, "b", nil) }},
		{"restore", "from stdin binary", "INSERT INTO keelson_log", restore, write},
		{"restore begins", "FOR UPDATE", "FOR UPDATE", restore, write},
		{"claim", "WITH claimed", "UPDATE keelson_lessor",
			func(ctx context.Context, _ *pair, log driver.Log, _ string) error { return lead(ctx, log) },
			func(ctx context.Context, p *pair) error { return lead(ctx, p.survivor) }},
		{"scan begins", "REPEATABLE READ", "REPEATABLE READ", scan,
			func(ctx context.Context, p *pair) error {
				// Else the compaction would first wait for the victim's report to expire.
				_, err := p.admin.ExecContext(ctx, p.expand(pick(p.database, "DELETE FROM NAME.reader", "DELETE FROM NAME.keelson_reader")))
				return errors.Join(err, p.survivor.Compact(ctx, []int64{1}))
			}},
		{"scan", "AND seq <=", "AND seq <=", scan, func(ctx context.Context, p *pair) error {
			_, err := p.admin.ExecContext(ctx, p.expand(pick(p.database, "ALTER TABLE NAME.log ADD c int", "ALTER TABLE NAME.keelson_log ADD c int")))
			return err
		}},
		{"history", "pg_try_advisory_xact_lock", "GET_LOCK", lockHistory,
			func(ctx context.Context, p *pair) error { return lockHistory(ctx, p, nil, p.url(p.name)) }},
		{"first start", "CREATE TABLE", "",
			func(ctx context.Context, p *pair, _ driver.Log, url string) error { return p.openFirst(ctx, url) },
			func(ctx context.Context, p *pair) error { return p.openFirst(ctx, p.url(p.name)) }},
	}
}

// openFirst opens a second schema, which does not exist at first.
func (p *pair) openFirst(ctx context.Context, at string) error {
	log, err := postgres.Open(ctx, postgres.Options{URL: withParams(at, "schema", p.name+"_new"), Timeout: time.Minute, Logger: sharedtest.Quiet()})
	if err != nil {
		return err
	}
	return log.Close()
}

func withParams(raw string, pairs ...string) string {
	u, _ := url.Parse(raw) // made by url.URL.String
	query := u.Query()
	for i := 0; i < len(pairs); i += 2 {
		query.Set(pairs[i], pairs[i+1])
	}
	u.RawQuery = query.Encode()
	return u.String()
}

func (c death) run(t *testing.T, d database) {
	p, r := newPair(t, d), newRelay(t, d.url(d.name))
	victim := d.load(t, r.url, sharedtest.Quiet()).(driver.Log)
	words := pick(d, c.postgres, c.mysql)
	r.words.Store(&words)
	living, die := context.WithTimeout(t.Context(), time.Minute)
	var acting sync.WaitGroup
	defer acting.Wait()
	defer die()
	var failure error // the last one before the deadline
	acting.Go(func() {
		for !r.dead.Load() {
			err := c.victim(living, p, victim, r.url)
			if err == nil || living.Err() != nil {
				return
			}
			failure = err
			time.Sleep(10 * time.Millisecond)
		}
	})
	select {
	case <-r.cut:
		die()
	case <-living.Done():
		acting.Wait()
		t.Fatalf("the instance did not send %q: %v", words, failure)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 55*time.Second) // the history's lock gives up after a minute
	defer cancel()
	for err := c.blocked(ctx, p); err != nil; err = c.blocked(ctx, p) {
		if ctx.Err() != nil {
			t.Fatalf("the survivor is still blocked: %v", err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// runDeaths runs the cases at once, since they mostly wait.
func runDeaths(t *testing.T, d database, setUp func(*testing.T, database) database) {
	var cases sync.WaitGroup
	defer cases.Wait()
	for _, c := range deaths() {
		if pick(d, c.postgres, c.mysql) != "" {
			cases.Go(func() { t.Run(c.name, func(t *testing.T) { c.run(t, setUp(t, d.fresh())) }) })
		}
	}
}

// TestDeadInstance: whatever an instance holds when it dies silently is released.
func TestDeadInstance(t *testing.T) {
	tier.Full(t)
	shortenLimit(t)
	eachDatabase(t, func(t *testing.T, d database) {
		t.Parallel()
		runDeaths(t, d, func(_ *testing.T, d database) database { return d })
		if d.pg == nil {
			return
		}
		t.Run("default role", func(t *testing.T) {
			d := d.fresh()
			d.exec(t, d.createUser, "CREATE ROLE NAME_owner ROLE NAME", "GRANT CREATE ON DATABASE postgres TO NAME_owner", "ALTER ROLE NAME SET role = NAME_owner")
			at := d.as("NAME:first")
			d.url = func(string) string { return at }
			deaths()[0].run(t, d)
		})
		t.Run("short activity text", func(t *testing.T) {
			d, s := d.fresh(), pgtest.ForTest(t, "track_activity_query_size=100")
			d.name += strings.Repeat("x", 48-len(d.name)) // the longest schema name
			d.url = func(name string) string { return s.URL("postgres", "schema="+name) }
			deaths()[1].run(t, d)
		})
		t.Run("PgBouncer", func(t *testing.T) {
			runDeaths(t, d, func(t *testing.T, d database) database {
				direct, dir := d.url, pgtest.PgBouncer(t, d.pg, "transaction")
				d.url = func(name string) string {
					return withParams(direct(name), "host", dir, "port", "5432")
				}
				return d
			})
		})
	})
}

// TestLoadReconnects: a start survives the loss of the connection that opens its snapshot.
func TestLoadReconnects(t *testing.T) {
	t.Parallel()
	eachDatabase(t, func(t *testing.T, d database) {
		p, r := newPair(t, d), newRelay(t, d.url(d.name))
		log, err := d.open(r.url, sharedtest.Quiet())
		testaid.Must(t, err)
		defer log.Close()
		r.breakAt.Store(new("REPEATABLE READ"))
		if head, records := sharedtest.Load(t, log); head.Position != p.head.Position || len(records) != 1 {
			t.Errorf("loaded %d records up to position %d, want 1 up to %d", len(records), head.Position, p.head.Position)
		}
		if r.breakAt.Load() != nil {
			t.Error("no connection was broken")
		}
	})
}

// TestSlowClient: a live client may pause for longer than a dead one is given. The cases are
// retried, because a busy machine may delay the heartbeats too.
func TestSlowClient(t *testing.T) {
	tier.Full(t)
	shortenLimit(t)
	outlast := func(limit time.Duration) { time.Sleep(limit + time.Second) }
	cases := map[string]func(ctx context.Context, p *pair) error{
		"scan": func(ctx context.Context, p *pair) error { return scanOne(ctx, p.survivor, outlast) },
		"restore": func(ctx context.Context, p *pair) error {
			return p.restore(ctx, p.url(p.name), func() { outlast(heartbeat.Limit()) })
		},
		"inspection": func(ctx context.Context, p *pair) error {
			in, err := p.inspect(ctx)
			if err != nil {
				return err
			}
			defer in.Close()
			outlast(heartbeat.ReaderLimit())
			_, err = in.Newest(ctx)
			return err
		},
		"history": func(ctx context.Context, p *pair) error {
			history := p.location(p.url(p.name)).History()
			defer history.Lock(ctx)()
			waiting, cancel := context.WithTimeout(ctx, heartbeat.Limit()+2*time.Second)
			defer cancel()
			if history.Lock(waiting)(); waiting.Err() == nil {
				return errors.New("the lock was lost")
			}
			return nil
		},
	}
	eachDatabase(t, func(t *testing.T, d database) {
		t.Parallel()
		var running sync.WaitGroup
		defer running.Wait()
		for name, run := range cases {
			running.Go(func() {
				t.Run(name, func(t *testing.T) {
					p := newPair(t, d.fresh())
					retryUntil(t, func() error { return run(t.Context(), p) })
				})
			})
		}
		if d.pg != nil {
			running.Go(func() { t.Run("dump", func(t *testing.T) { testStalledDump(t, newPair(t, d.fresh())) }) })
			t.Run("another program", func(t *testing.T) { testOtherProgram(t, newPair(t, d)) })
		}
	})
}

type inspector interface {
	io.Closer
	Newest(context.Context) (int64, error)
}

func (p *pair) inspect(ctx context.Context) (inspector, error) {
	if p.pg != nil {
		return postgres.Inspect(ctx, p.url(p.name), nil)
	}
	return mysql.Inspect(ctx, p.url(p.name), nil)
}

// testStalledDump: keelson leaves a dump alone that has its role and its application_name.
func testStalledDump(t *testing.T, p *pair) {
	ctx := t.Context()
	c, err := pgx.Connect(ctx, withParams(p.pg.URL("postgres"), "application_name", "keelson"))
	testaid.Must(t, err)
	defer c.Close(ctx)
	_, err = c.Exec(ctx, p.expand("BEGIN; LOCK NAME.head"))
	testaid.Must(t, err)
	written := make(chan error, 1)
	go func() { written <- p.put(ctx, p.survivor) }()
	dump := c.PgConn().Exec(ctx, "COPY (SELECT repeat('x', 1000) FROM generate_series(1, 20000)) TO STDOUT; COMMIT")
	time.Sleep(heartbeat.ReaderLimit() + time.Second)
	testaid.Must(t, dump.Close())
	testaid.Must(t, <-written)
}

// testOtherProgram: keelson waits for a stalled COPY of the same role, as of pg_restore.
func testOtherProgram(t *testing.T, p *pair) {
	ctx := t.Context()
	c, err := pgx.Connect(ctx, p.pg.URL("postgres"))
	testaid.Must(t, err)
	defer c.Close(ctx)
	_, err = c.Exec(ctx, p.expand("BEGIN; LOCK NAME.head"))
	testaid.Must(t, err)
	written := make(chan error, 1)
	go func() { written <- p.put(ctx, p.survivor) }()
	rows, end := io.Pipe()
	time.AfterFunc(2*heartbeat.Limit(), func() { _ = end.Close() })
	_, err = c.PgConn().CopyFrom(ctx, rows, p.expand("COPY NAME.renewal FROM STDIN"))
	testaid.Must(t, err)
	_, err = c.Exec(ctx, "COMMIT")
	testaid.Must(t, errors.Join(err, <-written))
}

func (d database) countSessions(t *testing.T) (n int) {
	testaid.Must(t, d.admin.QueryRow(d.expand("SELECT COUNT(*) FROM ("+d.sessions+") s")).Scan(&n))
	return n
}

// TestIdleConnections: after a burst, an instance keeps one connection, and one to listen.
func TestIdleConnections(t *testing.T) {
	shortenLimit(t)
	eachDatabase(t, func(t *testing.T, d database) {
		t.Parallel()
		d.exec(t, d.createUser, d.grantAll)
		log := d.load(t, d.as("NAME:first"), sharedtest.Quiet()).(driver.Log)
		ctx, cancel := context.WithCancel(t.Context())
		var background sync.WaitGroup
		defer background.Wait()
		defer cancel()
		background.Go(func() { _ = log.Follow(ctx, func(eventlog.Position) {}) })
		background.Go(func() { _ = log.Lead(ctx, func(ctx context.Context) error { <-ctx.Done(); return nil }) })
		idle := pick(d, 2, 1)
		retryUntil(t, func() error {
			var burst sync.WaitGroup
			for range 50 {
				burst.Go(func() { _, _ = log.Tail(ctx, 0, 1) })
			}
			if burst.Wait(); d.countSessions(t) <= idle+1 {
				return errors.New("the burst has opened too few connections")
			}
			return nil
		})
		retryUntil(t, func() error {
			if n := d.countSessions(t); n > idle {
				return fmt.Errorf("%d connections, want %d", n, idle)
			}
			return nil
		})
	})
}

// TestStaleStatistics: statements use their indexes although the log was analyzed while small.
func TestStaleStatistics(t *testing.T) {
	tier.Full(t)
	const rows, rounds = 10_000, 30
	eachDatabase(t, func(t *testing.T, d database) {
		d.exec(t, d.createUser, d.grantAll)
		log, ctx := d.load(t, d.as("NAME:first"), sharedtest.Quiet()), t.Context()
		var head eventlog.Head
		work := func() {
			for range rounds {
				before := head
				sharedtest.AppendPut(t, log, &head, "a")
				sharedtest.AppendPut(t, log, &head, "a")
				_, err := log.Tail(ctx, before.Position, 10)
				testaid.Must(t, err)
				_, err = log.Values(ctx, []int64{head.Seq - 1, head.Seq}, nil)
				testaid.Must(t, errors.Join(err, log.Compact(ctx, []int64{head.Seq - 1})))
			}
		}
		d.exec(t, pick(d, "ALTER TABLE NAME.log SET (autovacuum_enabled = off)", "ALTER TABLE NAME.keelson_log STATS_AUTO_RECALC = 0"))
		sharedtest.AppendPut(t, log, &head, "a")
		d.exec(t, pick(d, "ANALYZE NAME.log", "ANALYZE TABLE NAME.keelson_log"))
		work()
		b := sharedtest.Put(head, "a")
		for range rows {
			r := b.Records[len(b.Records)-1]
			r.Seq++
			r.Revision.Sub++
			b.Records = append(b.Records, r)
		}
		testaid.Must(t, log.Append(ctx, &b))
		head = eventlog.Head{Position: head.Position + 1, Seq: head.Seq + rows + 1, Revision: head.Revision + 1}
		read := func() (n int64) {
			var name string
			testaid.Must(t, d.admin.QueryRow(d.expand(pick(d,
				"SELECT '', seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relid = 'NAME.log'::regclass",
				"SHOW GLOBAL STATUS LIKE 'Handler_read_rnd_next'"))).Scan(&name, &n))
			return n
		}
		before := read()
		work()
		testaid.Must(t, log.Close())
		retryUntil(t, func() error { // PostgreSQL publishes a session's statistics when it ends
			if d.countSessions(t) > 0 {
				return errors.New("sessions remain")
			}
			return nil
		})
		if n := read() - before; n > rows*rounds/2 {
			t.Errorf("%d rows were read in %d rounds", n, rounds)
		}
	})
}
