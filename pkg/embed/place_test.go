package embed

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestAnyDirectoryName: a data directory may have any name, the default socket is
// in it, and clients reach that by the endpoint as it is told.
func TestAnyDirectoryName(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	if err := os.Symlink(t.TempDir(), filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"feature%2Ffoo", "c#1", "what?", "a b", `"it's"`, "größe", "new\nline", "a,b", "[x*", `back\slash`, "mode=ro&x", "link/", "\xff"} {
		data := filepath.Join(dir, name)
		s, err := Config{DataDir: data}.resolve()
		if err != nil {
			t.Errorf("%q: %v", name, err)
			continue
		}
		if want := filepath.Join(data, DefaultSocketName); s.client[0].Address != want || s.place.Directory() != filepath.Clean(data) {
			t.Errorf("%q: the socket is %q and the data in %q", name, s.client[0].Address, s.place)
		}
		for _, cluster := range []string{"", "n=unix://" + dir + "/p"} {
			server, _ := start(t, Config{Name: "n", DataDir: data, ListenClientURLs: s.ListenClientURLs[:1], Cluster: ClusterConfig{InitialCluster: cluster}})
			if _, err := clientOf(t, server).Put(testaid.Context(t), "k", "v"); err != nil {
				t.Errorf("%q, cluster %q: %v", name, cluster, err)
			}
			if strings.ContainsAny(server.Endpoint(), " ,?#&;*'\"\\\n") {
				t.Errorf("the endpoint %q is several words in a command line", server.Endpoint())
			}
			if err := server.Close(); err != nil {
				t.Errorf("%q, cluster %q: %v", name, cluster, err)
			}
		}
	}
}

// TestLongDirectoryName: a directory whose path is too long for a socket needs another address.
func TestLongDirectoryName(t *testing.T) {
	t.Parallel()
	cfg := Config{DataDir: filepath.Join(testaid.ShortDir(t), strings.Repeat("x", 200))}
	if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), "--listen-client-urls") {
		t.Fatalf("without an address: %v", err)
	}
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	server, _ := start(t, cfg)
	if _, err := clientOf(t, server).Put(testaid.Context(t), "k", "v"); err != nil {
		t.Error(err)
	}
}

// TestForeignData: a directory with the data of another program is refused with the
// command that takes it over.
func TestForeignData(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ file, content, from string }{
		{"member/wal/0.wal", "", "."},
		{"member/snap/db", "", "."},
		{"server/db/etcd/member/snap/db", "", "server/db/etcd"},
		{"state.db", "SQLite format 3\x00 CREATE TABLE kine (id)", "state.db"},
		{"server/db/state.db", "SQLite format 3\x00 CREATE TABLE kine (id)", "server/db/state.db"},
		{"state.db", "SQLite format 3\x00 CREATE TABLE other (id)", ""},
		{"other/member/wal/0.wal", "", ""},
	} {
		dir := filepath.Join(t.TempDir(), "it's")
		path := filepath.Join(dir, tt.file)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(tt.content), 0o600)); err != nil {
			t.Fatal(err)
		}
		err := Config{DataDir: dir}.Validate()
		if tt.from == "" {
			if err != nil {
				t.Errorf("%s: %v", tt.file, err)
			}
			continue
		}
		want := fmt.Sprintf("keelson import --from=%s --to=%s;", shellquote.Word(filepath.Join(dir, tt.from)), shellquote.Word(dir+"-keelson"))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want it to say %s", tt.file, err, want)
		}
		elsewhere := Config{DataDir: dir, Datastore: "postgres://u@h/d"}
		if err := elsewhere.Validate(); (err == nil) != (tt.from != ".") {
			t.Errorf("%s, with the data in PostgreSQL: %v", tt.file, err)
		}
		if err := os.WriteFile(filepath.Join(dir, layout.Database), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := (Config{DataDir: dir}).Validate(); err != nil {
			t.Errorf("%s beside keelson's data: %v", tt.file, err)
		}
	}
}

// TestFileAsDirectory: a file is refused, whichever flag names it.
func TestFileAsDirectory(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a b")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []Config{{DataDir: file}, {Datastore: "sqlite://" + strings.ReplaceAll(file, " ", "%20")}} {
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), file+" is a file: name the directory") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// TestNewDataIsSaid until something was written.
func TestNewDataIsSaid(t *testing.T) {
	t.Parallel()
	for _, peer := range []string{"", "n=unix://%s/p"} {
		dir, cluster := testaid.ShortDir(t), ""
		if peer != "" {
			cluster = fmt.Sprintf(peer, dir)
		}
		for i, want := range []int{1, 0} {
			s, hook := start(t, Config{Name: "n", DataDir: dir, Cluster: ClusterConfig{InitialCluster: cluster}})
			if _, err := clientOf(t, s).Put(testaid.Context(t), "k", "v"); err != nil {
				t.Fatal(err)
			}
			said := 0
			for _, e := range hook.AllEntries() {
				if strings.HasPrefix(e.Message, "new, empty data") && e.Data["data-dir"] == dir {
					said++
				}
			}
			if said != want {
				t.Errorf("cluster %q, start %d: it is said %d times", cluster, i+1, said)
			}
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestBesideEtcdsData: a server that is told no directory does not begin with no data where
// an etcd that was told as little has its own.
func TestBesideEtcdsData(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.MkdirAll("n.etcd/member/wal", 0o700); err != nil {
		t.Fatal(err)
	}
	if err := (Config{Name: "n"}).Validate(); err == nil || !strings.Contains(err.Error(), "keelson import --from=n.etcd --to=") {
		t.Errorf("it would begin with no data: %v", err)
	}
	for _, cfg := range []Config{{Name: "m"}, {Name: "n", DataDir: "n.keelson"}} {
		if err := cfg.Validate(); err != nil {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
	if err := errors.Join(os.Mkdir("n.keelson", 0o700), os.WriteFile(filepath.Join("n.keelson", layout.Database), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := (Config{Name: "n"}).Validate(); err != nil {
		t.Errorf("once there is data: %v", err)
	}
}
