package mysql_test

import (
	"database/sql"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestGarbledDatabaseName: a server that ignores the handshake's character set does not make
// keelson create an empty database under another name.
func TestGarbledDatabaseName(t *testing.T) {
	t.Parallel()
	if url(t, t.Name()); !server.IsMariaDB() {
		t.Skip("MySQL 8.3 has removed the option")
	}
	s := mytest.ForTest(t, "character-set-server=latin1", "skip-character-set-client-handshake")
	log, err := suite.Open(s.URL("zürich"), time.Minute, sharedtest.Quiet())
	if err == nil {
		_ = log.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "Unknown database") {
		t.Errorf("Open: %v", err)
	}
}

// TestClosedBinaryLog: keelson warns when commits bypass semi-synchronous replication.
func TestClosedBinaryLog(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	if url(t, t.Name()); !server.IsMariaDB() {
		t.Skip("semi-synchronous replication is built into MariaDB only")
	}
	s := mytest.ForTest(t, "log-bin=b", "server-id=1", "sync-binlog=1")
	db, err := sql.Open("mysql", s.DSN(""))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := os.Mkdir(filepath.Join(s.Dir(), "data", "b.~rec~"), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := db.Exec("FLUSH BINARY LOGS"); err == nil {
		t.Fatal("the server has opened another binary log")
	}
	if _, err := db.Exec("SET GLOBAL rpl_semi_sync_master_enabled = ON"); err != nil {
		t.Fatal(err)
	}
	logger, hook := logrustest.NewNullLogger()
	log, err := suite.Open(s.URL("d"), time.Minute, logrus.NewEntry(logger))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	var head eventlog.Head
	testaid.Eventually(t, "keelson warns", func() bool {
		b := sharedtest.Put(head, "a")
		if err := log.Append(t.Context(), &b); err != nil {
			t.Fatal(err)
		}
		head.Position, head.Seq, head.Revision = head.Position+1, head.Seq+1, head.Revision+1
		last := hook.LastEntry()
		return last != nil && strings.Contains(last.Message, "Turning logging off")
	})
}
