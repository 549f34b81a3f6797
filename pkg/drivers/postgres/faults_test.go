package postgres_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// faults implements sharedtest.Server for the server of the tests.
type faults struct{}

func (faults) Kill() error  { return server.Kill() }
func (faults) Start() error { return server.Start() }

func (faults) SetReadOnly(t testing.TB, on bool) {
	t.Helper()
	if !on {
		execSQL(t, "BEGIN READ WRITE; ALTER DATABASE postgres RESET default_transaction_read_only; COMMIT")
		return
	}
	execSQL(t, "ALTER DATABASE postgres SET default_transaction_read_only = on")
	execSQL(t, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'keelson'")
}

func (faults) HoldHead(t testing.TB, name string) (release func()) {
	t.Helper()
	c, err := pgx.Connect(context.Background(), server.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Exec(context.Background(), "BEGIN; SELECT FROM "+schema(name)+".head FOR UPDATE"); err != nil {
		t.Fatal(err)
	}
	return func() { _ = c.Close(context.Background()) }
}

func (faults) Terminate(t testing.TB, name string) {
	t.Helper()
	c, err := pgx.Connect(context.Background(), server.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		tag, err := c.Exec(context.Background(), `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
			WHERE wait_event_type = 'Lock' AND query LIKE '%'||$1||'%'`, schema(name))
		if err != nil {
			t.Fatal(err)
		}
		if tag.RowsAffected() > 0 {
			return
		}
	}
	t.Fatal("nobody waits for the head row")
}

func (faults) LowerGuard(t testing.TB, name string) {
	t.Helper()
	execSQL(t, "UPDATE "+schema(name)+".head SET fence = fence - 1")
}

func (faults) FallBack(t testing.TB, name string, position eventlog.Position) {
	t.Helper()
	execSQL(t, fmt.Sprintf(`DELETE FROM %[1]s.log WHERE position > %[2]d;
		UPDATE %[1]s.head SET position = %[2]d, seq = %[2]d, revision = %[2]d,
			batch = (SELECT substr(batch, 1, 16) FROM %[1]s.log WHERE position = %[2]d)`, schema(name), position))
}

func (faults) SetLessor(t testing.TB, name, holder string, left time.Duration) {
	t.Helper()
	execSQL(t, "UPDATE "+schema(name)+".lessor SET holder = coalesce(nullif($1, ''), holder), until = now() + $2", holder, left)
}

func (faults) SetAhead(t testing.TB, name string) {
	t.Helper()
	s := schema(name)
	execSQL(t, "UPDATE "+s+".lessor SET until = until + interval '1 day'; UPDATE "+s+".renewal SET until = until + interval '1 day'; "+
		"INSERT INTO "+s+".reader VALUES ('dead', 7, now() + interval '1 day')")
}
