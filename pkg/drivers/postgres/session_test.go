package postgres_test

import (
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

// advised opens a log, and returns the ALTER ROLE statement of its warning about setting, if any.
func advised(t *testing.T, at, setting string) (statement string) {
	t.Helper()
	logger, hook := logrustest.NewNullLogger()
	log, err := suite.Open(at, time.Minute, logrus.NewEntry(logger))
	if err != nil {
		t.Fatal(err)
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	for _, e := range hook.AllEntries() {
		if _, advice, ok := strings.Cut(e.Message, ": run "); ok && strings.Contains(advice, setting) {
			statement, _, _ = strings.Cut(advice, ";")
		}
	}
	return statement
}

// TestLocalCommit: synchronous_commit=local draws a warning beside a synchronous standby, and
// the warning's advice corrects it.
func TestLocalCommit(t *testing.T) {
	s := newReplicated(t)
	s.query("ALTER DATABASE postgres SET synchronous_commit = local")
	if got := advised(t, s.URL("postgres"), "synchronous_commit"); got != "" {
		t.Errorf("a warning without a standby: %s", got)
	}
	s.query("ALTER SYSTEM SET synchronous_standby_names = 'absent'")
	s.query("SELECT pg_reload_conf()::text")
	var statement string
	testaid.Eventually(t, "keelson warns", func() bool {
		statement = advised(t, s.URL("postgres"), "synchronous_commit")
		return statement != ""
	})
	s.query(statement)
	s.standby(false) // fails unless the commits of new sessions wait
}

// TestPooledDefaults: behind a pooler keelson changes no session, stores deletions correctly
// all the same, and gives advice that works.
func TestPooledDefaults(t *testing.T) {
	url(t, "") // skips without a server
	execSQL(t, "CREATE DATABASE pooled")
	t.Cleanup(func() { execSQL(t, "DROP DATABASE pooled WITH (FORCE)") })
	execSQL(t, "ALTER DATABASE pooled SET array_nulls = off")
	execSQL(t, "ALTER DATABASE pooled SET default_transaction_isolation = 'repeatable read'")
	newPooler := func() string {
		return server.URL("pooled", "host="+pgtest.PgBouncer(t, server, "transaction"), "port=5432")
	}
	at := newPooler()
	log, err := suite.Open(at, time.Minute, sharedtest.Quiet())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	sharedtest.Load(t, log)
	b := eventlog.Batch{ID: eventlog.NewBatchID(), Records: []eventlog.Record{
		{Seq: 1, Position: 1, Kind: eventlog.KindDelete, Revision: eventlog.Revision{Main: 1}, Key: []byte("gone")},
		{Seq: 2, Position: 1, Kind: eventlog.KindLeaseGrant, Lease: 1, TTL: 60},
	}}
	if err := log.Append(t.Context(), &b); err != nil {
		t.Fatal(err)
	}
	if tail, err := log.Tail(t.Context(), 0, 1); err != nil || len(tail) != 1 || len(tail[0].Records[0].Value)+len(tail[0].Records[1].Key) > 0 {
		t.Errorf("Tail: %+v, %v", tail, err)
	}

	statement := advised(t, at, "default_transaction_isolation")
	if statement == "" {
		t.Fatal("no warning of the isolation level")
	}
	execSQL(t, statement)
	if again := advised(t, newPooler(), "default_transaction_isolation"); again != "" {
		t.Errorf("still advised: %s", again)
	}
}

// TestUntrackedSessions: track_activities=off draws a warning, and its advice corrects it.
func TestUntrackedSessions(t *testing.T) {
	at := strings.Replace(url(t, t.Name()), pgtest.User+":", "untracked:", 1)
	execSQL(t, "DROP ROLE IF EXISTS untracked; CREATE ROLE untracked LOGIN SUPERUSER PASSWORD '"+pgtest.Password+"'; ALTER ROLE untracked SET track_activities = off")
	statement := advised(t, at, "track_activities")
	if statement == "" {
		t.Fatal("no warning")
	}
	execSQL(t, statement)
	if again := advised(t, at, "track_activities"); again != "" {
		t.Errorf("still advised: %s", again)
	}
}

// TestSettingInURL: ALTER ROLE cannot override the URL, so the advice names the URL.
func TestSettingInURL(t *testing.T) {
	at := url(t, t.Name())
	for _, param := range []string{"&synchronous_commit=off", "&options=-c%20synchronous_commit%3Doff"} {
		if _, err := suite.Open(at+param, time.Minute, sharedtest.Quiet()); err == nil || !strings.Contains(err.Error(), "remove synchronous_commit from the URL") {
			t.Errorf("%s: %v", param, err)
		}
	}
	suite.Opened(t, t.Name())
}

// TestReload: a session sets a variable even if its default is right, so a reload cannot change it.
func TestReload(t *testing.T) {
	log, err := postgres.Open(t.Context(), postgres.Options{URL: url(t, t.Name()), Timeout: time.Minute, Logger: sharedtest.Quiet()})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if source, err := log.SettingSource(t.Context(), "default_transaction_isolation"); err != nil || source != "session" {
		t.Errorf("the setting's source is %q, %v", source, err)
	}
}
