package sqlite

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
)

// copyWithout copies the files of l as a kill would leave them. Another process reads them, or SQLite would lose its locks.
func copyWithout(t *testing.T, l *Log, suffixes ...string) string {
	t.Helper()
	dir := t.TempDir()
	succeeds(t, exec.CommandContext(t.Context(), "cp", "-a", filepath.Dir(l.path)+"/.", dir).Run())
	for _, suffix := range suffixes {
		succeeds(t, os.RemoveAll(filepath.Join(dir, layout.Database+suffix)))
	}
	return dir
}

// TestLostFiles: whatever files a running log loses, it opens with every write, or is refused at each attempt.
func TestLostFiles(t *testing.T) {
	t.Parallel()
	sidecars := []string{"-wal", "-shm", journalSuffix, spillSuffix}
	for name, write := range map[string]func(*testing.T, *Log){
		"one small write": func(t *testing.T, l *Log) { journalPut(t, l, 1, false) },
		"one large write": func(t *testing.T, l *Log) { appendPuts(t, l, 1, 100_000) },
		"lazy sync": func(t *testing.T, l *Log) {
			succeeds(t, l.BeginSpill(t.Context()))
			appendPuts(t, l, 1, 10)
		},
		"beside a long query": func(t *testing.T, l *Log) {
			shell, err := openMode("ro", l.path, "BEGIN", "SELECT count(*) FROM log")
			succeeds(t, err)
			appendPuts(t, l, 1, 10)
			succeeds(t, shell.close())
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := mustOpen(t, t.TempDir())
			write(t, l)
			for _, lost := range [][]string{nil, {"-shm"}, {"-wal"}, {"-wal", "-shm"}, {journalSuffix}, sidecars} {
				dir := copyWithout(t, l, append([]string{spillSuffix}, lost...)...)
				for range 2 {
					var head int64
					err := openAndClose(t, dir, func(l *Log) { head = l.head.position.Load() })
					mayRefuse := len(lost) > 0 && lost[0] != "-shm"
					if refused := errors.Is(err, eventlog.ErrCorrupt); refused && !mayRefuse || !refused && (err != nil || head == 0) {
						t.Errorf("without %q: position %d, %v", lost, head, err)
					}
				}
			}
			succeeds(t, l.Close())
		})
	}
}

// TestCopyOfStoppedLog: the file alone is complete before the first write, and after Close.
func TestCopyOfStoppedLog(t *testing.T) {
	t.Parallel()
	l := mustOpen(t, t.TempDir())
	succeeds(t, openAndClose(t, copyWithout(t, l, "-wal", "-shm", journalSuffix), nil))
	journalPut(t, l, 1, true)
	succeeds(t, l.Close())
	succeeds(t, openAndClose(t, copyWithout(t, l, "-wal", "-shm", journalSuffix), func(l *Log) {
		if got := l.head.position.Load(); got != 1 {
			t.Errorf("the copy is at position %d", got)
		}
	}))
}

// TestMarkOfNode: a node opens its database after a crash, but a single server only after a clean stop of the node.
func TestMarkOfNode(t *testing.T) {
	t.Parallel()
	asNode := func(dir string) *Log {
		l, err := Open(t.Context(), Options{Dir: dir, Synchronous: UnsafeLosesAcknowledgedWritesOnPowerCut, Logger: testaid.NoLog()})
		succeeds(t, err)
		return l
	}
	l := asNode(t.TempDir())
	defer l.Close()
	succeeds(t, l.MarkInUse(t.Context()))
	crashed := copyWithout(t, l, "-wal", "-shm")
	succeeds(t, asNode(crashed).Close()) // as a command that only reads it
	if err := openAndClose(t, crashed, nil); !errors.Is(err, eventlog.ErrCorrupt) {
		t.Errorf("a single server opens the database of a crashed node: %v", err)
	}
	node := asNode(crashed)
	succeeds(t, errors.Join(node.MarkComplete(t.Context()), node.Close(), openAndClose(t, crashed, nil)))
}

// TestCopyBesideLeftovers: the WAL of a killed server must not change a copy that is put in its place, even if it fits.
func TestCopyBesideLeftovers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	succeeds(t, openAndClose(t, dir, func(l *Log) { appendPuts(t, l, 1, 10) }))
	saved, err := os.ReadFile(filepath.Join(dir, layout.Database))
	succeeds(t, err)
	var killed string
	succeeds(t, openAndClose(t, dir, func(l *Log) {
		appendPuts(t, l, 1, 100_000)
		killed = copyWithout(t, l)
	}))
	path := filepath.Join(killed, layout.Database)
	succeeds(t, os.WriteFile(path, saved, 0o600))
	if err := openAndClose(t, killed, nil); !errors.Is(err, eventlog.ErrCorrupt) {
		t.Errorf("beside the leftovers: %v", err)
	}
	succeeds(t, remove(path+"-wal", path+"-shm", path+journalSuffix))
	succeeds(t, openAndClose(t, killed, func(l *Log) {
		if got := l.head.position.Load(); got != 1 {
			t.Errorf("the copy is at position %d", got)
		}
	}))
}
