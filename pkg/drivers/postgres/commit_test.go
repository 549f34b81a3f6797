package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// replicated is a server with a synchronous standby. The standby answers only while
// standby(true) is set.
type replicated struct {
	*pgtest.Server
	t     *testing.T
	admin *pgx.Conn // does not wait for the standby
}

func newReplicated(t *testing.T) *replicated {
	t.Helper()
	s := &replicated{Server: pgtest.ForTest(t, "log_line_prefix=%p "), t: t}
	s.connect()
	t.Cleanup(func() { _ = s.admin.Close(context.Background()) })
	return s
}

func (s *replicated) connect() {
	s.t.Helper()
	var err error
	if s.admin, err = pgx.Connect(context.Background(), s.URL("postgres", "synchronous_commit=local")); err != nil {
		s.t.Fatal(err)
	}
}

// query returns the first column of the first row, or "".
func (s *replicated) query(sql string) (value string) {
	s.t.Helper()
	err := s.admin.QueryRow(context.Background(), sql, pgx.QueryExecModeExec).Scan(&value)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		s.t.Fatalf("%s: %v", sql, err)
	}
	return value
}

// standby sets whether the standby answers. If no standby is configured, every wait for
// one ends.
func (s *replicated) standby(answers bool) {
	s.t.Helper()
	names := "absent"
	if answers {
		names = ""
	}
	s.query("ALTER SYSTEM SET synchronous_standby_names = '" + names + "'")
	s.query("SELECT pg_reload_conf()::text")
	testaid.Eventually(s.t, "the setting is in force", func() bool { return s.query("SHOW synchronous_standby_names") == names })
	if !answers { // the checkpointer tells the other processes
		testaid.Eventually(s.t, "commits wait", func() bool {
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			c, err := pgx.Connect(context.Background(), s.URL("postgres"))
			if err != nil {
				s.t.Fatal(err)
			}
			defer c.Close(context.Background())
			event := fmt.Sprintf("SELECT coalesce(wait_event, '') FROM pg_stat_activity WHERE pid = %d", c.PgConn().PID())
			done, waits := make(chan error, 1), false
			go func() {
				_, err := c.Exec(ctx, "SELECT pg_logical_emit_message(true, 'test', '')")
				done <- err
			}()
			testaid.Eventually(s.t, "a commit waits or finishes", func() bool {
				waits = s.query(event) == "SyncRep"
				return waits || len(done) > 0
			})
			cancel()
			return <-done != nil && waits
		})
	}
}

// waiting waits until an Append waits for the standby, and returns its process.
func (s *replicated) waiting() (pid string) {
	s.t.Helper()
	testaid.Eventually(s.t, "an Append waits for the standby", func() bool {
		pid = s.query("SELECT pid::text FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query LIKE '%moved%'")
		return pid != ""
	})
	return pid
}

func (s *replicated) open(schema string, timeout time.Duration) *postgres.Log {
	s.t.Helper()
	log, err := postgres.Open(context.Background(), postgres.Options{
		URL: s.URL("postgres", "schema="+schema), Timeout: timeout, Logger: sharedtest.Quiet(),
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = log.Close() })
	sharedtest.Load(s.t, log)
	return log
}

// settled returns the batches after position, once the log answers.
func settled(t *testing.T, log *postgres.Log, position eventlog.Position) []eventlog.Batch {
	t.Helper()
	tail, err := log.Tail(context.Background(), position, 10)
	for errors.Is(err, postgres.ErrUnavailable) {
		tail, err = log.Tail(context.Background(), position, 10)
	}
	if err != nil {
		t.Fatalf("Tail: %v", err)
	}
	return tail
}

