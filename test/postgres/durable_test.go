package postgres

import (
	"bytes"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// fragile is a database that loses the commits which are not durable yet.
type fragile interface {
	// primary returns the server that clients reach. The address of the first one stays valid.
	primary() *harness.Postgres

	// stall returns once a commit waits to become durable. None does until the crash.
	stall()

	// crash ends the primary.
	crash()

	// recover returns once there is a primary again, whose commits can become durable.
	recover()
}

// powerCut is a database on a slow disk that loses its unsynced WAL.
type powerCut struct {
	t  *testing.T
	db *harness.Postgres
}

func startPowerCut(t *testing.T) fragile {
	p := &powerCut{t, harness.StartSlowPostgres(t)}
	testaid.Must(t, p.db.DelaySyncs(slowSync))
	return p
}

const slowSync = 20 * time.Millisecond

func (p *powerCut) primary() *harness.Postgres { return p.db }

func (p *powerCut) stall() {
	testaid.Must(p.t, p.db.DelaySyncs(time.Hour))
	awaitWaiting(p.t, p.db, "WALSync")
}

func (p *powerCut) crash() { testaid.Must(p.t, p.db.CutPower()) }

func (p *powerCut) recover() {
	testaid.Must(p.t, p.db.DelaySyncs(0)) // the recovery syncs every file
	testaid.Must(p.t, p.db.Start())
	testaid.Must(p.t, p.db.DelaySyncs(slowSync))
}

// TestPowerCut checks the fault itself: a commit that is written but not synced survives kill -9, but not a power cut.
func TestPowerCut(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	p := &powerCut{t, harness.StartSlowPostgres(t)}
	query(t, p.db, "CREATE TABLE t AS SELECT 'synced' AS name")
	for name, crash := range map[string]func() error{"killed": p.db.Kill, "cut": p.db.CutPower} {
		query(t, p.db, "CHECKPOINT") // so that nothing else needs a sync
		testaid.Must(t, p.db.DelaySyncs(time.Hour))
		query(t, p.db, "SET synchronous_commit = off; INSERT INTO t VALUES ('"+name+"')")
		harness.Eventually(t, "the WAL writer syncs", func() bool { return waits(t, p.db, "WALSync") })
		testaid.Must(t, crash())
		p.recover()
	}
	if got := query(t, p.db, "SELECT string_agg(name, ' ' ORDER BY name) FROM t")[0]; got != "killed synced" {
		t.Errorf("these rows have survived: %s", got)
	}
}

// promotion is a primary whose synchronous standby lags, and takes over.
type promotion struct {
	t                       *testing.T
	first, serving, standby *harness.Postgres
	link                    *harness.Proxy // of the replication
}

func startPromotion(t *testing.T) fragile {
	db := harness.StartPostgres(t, "wal_keep_size=1GB", "wal_retrieve_retry_interval=100ms")
	p := &promotion{t: t, first: db, serving: db}
	p.addStandby()
	return p
}

func (p *promotion) addStandby() {
	t := p.t
	p.standby, p.link = p.serving.StartStandby(t), harness.StartProxy(t, p.serving.Dir)
	p.link.Delay(slowSync / 4)
	testaid.Must(t, os.Chmod(p.link.Dir, 0o711)) // the standby may run as another user
	testaid.Must(t, os.Chmod(p.link.Socket(), 0o666))
	source := "user=keelson application_name=lagging host=" + p.link.Dir
	query(t, p.standby, "ALTER SYSTEM SET primary_conninfo = '"+source+"'; SELECT pg_reload_conf()")
	p.serving.MakeSynchronous(t)
	harness.Eventually(t, "the standby uses the slow link", func() bool {
		return len(query(t, p.serving, "SELECT 1 FROM pg_stat_replication WHERE application_name = 'lagging' AND sync_state = 'sync'")) > 0
	})
}

func (p *promotion) primary() *harness.Postgres { return p.serving }

func (p *promotion) stall() {
	p.link.Stall()
	awaitWaiting(p.t, p.serving, "SyncRep")
}

func (p *promotion) crash() {
	testaid.Must(p.t, p.serving.Kill())
	p.link.Cut()
}

// recover leaves the clients waiting for a new standby from the second time on, because each copy inherits the need for one.
func (p *promotion) recover() {
	if done := query(p.t, p.standby, "SELECT pg_promote()"); done[0] != "t" {
		p.t.Fatalf("pg_promote: %q", done)
	}
	p.serving = p.standby
	testaid.Must(p.t, p.serving.Succeed(p.first))
	p.addStandby()
}

// awaitWaiting gives up after a second, because a server that is wrong may never wait.
func awaitWaiting(t *testing.T, db *harness.Postgres, event string) {
	t.Helper()
	limit := time.Now().Add(time.Second)
	harness.Eventually(t, "a commit waits", func() bool { return waits(t, db, event) || time.Now().After(limit) })
}

func waits(t *testing.T, db *harness.Postgres, event string) bool {
	t.Helper()
	return len(query(t, db, "SELECT 1 FROM pg_stat_activity WHERE wait_event ILIKE '"+event+"'")) > 0
}

// versions says which servers are the previous release. Two others always write.
type versions struct {
	name    string
	unaware bool // they use the simple protocol, so they take every batch that they can see for durable
	reader  bool // gets no writes, so it follows the log while the others wait for their commits
	visitor bool // starts while commits are stalled
	late    bool // the visitor does not run before that, and only reads; otherwise it creates the database, and writes
}

var mixes = []versions{
	{name: "one version"},
	{name: "beside the release", reader: true, visitor: true},
	{name: "the release joins", visitor: true, late: true},
	{name: "beside an unaware release", unaware: true, reader: true, visitor: true},
	{name: "an unaware release joins", unaware: true, visitor: true, late: true},
}

// TestNothingShownIsLost: the database crashes and loses every commit that is not durable, while clients write, read, compare, watch
// and take snapshots through four servers. No client has seen such a commit, no server notices a loss, and no request fails.
func TestNothingShownIsLost(t *testing.T) {
	t.Parallel()
	for fault, start := range map[string]func(*testing.T) fragile{"power cut": startPowerCut, "promotion": startPromotion} {
		for _, route := range []string{"direct", "PgBouncer"} {
			for _, v := range mixes {
				name := fault + "/" + route + "/" + v.name
				t.Run(name, func(t *testing.T) {
					if name != "power cut/PgBouncer/the release joins" {
						tier.Full(t)
					}
					t.Parallel()
					startCrashes(t, start(t), route == "PgBouncer", v).run()
				})
			}
		}
	}
}

// crashes is servers under load on a fragile database.
type crashes struct {
	t               *testing.T
	rnd             *rand.Rand
	db              fragile
	writing         []*instance
	reader, visitor *instance
	load            *faults.Load
	writers         *faults.Writers
	observers       *observers
}

func startCrashes(t *testing.T, db fragile, pooled bool, v versions) *crashes {
	dir := db.primary().Dir
	if pooled {
		dir = db.primary().StartPgBouncer(t)
	}
	prepare := func(name string, released bool) *instance {
		program := harness.KeelsonBinary(t)
		if released {
			program = harness.PreviousBinary(t)
		}
		var params []string
		if released && v.unaware {
			params = []string{"default_query_exec_mode=simple_protocol"}
		}
		url := harness.PostgresURL(harness.StartProxy(t, dir).Dir, schema, params...)
		return &instance{name: name, Server: harness.NewServer(t, harness.Keelson, program, "--name", name, "--datastore", url)}
	}
	c := &crashes{t: t, rnd: testaid.NewRandom(t), db: db}
	c.writing = []*instance{prepare("a", false), prepare("b", false)}
	c.reader, c.visitor = prepare("reader", v.reader), prepare("visitor", v.visitor)
	if !v.late {
		c.visitor.Restart()
	}
	for _, i := range c.writing {
		i.Restart()
	}
	c.reader.Restart()
	keepLog(t, db.primary())
	query(t, db.primary(), "ALTER TABLE kept.log ADD boot timestamptz DEFAULT pg_postmaster_start_time()")

	c.load, c.writers, c.observers = faults.StartLoad(t, c.rnd), faults.NewWriters(t), newObservers(t)
	for _, i := range c.writing {
		c.load.Add(i.name, i.Endpoint)
		c.writers.Add(i.name, i.client(t))
		c.observers.add(i, observing{puts: true})
	}
	c.load.Watchers.Add(c.reader.name, c.reader.client(t), 2)
	c.observers.add(c.reader, observing{mayFail: v.reader})
	if !v.late {
		c.load.Add(c.visitor.name, c.visitor.Endpoint)
	}
	c.observers.add(c.visitor, observing{mayFail: true})
	return c
}

func (c *crashes) run() {
	t := c.t
	defer c.writers.Finish() // after a failure, before their connections close
	for range faults.Rounds(t) {
		c.crashDuringStart()
		c.crashAfter("a stall", c.stall)
		if tier.Runs("full") {
			c.crashAfter("no warning", func() { time.Sleep(faults.UpTo(c.rnd, 5*slowSync)) })
			c.crashAfter("a second stall", c.stall)
		}
	}
	c.flow("at the end")
	c.load.End()
	implied := c.writers.Finish()
	c.observers.end()
	last, err := c.writing[0].client(t).Put(t.Context(), "last", "")
	testaid.Must(t, err)

	log := readLog(t, c.db.primary())
	committed := map[faults.Event]bool{}
	for _, e := range log {
		e.Value = strings.TrimSpace(e.Value)
		committed[e] = true
	}
	for _, e := range implied {
		if !committed[e] {
			t.Errorf("%+v was acknowledged, and is lost", e)
		}
	}
	c.observers.check(log)
	c.load.Check(log, last.Header.Revision) // a raised revision would be a gap
}

// flow waits until all clients make progress, and checks that no server has noticed a loss.
func (c *crashes) flow(when string) {
	c.t.Helper()
	c.load.Flows(when)
	c.writers.Flow(when, "")
	for _, i := range append([]*instance{c.reader, c.visitor}, c.writing...) {
		if i.Process != nil && bytes.Contains(i.Log(), []byte("has lost acknowledged")) {
			c.t.Fatalf("%s has logged lost writes %s", i.name, when)
		}
	}
}

// stall gives the servers time to show what they should not.
func (c *crashes) stall() {
	c.db.stall()
	c.observers.snapshot([]*instance{c.reader, c.writing[0]}[c.rnd.IntN(2)])
	time.Sleep(300*time.Millisecond + faults.UpTo(c.rnd, 500*time.Millisecond))
}

// crashDuringStart starts the visitor on a head that is visible, but will be lost.
func (c *crashes) crashDuringStart() {
	joins := c.visitor.Process == nil
	if !joins {
		c.visitor.Kill()
	}
	started := make(chan error, 1)
	c.crashAfter("a stall in which a server starts", func() {
		c.stall()
		go func() { started <- c.visitor.TryRestart() }()
		time.Sleep(1500 * time.Millisecond) // a server that is right does not get ready
	})
	err := <-started
	if err != nil && c.visitor.Program != harness.KeelsonBinary(c.t) {
		err = c.visitor.TryRestart() // an unaware server exits if the head that it has loaded is lost
	}
	testaid.Must(c.t, err)
	if joins {
		c.load.Watchers.Add(c.visitor.name, c.visitor.client(c.t), 2)
	}
}

// crashAfter also checks that no revision which was shown has to be written again. Its content might be the same then.
func (c *crashes) crashAfter(what string, prepare func()) {
	t := c.t
	t.Helper()
	c.flow("before " + what)
	prepare()
	visible := c.newestRevision("true")
	c.db.crash()
	shown := c.observers.newest()
	c.db.recover()
	survived := c.newestRevision("boot <> pg_postmaster_start_time()")
	t.Logf("a crash after %s: revision %d was in the database, %d was shown, and %d has survived", what, visible, shown.revision, survived)
	if shown.revision > survived {
		t.Errorf("%s has shown revision %d, which the crash has lost", shown.source, shown.revision)
	}
}

func (c *crashes) newestRevision(condition string) int64 {
	c.t.Helper()
	rows := query(c.t, c.db.primary(), "SELECT max(revision) FROM kept.log WHERE "+condition)
	revision, err := strconv.ParseInt(rows[0], 10, 64)
	testaid.Must(c.t, err)
	return revision
}
