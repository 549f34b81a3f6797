package postgres_test

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestDeadListener: a session that no longer takes its notifications is ended.
func TestDeadListener(t *testing.T) {
	log, err := postgres.Open(t.Context(), postgres.Options{URL: url(t, t.Name()), Timeout: time.Minute, Logger: sharedtest.Quiet()})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	dead, err := pgx.Connect(t.Context(), server.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer dead.Close(context.Background())
	channel := "keelson_" + schema(t.Name())
	if _, err := dead.Exec(t.Context(), `LISTEN "`+channel+`"`); err != nil {
		t.Fatal(err)
	}
	if pids, err := log.EndDeadSessions(t.Context()); err != nil || len(pids) > 0 {
		t.Fatalf("with a healthy listener: %v, %v", pids, err)
	}
	execSQL(t, "SELECT pg_notify($1, n || repeat('x', 7000)) FROM generate_series(1, 1000) n", channel)
	testaid.Eventually(t, "the listener is ended", func() bool {
		pids, _ := log.EndDeadSessions(t.Context())
		return slices.Contains(pids, int64(dead.PgConn().PID()))
	})
}

// TestDeadSuperuser: no grant lets keelson end a superuser's session, so the log says how to do it.
func TestDeadSuperuser(t *testing.T) {
	url(t, "") // skips without a server
	execSQL(t, "CREATE ROLE sweeper LOGIN PASSWORD 'p' IN ROLE pg_read_all_stats, pg_signal_backend")
	t.Cleanup(func() { execSQL(t, "DROP ROLE sweeper") })
	u := url(t, t.Name(), "user=sweeper", "password=p")
	execSQL(t, "CREATE SCHEMA "+schema(t.Name())+" AUTHORIZATION sweeper")
	logger, logged := logrustest.NewNullLogger()
	log, err := postgres.Open(t.Context(), postgres.Options{URL: u, Timeout: time.Minute, Logger: logrus.NewEntry(logger)})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	dead, err := pgx.Connect(t.Context(), server.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer dead.Close(context.Background())
	channel := "keelson_" + schema(t.Name())
	if _, err := dead.Exec(t.Context(), `LISTEN "`+channel+`"`); err != nil {
		t.Fatal(err)
	}
	execSQL(t, "SELECT pg_notify($1, n || repeat('x', 7000)) FROM generate_series(1, 1000) n", channel)
	advice := regexp.MustCompile(fmt.Sprintf(`as a superuser, run (SELECT pg_terminate_backend\(%d\))$`, dead.PgConn().PID()))
	var statement string
	testaid.Eventually(t, "the log has the advice", func() bool {
		_, err := log.EndDeadSessions(t.Context())
		for _, entry := range logged.AllEntries() {
			if match := advice.FindStringSubmatch(entry.Message); match != nil {
				statement = match[1]
			}
		}
		return err != nil && statement != ""
	})
	execSQL(t, statement)
	testaid.Eventually(t, "no dead session is left", func() bool {
		_, err := log.EndDeadSessions(t.Context())
		return err == nil
	})
}
