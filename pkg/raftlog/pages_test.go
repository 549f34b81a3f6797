package raftlog_test

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/repair"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// TestOtherPages: a database whose pages somebody has given another size, which
// could not be copied to other nodes, is refused at once, and what the message
// says to do helps.
func TestOtherPages(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := leaderOf(t, nodesOf(t, newNetwork(), dir, 1)...)
	appendTo(t, n, eventlog.Head{}, "key")
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	database := filepath.Join(dir, "node1", layout.Database)
	for _, size := range []string{"8192", "65536"} {
		change(t, database, "PRAGMA journal_mode=DELETE", "PRAGMA page_size="+size, "VACUUM", "PRAGMA journal_mode=WAL")
		_, err := raftlog.Open(t.Context(), raftlog.Options{Dir: filepath.Dir(database), Cluster: 7, ID: 1, Members: membersOf(1), Transport: newNetwork()})
		if !errors.Is(err, sqlite.ErrForeign) || !strings.Contains(err.Error(), "to "+size+" bytes") {
			t.Fatalf("Open: %v", err)
		}
		_, dataDir, advised := strings.Cut(err.Error(), "keelson repair --data-dir=")
		if !advised {
			t.Fatalf("Open does not advise a repair: %v", err)
		}
		// A node is not repaired in place: the refusal advises repairing a copy.
		alone := filepath.Join(dataDir, "alone")
		if _, err := repair.Run(t.Context(), repair.Options{Dir: dataDir}); err == nil || !strings.Contains(err.Error(), "keelson repair --data-dir="+alone) {
			t.Fatalf("repair of the node: %v", err)
		}
		data, err := os.ReadFile(database)
		must(t, err)
		must(t, os.Mkdir(alone, 0o700))
		must(t, os.WriteFile(filepath.Join(alone, layout.Database), data, 0o600))
		_, err = repair.Run(t.Context(), repair.Options{Dir: alone, Bump: 1_000_000_000})
		must(t, err)
		repaired, err := sqlite.Open(t.Context(), sqlite.Options{Dir: alone})
		must(t, err)
		found := false
		_, err = repaired.Load(t.Context(), func(r *eventlog.Record) error {
			found = found || string(r.Key) == "key"
			return nil
		})
		must(t, errors.Join(err, repaired.Close(), os.RemoveAll(alone)))
		if !found {
			t.Errorf("the repaired copy with pages of %s bytes has lost the key", size)
		}
	}
}

// change runs statements on one connection to a database.
func change(t *testing.T, database string, statements ...string) {
	t.Helper()
	db, err := sql.Open("sqlite", database)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	conn, err := db.Conn(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, statement := range statements {
		if _, err := conn.ExecContext(t.Context(), statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
}
