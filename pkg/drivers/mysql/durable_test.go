package mysql_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"

	driver "github.com/go-sql-driver/mysql"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
)

// TestTailCommitsFirst: without a binary log, a visible batch may not be on disk yet, so a
// reader must not return it before a commit of its own has succeeded.
func TestTailCommitsFirst(t *testing.T) {
	at := url(t, t.Name())
	var logs [2]*mysql.Log
	for i := range logs {
		log, err := suite.Open(at, time.Minute, sharedtest.Quiet())
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		logs[i] = log
	}
	head, _ := sharedtest.Load(t, logs[0])
	sharedtest.Load(t, logs[1])
	b := sharedtest.Put(head, "a")
	if err := logs[0].Append(t.Context(), &b); err != nil {
		t.Fatal(err)
	}
	db, err := sql.Open("mysql", server.DSN(database(t.Name())))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	binlog := hasBinlog(t)
	if _, err := db.Exec("CREATE TRIGGER refuse BEFORE INSERT ON keelson_reader FOR EACH ROW SIGNAL SQLSTATE '45000'"); err != nil {
		t.Fatal(err)
	}
	batches, err := logs[1].Tail(t.Context(), head.Position, 1)
	if refused := errors.Is(err, &driver.MySQLError{Number: 1644}); refused == binlog {
		t.Errorf("log_bin is %v and the reader cannot commit: got %d batches, %v", binlog, len(batches), err)
	}
	if _, err := db.Exec("DROP TRIGGER refuse"); err != nil {
		t.Fatal(err)
	}
	if batches, err := logs[1].Tail(t.Context(), head.Position, 1); err != nil || len(batches) != 1 {
		t.Errorf("got %d batches, %v", len(batches), err)
	}
}

// TestUnsyncedHeadIsNoLoss: without a binary log, a crash may take back a head that was visible.
// Nobody has been given its records, so clients need not list again.
func TestUnsyncedHeadIsNoLoss(t *testing.T) {
	writer, reader := suite.Opened(t, t.Name()), suite.Opened(t, t.Name())
	var head eventlog.Head
	for range 4 {
		sharedtest.AppendPut(t, writer, &head, "a")
	}
	if _, err := reader.Tail(t.Context(), 0, 3); err != nil {
		t.Fatal(err)
	}
	if got, err := reader.Head(t.Context()); err != nil || got != 4 {
		t.Fatalf("the head is %d, %v", got, err)
	}
	suite.Server.FallBack(t, t.Name(), 3)
	_, err := reader.Head(t.Context())
	if binlog := hasBinlog(t); errors.Is(err, mysql.ErrLost) != binlog || !binlog && err != nil {
		t.Errorf("log_bin is %v: got %v", binlog, err)
	}
}

func hasBinlog(t *testing.T) (on bool) {
	db, err := sql.Open("mysql", server.DSN(database(t.Name())))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := db.QueryRow("SELECT @@log_bin").Scan(&on); err != nil {
		t.Fatal(err)
	}
	return on
}

// TestInterruptedProofFails: a snapshot whose first check gets no answer must not pass for that of a replica, which needs no proof.
func TestInterruptedProofFails(t *testing.T) {
	sharedtest.AppendPut(t, suite.Opened(t, t.Name()), &eventlog.Head{}, "a")
	in, err := mysql.Inspect(t.Context(), url(t, t.Name()), sharedtest.Quiet())
	testaid.Must(t, err)
	defer in.Close()
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if err := in.ProveDurable(expired); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want the check's error", err)
	}
}
