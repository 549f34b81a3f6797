package sqllog_test

import (
	"database/sql"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

func (d database) loadRoster(t *testing.T, url string) driver.Roster {
	t.Helper()
	return d.load(t, url, sharedtest.Quiet()).(driver.SharedLog).Roster()
}

// examines waits for a warning with this text, or for none if it is empty. It returns the advised statement.
func examines(t *testing.T, r driver.Roster, text string) (statement string) {
	t.Helper()
	retryUntil(t, func() error {
		warnings, err := r.Examine(t.Context())
		testaid.Must(t, err)
		found := strings.Join(warnings, "\n")
		_, statement, _ = strings.Cut(found, " run ")
		if !strings.Contains(found, text) || text == "" && found != "" {
			return fmt.Errorf("warnings %q, want %q", found, text)
		}
		return nil
	})
	return statement
}

// hold runs a statement on a connection that stays open.
func (d database) hold(t *testing.T, statement string) {
	t.Helper()
	c, err := d.admin.Conn(t.Context())
	testaid.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	_, err = c.ExecContext(t.Context(), statement)
	testaid.Must(t, err)
}

// TestHeldVacuum: a role without special rights learns what holds vacuum back, and the advice ends that.
func TestHeldVacuum(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d, server := sharedServer(t, "postgres").fresh(), pgtest.ForTest(t, "max_prepared_transactions=1", "fsync=off")
	admin, err := sql.Open("pgx", server.URL("postgres"))
	testaid.Must(t, err)
	defer admin.Close()
	d.admin, d.url = admin, func(name string) string { return server.URL("postgres", "schema="+name) }
	d.exec(t, d.createUser, d.grantAll)
	roster := d.loadRoster(t, d.as("NAME:first"))
	const writes = "DO $$ BEGIN FOR i IN 1..6000 LOOP UPDATE NAME.head SET batch = batch; COMMIT; END LOOP; END $$"
	const snapshot = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1"
	withRecord(t, d, d.url(d.name))
	for name, hold := range map[string]func(){
		"a transaction in session":         func() { d.hold(t, snapshot) },
		"the prepared transaction 'it''s'": func() { d.hold(t, "BEGIN; SELECT txid_current(); PREPARE TRANSACTION 'it''s'") },
		"the replication slot gone":        func() { abandonSlot(t, d, server, "gone") },
	} {
		hold()
		examines(t, roster, "")
		d.exec(t, writes)
		d.exec(t, examines(t, roster, name))
		examines(t, roster, "")
	}
	d.hold(t, snapshot)
	d.exec(t, "REVOKE SELECT ON pg_stat_activity FROM PUBLIC", writes)
	examines(t, roster, "look for a long transaction")
}

// abandonSlot leaves a slot as a standby with hot_standby_feedback does.
func abandonSlot(t *testing.T, d database, server *pgtest.Server, name string) {
	var xid uint32
	var position string
	testaid.Must(t, d.admin.QueryRow("SELECT txid_current(), lsn::text FROM pg_create_physical_replication_slot($1, true)", name).Scan(&xid, &position))
	standby, err := pgconn.Connect(t.Context(), server.URL("postgres", "replication=true"))
	testaid.Must(t, err)
	feedback := make([]byte, 25)
	feedback[0] = 'h'
	binary.BigEndian.PutUint32(feedback[9:], xid)
	standby.Frontend().Send(&pgproto3.Query{String: "START_REPLICATION SLOT " + name + " " + position})
	standby.Frontend().Send(&pgproto3.CopyData{Data: feedback})
	testaid.Must(t, standby.Frontend().Flush())
	await := func(condition string) {
		retryUntil(t, func() error {
			return d.admin.QueryRow("SELECT 1 FROM pg_replication_slots WHERE " + condition).Scan(new(int))
		})
	}
	await("xmin IS NOT NULL")
	testaid.Must(t, standby.Close(t.Context()))
	await("NOT active")
}

func TestHeldPurge(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d, server := sharedServer(t, "mysql").fresh(), mytest.ForTest(t, "skip-log-bin")
	admin, err := sql.Open("mysql", server.DSN(""))
	testaid.Must(t, err)
	defer admin.Close()
	d.admin = admin
	roster := d.loadRoster(t, server.URL(d.name))
	d.exec(t, "CREATE TABLE NAME.other (n int PRIMARY KEY, m int)", "INSERT INTO NAME.other VALUES (1, 0)",
		"CREATE PROCEDURE NAME.writes(i int) WHILE i > 0 DO UPDATE NAME.other SET m = i; SET i = i - 1; END WHILE")
	d.hold(t, "START TRANSACTION WITH CONSISTENT SNAPSHOT")
	examines(t, roster, "")
	d.exec(t, "SET GLOBAL innodb_flush_log_at_trx_commit = 0", "CALL NAME.writes(101000)", "SET GLOBAL innodb_flush_log_at_trx_commit = 1")
	d.exec(t, examines(t, roster, "purge is held back"))
	examines(t, roster, "")
}

// TestClockAhead gives the database a clock that is an hour behind.
func TestClockAhead(t *testing.T) {
	t.Parallel()
	d := sharedServer(t, "postgres").fresh()
	d.exec(t, "CREATE SCHEMA NAME", "CREATE FUNCTION NAME.now() RETURNS timestamptz LANGUAGE sql AS $$ SELECT pg_catalog.now() - interval '1 hour' $$")
	roster := d.loadRoster(t, withParams(d.url(d.name), "search_path", d.name+",pg_catalog"))
	testaid.Eventually(t, "the clock is an hour ahead", func() bool {
		ahead := roster.ClockAhead()
		return ahead != nil && ahead.Round(time.Second) == time.Hour
	})
}
