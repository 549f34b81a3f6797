package sqlite

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
)

// openAndClose opens the log in dir, and calls use before it closes it.
func openAndClose(t *testing.T, dir string, use func(*Log)) error {
	t.Helper()
	l, err := Open(t.Context(), Options{Dir: dir, Logger: testaid.NoLog()})
	if err != nil {
		return err
	}
	if _, err = l.Load(t.Context(), func(*eventlog.Record) error { return nil }); err == nil && use != nil {
		use(l)
	}
	return errors.Join(err, l.Close())
}

func TestJournalWithoutDatabase(t *testing.T) {
	dir, lost := t.TempDir(), t.TempDir()
	var journal []byte
	var readErr error
	err := openAndClose(t, dir, func(l *Log) {
		journalPut(t, l, 1, false)
		journal, readErr = os.ReadFile(filepath.Join(dir, layout.Journal))
	})
	if err := errors.Join(err, readErr, os.WriteFile(filepath.Join(lost, layout.Journal), journal, 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := openAndClose(t, lost, nil); !errors.Is(err, eventlog.ErrCorrupt) {
		t.Errorf("Open: %v", err)
	}
	if kept, err := os.ReadFile(filepath.Join(lost, layout.Journal)); err != nil || !bytes.Equal(kept, journal) {
		t.Errorf("the journal was changed: %v", err)
	}
}

func TestLinkedDatabase(t *testing.T) {
	dir := t.TempDir()
	path, target := filepath.Join(dir, layout.Database), filepath.Join(t.TempDir(), layout.Database)
	if err := errors.Join(openAndClose(t, dir, nil), os.Rename(path, target), os.Symlink(target, path)); err != nil {
		t.Fatal(err)
	}
	if err := openAndClose(t, dir, nil); err == nil || !strings.Contains(err.Error(), "replace the link with the file") {
		t.Errorf("Open: %v", err)
	}
	if _, err := Inspect(dir); err == nil || !strings.HasSuffix(err.Error(), checkLink(path).Error()) {
		t.Fatalf("Inspect: %v", err)
	}
	if err := errors.Join(os.Rename(target, path), openAndClose(t, dir, nil)); err != nil {
		t.Error(err)
	}
}
