package mysql_test

import (
	"database/sql"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// faults implements sharedtest.Server for the server of the tests.
type faults struct{}

func (faults) Kill() error  { return server.Kill() }
func (faults) Start() error { return server.Start() }

func (faults) SetReadOnly(t testing.TB, on bool) {
	t.Helper()
	execSQL(t, "SET GLOBAL read_only = ?", on)
}

func (faults) HoldHead(t testing.TB, name string) (release func()) {
	t.Helper()
	db, err := sql.Open("mysql", server.DSN(database(name)))
	if err != nil {
		t.Fatal(err)
	}
	tx, err := db.Begin()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tx.Exec("SELECT seq FROM keelson_log WHERE seq = 0 FOR UPDATE"); err != nil {
		t.Fatal(err)
	}
	return func() {
		_ = tx.Rollback()
		_ = db.Close()
	}
}

func (faults) Terminate(t testing.TB, _ string) {
	t.Helper()
	db, err := sql.Open("mysql", server.DSN(""))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	waiting := "SELECT trx_mysql_thread_id FROM information_schema.innodb_trx WHERE trx_state = 'LOCK WAIT'"
	if !server.IsMariaDB() { // there it shows the statement, too, and cannot convert it
		waiting = "SELECT t.processlist_id FROM performance_schema.data_lock_waits w JOIN performance_schema.threads t ON t.thread_id = w.requesting_thread_id"
	}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(150 * time.Millisecond) { // the table is made anew after 100
		var id int
		err := db.QueryRow(waiting).Scan(&id)
		if errors.Is(err, sql.ErrNoRows) {
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err := db.Exec(fmt.Sprintf("KILL %d", id)); err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Fatal("nobody waits for the head's row")
}

func (faults) LowerGuard(t testing.TB, name string) {
	t.Helper()
	execSQL(t, "UPDATE "+database(name)+".keelson_log SET fence = fence - 1 WHERE seq = 0")
}

func (faults) FallBack(t testing.TB, name string, position eventlog.Position) {
	t.Helper()
	in := database(name) + ".keelson_log"
	execSQL(t, "DELETE FROM "+in+" WHERE position > ? AND seq > 0", position)
	execSQL(t, "UPDATE "+in+" h JOIN "+in+" r ON r.begins = ? SET h.position = r.begins, h.newest = r.begins, h.revision = r.begins, h.batch = SUBSTR(r.batch, 1, 16) WHERE h.seq = 0", position)
}

func (faults) SetLessor(t testing.TB, name, holder string, left time.Duration) {
	t.Helper()
	execSQL(t, "UPDATE "+database(name)+".keelson_lessor SET holder = IF(? = '', holder, ?), until = UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND",
		holder, holder, left.Microseconds())
}

func (faults) SetAhead(t testing.TB, name string) {
	t.Helper()
	in := database(name)
	execSQL(t, "UPDATE "+in+".keelson_lessor SET until = until + INTERVAL 1 DAY")
	execSQL(t, "UPDATE "+in+".keelson_renewal SET until = until + INTERVAL 1 DAY")
	execSQL(t, "INSERT INTO "+in+".keelson_reader VALUES ('dead', 7, UTC_TIMESTAMP(6) + INTERVAL 1 DAY)")
}
