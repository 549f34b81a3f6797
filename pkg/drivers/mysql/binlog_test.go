package mysql_test

import (
	"database/sql"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestTransactionLimit: a compaction succeeds although its records exceed the server's limit
// for a transaction. Group Replication has such a limit by default.
func TestTransactionLimit(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := mytest.ForTest(t, "log-bin=b", "server-id=1", "sync-binlog=1", "binlog-format=ROW", "max-binlog-cache-size=12M")
	log, err := suite.Open(s.URL("d"), time.Minute, sharedtest.Quiet())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	head, _ := sharedtest.Load(t, log)
	var seqs []int64
	for range 18 {
		b := sharedtest.Put(head, "a")
		b.Records[0].Value = make([]byte, 1<<20)
		if err := log.Append(t.Context(), &b); err != nil {
			t.Fatal(err)
		}
		head.Position, head.Seq, head.Revision = head.Position+1, head.Seq+1, head.Revision+1
		seqs = append(seqs, head.Seq)
	}
	if err := log.Compact(t.Context(), seqs[:len(seqs)-1]); err != nil {
		t.Fatal(err)
	}
	if _, records := sharedtest.Load(t, log); len(records) != 1 {
		t.Errorf("%d records are left, want 1", len(records))
	}
}

// TestBlockedBinaryLog: a log can connect and read while commits hold the binary log.
func TestBlockedBinaryLog(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	url(t, t.Name()) // skips without a server
	if !server.IsMariaDB() {
		t.Skip("semi-synchronous replication is built into MariaDB only")
	}
	s := mytest.ForTest(t, "log-bin=b", "server-id=1", "sync-binlog=1", "rpl-semi-sync-master-wait-point=AFTER_SYNC", "rpl-semi-sync-master-timeout=3600000")
	read := func() {
		t.Helper()
		log, err := suite.Open(s.URL("d"), time.Minute, sharedtest.Quiet())
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		if _, err := log.Head(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	read()
	db, err := sql.Open("mysql", s.DSN("d"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.Exec("SET GLOBAL rpl_semi_sync_master_enabled = ON"); err != nil {
		t.Fatal(err)
	}
	// The first commit waits for a replica, and the second holds the binary log behind it.
	done := make(chan struct{}, 2)
	for i, statement := range []string{"UPDATE keelson_lessor SET turns = turns + 1", "UPDATE keelson_log SET fence = fence + 1"} {
		go func() {
			_, _ = db.Exec(statement) // fails when the server is killed
			done <- struct{}{}
		}()
		for waiting, deadline := 0, time.Now().Add(2*time.Minute); waiting <= i; time.Sleep(50 * time.Millisecond) {
			err := db.QueryRow("SELECT COUNT(*) FROM information_schema.processlist WHERE state = 'Commit' OR state LIKE '%semi-sync%'").Scan(&waiting)
			if err != nil || time.Now().After(deadline) {
				t.Fatalf("%d commits are waiting: %v", waiting, err)
			}
		}
	}
	read()
	if err := s.Kill(); err != nil {
		t.Fatal(err)
	}
	<-done
	<-done
}
