package postgres_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestDefragmentNotOwner: a VACUUM that the server would skip is an error, and the advice
// in the error works.
func TestDefragmentNotOwner(t *testing.T) {
	suite.Opened(t, t.Name())
	execSQL(t, fmt.Sprintf(`CREATE ROLE guest LOGIN PASSWORD '%[2]s'; GRANT USAGE ON SCHEMA %[1]s TO guest;
		GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA %[1]s TO guest`, schema(t.Name()), pgtest.Password))
	t.Cleanup(func() { execSQL(t, "DROP OWNED BY guest; DROP ROLE guest") })
	log, err := suite.Open(strings.Replace(url(t, t.Name()), pgtest.User+":", "guest:", 1), time.Minute, sharedtest.Quiet())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	err = log.Defragment(t.Context(), eventlog.Erase)
	_, advice, ok := strings.Cut(fmt.Sprint(err), "as its owner "+pgtest.User+", run: ")
	if !ok {
		t.Fatalf("Defragment: %v", err)
	}
	execSQL(t, advice)
	testaid.Eventually(t, "the log is vacuumed", func() bool {
		return holds(t, "SELECT vacuum_count = 1 FROM pg_stat_user_tables WHERE schemaname = $1 AND relname = 'log'", schema(t.Name()))
	})
}

// TestDefragmentTimeouts: the server's timeouts do not cancel the VACUUM. Behind a pooler
// they stay in force, and the error names them.
func TestDefragmentTimeouts(t *testing.T) {
	url(t, "") // skips without a server
	execSQL(t, "CREATE DATABASE hurried")
	t.Cleanup(func() { execSQL(t, "DROP DATABASE hurried WITH (FORCE)") })
	blocker, err := pgx.Connect(t.Context(), server.URL("hurried"))
	if err != nil {
		t.Fatal(err)
	}
	defer blocker.Close(context.Background())
	execSQL(t, "ALTER DATABASE hurried SET statement_timeout = '1s'")
	open := func(params ...string) *postgres.Log {
		log, err := suite.Open(server.URL("hurried", params...), time.Minute, sharedtest.Quiet())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = log.Close() })
		return log
	}
	direct := open()
	pooled := open("host="+pgtest.PgBouncer(t, server, "transaction"), "port=5432")
	if _, err := blocker.Exec(t.Context(), "BEGIN; LOCK keelson.log IN SHARE UPDATE EXCLUSIVE MODE"); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- direct.Defragment(t.Context(), eventlog.Erase) }()
	testaid.Eventually(t, "VACUUM waits for the lock", func() bool {
		return len(done) > 0 || holds(t, "SELECT count(*) > 0 FROM pg_stat_activity WHERE datname = 'hurried' AND wait_event_type = 'Lock'")
	})
	// This one starts later, so the first has outlasted the timeout when it fails.
	if err := pooled.Defragment(t.Context(), eventlog.Erase); err == nil || !strings.Contains(err.Error(), "statement timeout") {
		t.Errorf("behind a pooler: %v", err)
	}
	if _, err := blocker.Exec(t.Context(), "COMMIT"); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Errorf("on a direct connection: %v", err)
	}
}

// holds returns the result of a query for one boolean.
func holds(t *testing.T, sql string, args ...any) (ok bool) {
	t.Helper()
	c, err := pgx.Connect(t.Context(), server.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	if err := c.QueryRow(t.Context(), sql, args...).Scan(&ok); err != nil {
		t.Fatal(err)
	}
	return ok
}
