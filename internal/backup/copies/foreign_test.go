package copies

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/testaid"
)

func TestCommonStart(t *testing.T) {
	for r, want := range map[pack.Range]string{
		{From: "/a/b", End: "/a/b\x00"}: "/a/b",
		{From: "/a/", End: "/a0"}:       "/a/",
		{From: "/a/b", End: "/a/f"}:     "/a/",
		{From: "/a"}:                    "",
	} {
		if got := commonStart(r); got != want {
			t.Errorf("%q: %q, want %q", r, got, want)
		}
	}
}

func TestMigratedData(t *testing.T) {
	root, purges := t.TempDir(), purge.List{{Ranges: pack.Ranges{{From: "/secret", End: "/secret\x00"}}}}
	write := func(path, text string) {
		testaid.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testaid.Must(t, os.WriteFile(path, []byte(text), 0o600))
	}
	names := func(want ...string) {
		t.Helper()
		left := make(Left)
		left.AddMigrated(t.Context(), root, purges)
		if len(left) != len(want) || len(want) > 0 && left[want[0]].Reason == "" {
			t.Errorf("got %v, want %q", left, want)
		}
	}
	names()
	old := root + "/db/state.db"
	write(root+migrationJournal, fmt.Sprintf(`{"Old":%q}`, old))
	write(old+".before-keelson", "/other")
	write(old+"-wal.before-keelson", strings.Repeat(" ", searchChunk-3)+"/secret")
	names(old + "-wal.before-keelson")
	write(root+migrationJournal, "unreadable")
	names(root + migrationJournal)
}