// TestStandby: a batch that a failover would lose is neither acknowledged nor shown,
// however the wait for a synchronous standby ends.
func TestStandby(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	url(t, t.Name()) // skips without a server
	s := newReplicated(t)
	s.query("ALTER ROLE " + pgtest.User + " SET client_min_messages = error") // hides warnings from keelson by default
	for name, end := range map[string]func(pid string){
		"given up":   func(string) {},
		"cancelled":  func(pid string) { s.query("SELECT pg_cancel_backend(" + pid + ")::text") },
		"terminated": func(pid string) { s.query("SELECT pg_terminate_backend(" + pid + ")::text") },
		"crashed": func(string) {
			if err := errors.Join(s.Kill(), s.Start()); err != nil {
				t.Fatal(err)
			}
			s.connect()
		},
	} {
		t.Run(name, func(t *testing.T) {
			s.t = t
			s.standby(true)
			log, other := s.open(schema(t.Name()), 2*time.Second), s.open(schema(t.Name()), 2*time.Second)
			head := eventlog.Head{}
			sharedtest.AppendPut(t, log, &head, "a")
			if tail := settled(t, other, 0); len(tail) != 1 {
				t.Fatalf("%d batches, want 1", len(tail))
			}
			s.standby(false)

			b := sharedtest.Put(head, "b")
			result := make(chan error, 1)
			go func() { result <- log.Append(context.Background(), &b) }()
			pid := s.waiting()
			end(pid)
			if err := <-result; !errors.Is(err, eventlog.ErrUnknown) {
				t.Errorf("Append: %v, want ErrUnknown", err)
			}
			var wg sync.WaitGroup
			wg.Go(func() {
				if tail, err := log.Tail(context.Background(), head.Position, 1); !errors.Is(err, postgres.ErrUnavailable) {
					t.Errorf("Tail: %d batches, %v, want ErrUnavailable", len(tail), err)
				}
			})
			wg.Go(func() {
				if tail, err := other.Tail(context.Background(), head.Position, 1); len(tail) > 0 || err != nil && !errors.Is(err, postgres.ErrUnavailable) {
					t.Errorf("Tail of another instance: %d batches, %v, want none", len(tail), err)
				}
			})
			wg.Wait()
			if err := log.Report(); err != nil {
				t.Errorf("Report: %v; want it not to wait for the standby", err)
			}
			if _, err := log.Claim(); err != nil {
				t.Errorf("Claim: %v; want it not to wait for the standby", err)
			}
			if name == "given up" {
				s.checkGivenUp(log, head, pid)
			}
			s.standby(true)
			for _, l := range []*postgres.Log{log, other} {
				if tail := settled(t, l, head.Position); len(tail) != 1 || tail[0].ID != b.ID {
					t.Errorf("%d batches once the standby answers, want the one", len(tail))
				}
			}
		})
	}
	t.Run("taken back", s.testTakenBack)
	t.Run("locked", s.testNotifyLock)
}

// testTakenBack: while an instance waits for the standby to have a batch that it has
// read, a failover loses that batch. The instance does not return the batch, even if the
// role's own commits do not wait.
func (s *replicated) testTakenBack(t *testing.T) {
	s.t = t
	s.standby(true)
	in := schema(t.Name())
	log, other := s.open(in, time.Minute), s.open(in, time.Minute)
	head := eventlog.Head{}
	sharedtest.AppendPut(t, log, &head, "a")
	settled(t, other, 0)
	s.query("CREATE TABLE " + in + ".past AS SELECT * FROM " + in + ".head")
	s.standby(false)
	b := sharedtest.Put(head, "b")
	result := make(chan error, 1)
	go func() { result <- log.Append(context.Background(), &b) }()
	pid := s.waiting()
	late, stale := sharedtest.Put(head, "c"), make(chan error, 1)
	go func() { stale <- other.Append(context.Background(), &late) }()
	testaid.Eventually(t, "the other Append waits for the lock", func() bool {
		return s.query("SELECT pid::text FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE '%moved%'") != ""
	})
	s.query("SELECT pg_cancel_backend(" + pid + ")::text")
	if err := <-result; !errors.Is(err, eventlog.ErrUnknown) {
		t.Fatalf("Append: %v, want ErrUnknown", err)
	}
	if err := <-stale; !errors.Is(err, eventlog.ErrStale) {
		t.Errorf("an Append that comes too late: %v, want ErrStale: it has nothing to wait for", err)
	}
	s.query("ALTER ROLE " + pgtest.User + " SET synchronous_commit = off")
	defer s.query("ALTER ROLE " + pgtest.User + " RESET synchronous_commit")
	s.query("SELECT count(pg_terminate_backend(pid))::text FROM pg_stat_activity WHERE application_name = 'keelson'")

	read := make(chan error, 1)
	go func() {
		tail, err := other.Tail(context.Background(), head.Position, 1)
		if len(tail) > 0 {
			err = errors.New("a batch that is gone")
		}
		read <- err
	}()
	testaid.Eventually(t, "Tail waits for the standby", func() bool {
		select {
		case err := <-read:
			t.Fatalf("Tail has not waited for the standby: %v", err)
		default:
		}
		return s.query("SELECT pid::text FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query LIKE '%reported%'") != ""
	})
	s.query("DELETE FROM " + in + ".log WHERE position > " + fmt.Sprint(head.Position))
	s.query("UPDATE " + in + ".head h SET (position, seq, revision, batch) = (p.position, p.seq, p.revision, p.batch) FROM " + in + ".past p")
	s.standby(true)
	if err := <-read; err != nil && !errors.Is(err, postgres.ErrUnavailable) { // nil if it has read again, and found nothing
		t.Errorf("Tail: %v, want ErrUnavailable or no batch", err)
	}
	for _, l := range []*postgres.Log{log, other} {
		if tail := settled(t, l, head.Position); len(tail) != 0 {
			t.Errorf("%d batches after the failover, want none", len(tail))
		}
	}
}

