package repair_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/etcddir"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestRefusedWithoutJournal: a server's own directory, unlike a copy of its database, must have
// its journal and its WAL. The refusal survives a supervisor's restart, and its advice works.
func TestRefusedWithoutJournal(t *testing.T) {
	for file, kept := range map[string]int64{journal: 8, wal: 4} {
		dir := killed(t, 10)
		testaid.Must(t, etcddir.Mark(dir))
		testaid.Must(t, os.WriteFile(filepath.Join(dir, db+".lock"), nil, 0o600))
		testaid.Must(t, os.Remove(filepath.Join(dir, file)))
		var refusal string
		for range 2 {
			s, _, err := start(t, embed.Config{DataDir: dir})
			if err == nil {
				testaid.Must(t, s.Close())
				t.Fatalf("the server starts without %s", file)
			}
			refusal = err.Error()
			contains(t, refusal, "put the file back")
		}
		succeeds(t, advised(t, refusal)...)
		serves(t, dir, kept, true)
	}
}

// TestDatabaseAlone: no command takes a copy of a running server's database file for complete, even if it looks empty.
func TestDatabaseAlone(t *testing.T) {
	running, dir := t.TempDir(), t.TempDir()
	log := openLog(t, running)
	testaid.Must(t, log.SetClusterID(t.Context(), clusterID))
	testaid.Must(t, log.Append(t.Context(), batch(1)))
	write(t, dir, db, read(t, clone(t, running), db))
	testaid.Must(t, log.Close())

	contains(t, fails(t, "import", "--from", filepath.Join(dir, db), "--to", t.TempDir()), "keelson repair")
	contains(t, fails(t, "check", "--data-dir", dir), "keelson repair")
	backup := embed.BackupConfig{Schedule: "@daily", Dir: t.TempDir(), RestoreIfEmpty: true}
	_, _, err := start(t, embed.Config{DataDir: dir, Backup: backup})
	if err == nil {
		t.Fatal("the server starts")
	}
	contains(t, succeeds(t, advised(t, err.Error())...), "new revision: 1000000001,")
	serves(t, dir, 0, true)
}
