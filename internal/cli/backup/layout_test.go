package backup_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

const planted = "planted"

// plantedFile returns a file that is the entry, or lies in it.
func plantedFile(e layout.Entry) string {
	name := strings.NewReplacer(".new-*", ".new-journal", "[0-9]", "1", "*", "1").Replace(e.Name)
	directories := []string{layout.History, layout.Raft, layout.NewRaft, layout.Snapshots, layout.Raft + "/" + layout.WAL}
	if slices.Contains(directories, name) {
		return filepath.Join(name, planted+".wal")
	}
	return name
}

func isPlanted(path string) bool {
	text, _ := os.ReadFile(path) // a missing file is not
	return string(text) == planted
}

// TestFatesInLayout runs each command on a directory that has every entry of layout.Table, except the one that they refuse.
func TestFatesInLayout(t *testing.T) {
	t.Parallel()
	data, _ := clitest.NewData(t)
	file := filepath.Join(t.TempDir(), "saved.db")
	clitest.MustRun(t, "snapshot", "save", file, "--data-dir="+data)
	entries := slices.DeleteFunc(slices.Clone(layout.Table), func(e layout.Entry) bool { return e.Name == layout.EtcdImport })
	const member = " --name=a --initial-cluster=a=unix://DIR/a,b=unix://DIR/b"
	for name, c := range map[string]struct {
		command string
		fate    func(layout.Entry) layout.Fate
	}{
		"restore":        {"restore " + file, func(e layout.Entry) layout.Fate { return e.Restore }},
		"restore a node": {"restore " + file + member, func(e layout.Entry) layout.Fate { return e.Restore }},
		"reset":          {"reset", func(e layout.Entry) layout.Fate { return e.Reset }},
		"rejoin":         {"restore --rejoin --join=unix://DIR/b", func(e layout.Entry) layout.Fate { return e.Rejoin }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := testaid.ShortDir(t)
			for _, e := range entries {
				path := filepath.Join(dir, plantedFile(e))
				testaid.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
				testaid.Must(t, os.WriteFile(path, []byte(planted), 0o600))
			}
			shows(t, clitest.ExitOK, strings.ReplaceAll(c.command+" --yes --data-dir=DIR", "DIR", dir))
			for _, e := range entries {
				path := filepath.Join(dir, plantedFile(e))
				if !hasMet(path, c.fate(e)) {
					t.Errorf("%s has not met the fate %d", e.Name, c.fate(e))
				}
				if copied := !layout.Lacks(filepath.Join(dir, layout.BeforeRestore+"0"), plantedFile(e)); layout.Copying(copied) != e.Copy {
					t.Errorf("%s is in the safety copy: %t", e.Name, copied)
				}
			}
			knowsAll(t, dir)
		})
	}
}

func hasMet(path string, fate layout.Fate) bool {
	switch fate {
	case layout.Keep:
		return isPlanted(path)
	case layout.Replace:
		return !isPlanted(path)
	case layout.Remove:
		return layout.Lacks(filepath.Split(path))
	}
	return fate == layout.Update // which allows anything
}

func knowsAll(t *testing.T, dir string) {
	t.Helper()
	if unknown, err := layout.Unknown(dir); len(unknown) > 0 || err != nil {
		t.Errorf("layout.Table lacks %q (%v)", unknown, err)
	}
}

// TestUnreadableInLayout starts a node with one unreadable entry. A link to itself is unreadable even for root.
func TestUnreadableInLayout(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, e := range layout.Table {
		if e.Unreadable == layout.NotRead || e.Name == layout.Inherited { // only a configuration file leads to that one
			continue
		}
		t.Run(e.Name, func(t *testing.T) {
			t.Parallel()
			cfg := embed.Config{DataDir: testaid.ShortDir(t)}
			cfg.Cluster.ListenPeerURLs = []string{"unix://" + testaid.ShortDir(t) + "/peer"}
			if filepath.Base(e.Name) == layout.Pairing {
				cfg.Cluster.WALDir = testaid.ShortDir(t)
			}
			s := mustServe(t, cfg)
			s.Set("/k", "v")
			knowsAll(t, cfg.DataDir)
			s.Stop()

			names, err := fs.Glob(os.DirFS(cfg.DataDir), e.Name)
			testaid.Must(t, err)
			if len(names) == 0 {
				names = []string{strings.ReplaceAll(e.Name, "*", "1")}
			}
			for _, name := range names {
				path := filepath.Join(cfg.DataDir, name)
				testaid.Must(t, os.RemoveAll(path))
				testaid.Must(t, os.Symlink(path, path))
			}
			if _, err := serveDir(t, cfg); (err != nil) != (e.Unreadable == layout.Refused) {
				t.Errorf("the table says %d, but the start returns: %v", e.Unreadable, err)
			}
		})
	}
}