// checkGivenUp: an Append that was given up goes on waiting on the server. Later appends
// do not add more waiting statements.
func (s *replicated) checkGivenUp(log *postgres.Log, head eventlog.Head, pid string) {
	s.t.Helper()
	for range 2 {
		b := sharedtest.Put(head, "c")
		if err := log.Append(context.Background(), &b); !errors.Is(err, postgres.ErrUnavailable) || errors.Is(err, eventlog.ErrUnknown) {
			s.t.Errorf("another Append: %v, want ErrUnavailable and nothing of ErrUnknown", err)
		}
	}
	if now := s.waiting(); now != pid {
		s.t.Errorf("process %s waits, want %s", now, pid)
	}
	if n := s.query("SELECT count(*)::text FROM pg_stat_activity WHERE query LIKE '%moved%' AND state = 'active' AND pid <> pg_backend_pid()"); n != "1" {
		s.t.Errorf("%s appends are under way, want 1", n)
	}
	out, err := os.ReadFile(s.LogFile())
	if err != nil {
		s.t.Fatal(err)
	}
	if strings.Contains(string(out), pid+" WARNING:  canceling wait") {
		s.t.Error("the append was cancelled")
	}
}

// testNotifyLock: a notification in another program's transaction blocks all other
// notifications of the server until the standby has that transaction. Appends do not wait
// for it.
func (s *replicated) testNotifyLock(t *testing.T) {
	s.t = t
	s.standby(true)
	s.query("DROP ROLE IF EXISTS hasty")
	s.query("CREATE ROLE hasty LOGIN SUPERUSER PASSWORD '" + pgtest.Password + "'")
	s.query("ALTER ROLE hasty SET synchronous_commit = local")
	raw := strings.Replace(s.URL("postgres", "schema="+schema(t.Name())), pgtest.User+":", "hasty:", 1)
	var logs [2]*postgres.Log
	for i := range logs {
		log, err := postgres.Open(context.Background(), postgres.Options{URL: raw, Timeout: 10 * time.Second, Logger: sharedtest.Quiet()})
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		sharedtest.Load(t, log)
		logs[i] = log
	}
	if err := logs[0].Report(); err != nil { // notices the other instance, and notifies it
		t.Fatal(err)
	}
	s.standby(false)
	c, err := pgx.Connect(context.Background(), s.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() {
		_, err := c.Exec(context.Background(), "SELECT pg_logical_emit_message(true, 'test', ''), pg_notify('somebody', 'moved')")
		done <- errors.Join(err, c.Close(context.Background()))
	}()
	s.waiting()
	head := eventlog.Head{}
	sharedtest.AppendPut(t, logs[0], &head, "a")
	sharedtest.AppendPut(t, logs[0], &head, "b")
	s.standby(true)
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// TestSynchronousCommit: while commits are not durable, writes are refused, whenever that
// was set. They work again once the setting is correct.
func TestSynchronousCommit(t *testing.T) {
	url(t, t.Name())
	execSQL(t, "DROP ROLE IF EXISTS later; CREATE ROLE later LOGIN SUPERUSER PASSWORD '"+pgtest.Password+"'")
	log, err := postgres.Open(context.Background(), postgres.Options{
		URL: strings.Replace(url(t, t.Name()), pgtest.User+":", "later:", 1), Logger: sharedtest.Quiet(), Timeout: time.Minute,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	sharedtest.Load(t, log)
	head := eventlog.Head{}
	sharedtest.AppendPut(t, log, &head, "a")
	execSQL(t, "ALTER ROLE later IN DATABASE postgres SET synchronous_commit = off") // commits before the log can reconnect
	execSQL(t, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'later'")
	b := sharedtest.Put(head, "b")
	err = log.Append(context.Background(), &b)
	for errors.Is(err, eventlog.ErrUnknown) { // the connection was cut
		err = log.Append(context.Background(), &b)
	}
	if !errors.Is(err, postgres.ErrNotDurable) || !strings.Contains(err.Error(), ": run ALTER ROLE") {
		t.Fatalf("Append: %v, want ErrNotDurable with the cure", err)
	}
	_, statement, _ := strings.Cut(err.Error(), ": run ")
	if tail, err := log.Tail(context.Background(), head.Position, 1); err != nil && !errors.Is(err, postgres.ErrNotDurable) || len(tail) != 0 {
		t.Errorf("Tail: %d batches, %v, want none", len(tail), err)
	}
	execSQL(t, statement)
	sharedtest.AppendPut(t, log, &head, "b")
}

// TestAnnounced: instances quickly learn what others have appended, also before they
// began to listen.
func TestAnnounced(t *testing.T) {
	log, other := suite.Opened(t, t.Name()), suite.Opened(t, t.Name())
	c, err := pgx.Connect(context.Background(), server.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	if _, err := c.Exec(context.Background(), `LISTEN "keelson_`+schema(t.Name())+`"`); err != nil {
		t.Fatal(err)
	}
	hear := func(position string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		for {
			n, err := c.WaitForNotification(ctx)
			if err != nil {
				t.Fatalf("waiting for a notification of %s: %v", position, err)
			}
			if strings.HasPrefix(n.Payload, position+" ") {
				return
			}
		}
	}
	head := eventlog.Head{}
	sharedtest.AppendPut(t, log, &head, "a") // log does not know the other instance yet
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for _, l := range []*postgres.Log{log, other} {
		wg.Go(func() {
			if err := l.Follow(ctx, func(eventlog.Position) {}); err != nil {
				t.Errorf("Follow: %v", err)
			}
		})
		testaid.Eventually(t, "it listens", func() bool { return l.Stats().Listening })
	}
	hear("1")
	sharedtest.AppendPut(t, log, &head, "b")
	hear("2")
	cancel()
	wg.Wait()
}

// TestNotifyRefused: if a role has no right to notify, writes still work, and other
// instances find them by polling. This is logged once.
func TestNotifyRefused(t *testing.T) {
	suite.Opened(t, t.Name())
	s := schema(t.Name())
	execSQL(t, strings.ReplaceAll(`DROP ROLE IF EXISTS mute; CREATE ROLE mute LOGIN PASSWORD '`+pgtest.Password+`'; GRANT USAGE ON SCHEMA THIS TO mute;
		GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA THIS TO mute;
		CREATE FUNCTION THIS.pg_notify(text, text) RETURNS void LANGUAGE sql AS 'SELECT'; REVOKE EXECUTE ON FUNCTION THIS.pg_notify FROM PUBLIC`, "THIS", s))
	raw := strings.Replace(url(t, t.Name(), "search_path="+s+",pg_catalog"), pgtest.User+":", "mute:", 1)
	logger, hook := logrustest.NewNullLogger()
	var logs [2]*postgres.Log
	for i := range logs {
		log, err := postgres.Open(context.Background(), postgres.Options{URL: raw, Timeout: time.Minute, Logger: logrus.NewEntry(logger)})
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		sharedtest.Load(t, log)
		logs[i] = log
	}
	log, other := logs[0], logs[1]
	if err := log.Report(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	told, done := make(chan eventlog.Position, 10_000), make(chan error, 1)
	go func() { done <- other.Follow(ctx, func(p eventlog.Position) { told <- p }) }()
	head := eventlog.Head{}
	for range 3 {
		sharedtest.AppendPut(t, log, &head, "a")
		for p := range told {
			if p == head.Position {
				break
			}
		}
	}
	testaid.Eventually(t, "3 batches without a notification are counted", func() bool { return log.Stats().Unnotified == 3 })
	said := func() map[string]int {
		times := map[string]int{}
		for _, entry := range hook.AllEntries() {
			times[entry.Message]++
		}
		return times
	}
	testaid.Eventually(t, "it is said that notifications are refused, and not delivered", func() bool { return len(said()) >= 2 })
	cancel()
	if err := <-done; err != nil {
		t.Errorf("Follow: %v", err)
	}
	for message, n := range said() {
		if n > 1 {
			t.Errorf("said %d times: %s", n, message)
		}
	}
	if len(said()) != 2 {
		t.Errorf("said: %v, want that notifications are refused, and not delivered", said())
	}
}
