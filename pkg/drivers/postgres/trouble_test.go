package postgres_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestModes: every query mode works. Some poolers need a certain one.
func TestModes(t *testing.T) {
	for _, mode := range []string{"cache_describe", "describe_exec", "exec", "simple_protocol"} {
		t.Run(mode, func(t *testing.T) {
			log := suite.Opened(t, t.Name(), "default_query_exec_mode="+mode)
			head := eventlog.Head{}
			sharedtest.AppendPut(t, log, &head, "a\x00\xff'\"\\")
			sharedtest.AppendPut(t, log, &head, "b")
			b := sharedtest.Put(head, "")
			b.Records[0] = eventlog.Record{Seq: 3, Position: 3, Kind: eventlog.KindCompact, Revision: eventlog.Revision{Main: 2}}
			if err := log.Append(context.Background(), &b); err != nil {
				t.Fatal(err)
			}
			tail, err := log.Tail(context.Background(), 0, 10)
			if err != nil || len(tail) != 3 || string(tail[0].Records[0].Key) != "a\x00\xff'\"\\" {
				t.Fatalf("Tail: %v, %v", tail, err)
			}
			values, err := log.Values(context.Background(), []int64{2, 1}, nil)
			if err != nil || string(values[0]) != "value" {
				t.Fatalf("Values: %q, %v", values, err)
			}
			if err := log.Compact(context.Background(), []int64{1}); err != nil {
				t.Fatal(err)
			}
			if err := log.Defragment(context.Background(), eventlog.Erase); err != nil {
				t.Fatal(err)
			}
			if ok, err := log.RenewLease(context.Background(), 7, time.Minute); err != nil || !ok {
				t.Fatalf("RenewLease: %v, %v", ok, err)
			}
			if held, err := log.Claim(); err != nil || !held {
				t.Fatalf("Claim: %v, %v", held, err)
			}
			if ok, err := log.RenewLease(context.Background(), 7, time.Minute); err != nil || !ok {
				t.Fatalf("RenewLease: %v, %v", ok, err)
			}
			if left, err := log.ExpireLeases(context.Background(), []int64{7, 8}); err != nil || len(left) != 1 || left[7] < 50*time.Second {
				t.Fatalf("ExpireLeases: %v, %v, want 7 to have a minute", left, err)
			}
			if ok, err := log.RenewLease(context.Background(), 8, time.Minute); err != nil || ok {
				t.Fatalf("RenewLease of one that has expired: %v, %v", ok, err)
			}
		})
	}
}

// TestRefused: URLs that Open refuses.
func TestRefused(t *testing.T) {
	good := url(t, "refused")
	execSQL(t, "DROP ROLE IF EXISTS hasty; CREATE ROLE hasty LOGIN SUPERUSER PASSWORD '"+pgtest.Password+"'; ALTER ROLE hasty SET synchronous_commit = off")
	suite.Refused(t, map[string]sharedtest.Refused{
		"not durable": {URL: strings.Replace(good, pgtest.User+":", "hasty:", 1), Want: postgres.ErrNotDurable},
		"scheme":      {URL: "mysql://u:" + pgtest.Password + "@h/d", Want: postgres.ErrURL},
		"port":        {URL: "postgres://u:" + pgtest.Password + "@h:x/d", Want: postgres.ErrURL},
		"parameter":   {URL: "postgres://u:" + pgtest.Password + "@h/d?sslmode=" + pgtest.Password, Want: postgres.ErrURL},
		"schema":      {URL: "postgres://u:" + pgtest.Password + "@h/d?schema=a.b", Want: postgres.ErrURL},
	}, pgtest.Password)
}

