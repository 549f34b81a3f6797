package repair_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
	"github.com/keelson-io/keelson/internal/testaid"
)

// Without its PRIMARY KEY the table is still valid to SQLite, and every seq is NULL.
func TestDamagedPrimaryKey(t *testing.T) {
	dir := stopped(t)
	flip(t, dir, db, "seq      INTEGER PRIMARY", 20, 1)
	contains(t, fails(t, "check", "--data-dir="+dir), "seq is not the primary key")
	contains(t, succeeds(t, advised(t, refusal(t, dir))...), "kept: 4 keys")
	serves(t, dir, 4, true)
}

// stoppedNode is stopped as a cluster of one node.
func stoppedNode(t *testing.T) string {
	t.Helper()
	dir := stopped(t)
	s, _, err := start(t, nodeConfig(dir))
	testaid.Must(t, err)
	<-s.Ready()
	testaid.Must(t, s.Close())
	return dir
}

// An operator who compared the revision that check prints would prefer a stale node.
func TestRevisionOfDamagedNode(t *testing.T) {
	dir := stoppedNode(t)
	flip(t, dir, db, "SQLite format", 0, 1)
	out := fails(t, "check", "--data-dir="+dir)
	contains(t, out, "do not compare them with another node's")
	out = fails(t, advised(t, out)...)
	contains(t, out, `the revision after "kept:"`)
	alone := filepath.Join(dir, "alone")
	testaid.Must(t, os.Mkdir(alone, 0o700))
	write(t, alone, db, read(t, dir, db))
	contains(t, succeeds(t, advised(t, out)...), "kept: 4 keys and 0 leases, as of revision 5")
}

// If the Raft log is damaged too, only a repair of the WAL can recover its writes.
func TestRefusedNodeKeepsItsWAL(t *testing.T) {
	dir := stoppedNode(t)
	image := killed(t, 8)
	for _, name := range []string{db, wal} {
		write(t, dir, name, read(t, image, name))
	}
	damaged := read(t, dir, wal)
	damaged[sqlitefile.WALHeader+100] ^= 1
	write(t, dir, wal, damaged)
	contains(t, succeeds(t, "check", "--data-dir="+dir), "the counts and the revision omit")

	marks, err := filepath.Glob(filepath.Join(dir, "raft", "members-*"))
	testaid.Must(t, err)
	for _, path := range marks {
		testaid.Must(t, os.WriteFile(path, []byte("{"), 0o600))
	}
	fails(t, "snapshot", "save", filepath.Join(t.TempDir(), "backup.db"), "--data-dir="+dir)
	if s, _, err := start(t, nodeConfig(dir)); err == nil {
		testaid.Must(t, s.Close())
		t.Fatal("the node starts")
	}
	if !bytes.Equal(read(t, dir, wal), damaged) {
		t.Error("the WAL changed")
	}
}
