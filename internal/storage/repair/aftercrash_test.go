package repair_test

import (
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
	"github.com/keelson-io/keelson/internal/testaid"
)

// query reads the database as another SQLite program would. In mode ro that rebuilds the -shm
// file. In mode rw it also copies the valid frames to the database, and removes the WAL.
func query(t *testing.T, dir, mode string) {
	t.Helper()
	conn, err := sql.Open("sqlite", "file:"+filepath.Join(dir, db)+"?mode="+mode)
	testaid.Must(t, err)
	testaid.Must(t, errors.Join(conn.QueryRowContext(t.Context(), "SELECT count(*) FROM log").Scan(new(int)), conn.Close()))
}

// TestQueryAfterCrash: a query neither hides the loss of a write, nor looks like one.
func TestQueryAfterCrash(t *testing.T) {
	for name, c := range map[string]struct {
		damage func(t *testing.T, dir string)
		kept   int64
	}{
		"intact":  {func(*testing.T, string) {}, 8},
		"damaged": {func(t *testing.T, dir string) { flip(t, dir, wal, mark(8), 100, garbage...) }, 7},
		"truncated": {func(t *testing.T, dir string) {
			testaid.Must(t, os.Truncate(filepath.Join(dir, wal), int64(len(read(t, dir, wal))-sqlitefile.FrameSize)))
		}, 7},
		"emptied": {func(t *testing.T, dir string) { write(t, dir, wal, nil) }, 4},
		"missing": {func(t *testing.T, dir string) { testaid.Must(t, os.Remove(filepath.Join(dir, wal))) }, 4},
	} {
		for _, mode := range []string{"ro", "rw"} {
			t.Run(name+" "+mode, func(t *testing.T) {
				dir := killed(t, 8)
				c.damage(t, dir)
				query(t, dir, mode)
				if c.kept < 8 {
					fails(t, "check", "--data-dir="+dir)
					fails(t, "import", "--from", dir, "--to", t.TempDir())
					refusal(t, dir) // a supervisor tries again
					succeeds(t, advised(t, refusal(t, dir))...)
				}
				serves(t, dir, c.kept, c.kept < 8)
			})
		}
	}
}

// TestRestoreAfterKilledRepair: the repair's copies go with the data that a restore replaces.
func TestRestoreAfterKilledRepair(t *testing.T) {
	dir, backup := stopped(t), filepath.Join(t.TempDir(), "backup.db")
	succeeds(t, "snapshot", "save", backup, "--data-dir="+dir)
	work := filepath.Join(dir, layout.Repair)
	testaid.Must(t, os.Mkdir(work, 0o700))
	write(t, work, db, read(t, dir, db))
	succeeds(t, "snapshot", "restore", backup, "--data-dir="+dir, "--force")
	if _, err := os.Stat(work); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%s remains: %v", work, err)
	}
}