// TestNotifyQueueFull: while the queue of notifications is full, batches are appended
// without them, and other instances find the batches by polling.
func TestNotifyQueueFull(t *testing.T) {
	// As on a real server, the commit fails.
	url(t, t.Name())
	s := schema(t.Name())
	execSQL(t, strings.ReplaceAll(`CREATE SCHEMA THIS; CREATE TABLE THIS.notified (payload text);
		CREATE FUNCTION THIS.refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			RAISE EXCEPTION 'too many notifications in the NOTIFY queue' USING ERRCODE = '54000';
		END $$;
		CREATE CONSTRAINT TRIGGER refuse AFTER INSERT ON THIS.notified DEFERRABLE INITIALLY DEFERRED
			FOR EACH ROW EXECUTE FUNCTION THIS.refuse();
		CREATE FUNCTION THIS.pg_notify(text, text) RETURNS void LANGUAGE sql VOLATILE AS 'INSERT INTO THIS.notified VALUES ($2)'`, "THIS", s))
	log, other := suite.Opened(t, t.Name(), "search_path="+s+",pg_catalog"), suite.Opened(t, t.Name())
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	told, done := make(chan eventlog.Position, 1000), make(chan error, 1)
	go func() { done <- other.Follow(ctx, func(p eventlog.Position) { told <- p }) }()
	if err := log.Report(); err != nil { // notices the other instance
		t.Fatal(err)
	}
	head := eventlog.Head{}
	sharedtest.AppendPut(t, log, &head, "a")
	sharedtest.AppendPut(t, log, &head, "b")
	for p := range told {
		if p == head.Position {
			break
		}
	}
	testaid.Eventually(t, "2 batches without a notification are counted", func() bool { return log.Stats().Unnotified == 2 })
	b := sharedtest.Put(head, "")
	b.Records[0] = eventlog.Record{Seq: 3, Position: 3, Kind: eventlog.KindCompact, Revision: eventlog.Revision{Main: 2}}
	if err := log.Append(ctx, &b); err != nil {
		t.Fatal(err)
	}
	if _, err := other.Tail(ctx, 0, 10); err != nil {
		t.Fatal(err)
	}
	if err := log.Compact(ctx, []int64{1}); err != nil { // asks other instances to report
		t.Errorf("Compact: %v", err)
	}
	cancel()
	if err := <-done; err != nil {
		t.Errorf("Follow: %v", err)
	}
}

// TestNotifyQueueFullAtStart: a full queue is not blamed on a connection pooler.
func TestNotifyQueueFullAtStart(t *testing.T) {
	s := schema(t.Name())
	at := url(t, t.Name(), "search_path="+s+",pg_catalog")
	execSQL(t, strings.ReplaceAll(`CREATE SCHEMA THIS; CREATE FUNCTION THIS.pg_notify(text, text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
		RAISE EXCEPTION 'too many notifications in the NOTIFY queue' USING ERRCODE = '54000'; END $$`, "THIS", s))
	checkWhyItPolls(t, at, func() {}, "because their queue is full")
}

// TestListenerIsRefused: a refused login is not blamed on a connection pooler.
func TestListenerIsRefused(t *testing.T) {
	at := url(t, t.Name(), "user=locked_out", "password=secret")
	execSQL(t, "CREATE ROLE locked_out SUPERUSER LOGIN PASSWORD 'secret'")
	t.Cleanup(func() { execSQL(t, "DROP OWNED BY locked_out CASCADE; DROP ROLE locked_out") })
	checkWhyItPolls(t, at, func() { execSQL(t, "ALTER ROLE locked_out NOLOGIN") }, "because the database refused a new connection")
}

// checkWhyItPolls opens a log, calls before, follows the log, and checks the reason that it logs for polling.
func checkWhyItPolls(t *testing.T, at string, before func(), want string) {
	t.Helper()
	logger, hook := logrustest.NewNullLogger()
	log, err := suite.Open(at, time.Minute, logrus.NewEntry(logger))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = log.Close() }()
	if _, err := log.Load(t.Context(), func(*eventlog.Record) error { return nil }); err != nil {
		t.Fatal(err)
	}
	before()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); _ = log.Follow(ctx, func(eventlog.Position) {}) }()
	defer func() { cancel(); <-done }()
	var said string
	testaid.Eventually(t, "the polling is logged", func() bool {
		for _, e := range hook.AllEntries() {
			if strings.Contains(e.Message, "this server polls") {
				said = e.Message
			}
		}
		return said != ""
	})
	if !strings.Contains(said, want) {
		t.Error(said)
	}
}
