package registry

import (
	"go/build"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestPlace: what people write for --datastore leads to one place, or to a message that
// says what to write and shows no password.
func TestPlace(t *testing.T) {
	dir := t.TempDir()
	for text, want := range map[string]string{
		"sqlite":                     dir,
		"sqlite://":                  dir,
		"sqlite://" + dir + "/a%3Fb": filepath.Join(dir, "a?b"),
		"memory":                     "memory",
		"postgres://u:secret@h/d":    "postgres://u@h/d",
		"POSTGRES://h/d":             "POSTGRES://h/d",
		"mysql://u:secret@h/d":       "mysql://u@h:3306/d",
		"MariaDB://u@h:1,[::1]/":     "mysql://u@h:1,[::1]:3306/keelson",
		"mysql://u:s/secret@tcp(h)/": "mysql://u@h:3306/keelson",
		"mysql://u:s/secret@h/d":     "write / as %2F",
		"postgres":                   "write postgres://user@host/database",
		"sqlite:///x?mode=ro":        "write sqlite:///directory",
		"memory://x":                 "write memory and nothing more",
		"mongo://u:secret@h":         `there is no driver "mongo": use sqlite, sqlite:///directory, postgres://user@host/database, mysql://user@host/database or memory`,
		"u:secret@h":                 "write sqlite, ",
		"":                           "write sqlite, ",
		"postgres:u:secret@h/d":      "write sqlite, ",
		"mongo://u:secret%zz@h":      "--datastore is not a URL",
	} {
		var got string
		if p, err := Place(text, dir); err != nil {
			got = err.Error()
			if !strings.Contains(got, want) {
				t.Errorf("%q: %v, want %q", text, err, want)
			}
		} else if got = p.String(); got != want {
			t.Errorf("%q is %q, want %q", text, got, want)
		}
		if strings.Contains(got, "secret") {
			t.Errorf("%q: the password is in %q", text, got)
		}
	}
}

// TestPlaceNamesOneFlag: an error about a directory begins with the flag that names it.
func TestPlaceNamesOneFlag(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "state.db"), []byte("CREATE TABLE kine (id)"), 0o600); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		"sqlite":                  "--data-dir: " + dir + " belongs to kine",
		"sqlite://" + dir:         "--datastore: " + dir + " belongs to kine",
		"sqlite://" + dir + "?a=": "--datastore: write sqlite:///directory",
	} {
		if _, err := Place(text, dir); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// TestNobodyElseNamesThem: the server and the commands reach datastores only through this
// package. A new datastore therefore needs only its package and its line here.
func TestNobodyElseNamesThem(t *testing.T) {
	const module = "github.com/keelson-io/keelson/"
	for _, user := range []string{
		"pkg/embed", "pkg/server", "internal/config", "internal/store", "internal/storage/check", "internal/backup/scheduled",
		"internal/snapshot", "internal/snapshot/datalog", "internal/cli", "internal/cli/root", "internal/cli/inspect",
		"internal/cli/modify", "internal/cli/serve", "internal/cli/transfer", "internal/cli/backup", "internal/cli/copying",
	} {
		p, err := build.ImportDir(filepath.Join("../../..", user), 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range p.Imports {
			name := strings.TrimPrefix(path, module)
			isDatastore := strings.HasPrefix(name, "pkg/drivers/") || slices.Contains([]string{"internal/storage/datadir", "pkg/raftlog"}, name)
			isNode := name == "internal/cluster" && user != "pkg/embed" // a server does more as a node
			if isDatastore || isNode {
				t.Errorf("%s imports %s", user, name)
			}
		}
	}
}
