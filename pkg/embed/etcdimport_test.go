package embed

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
	"github.com/keelson-io/keelson/internal/storage/etcddir"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
)

// etcdsData makes the database of an etcd in dir, where k is value.
func etcdsData(t *testing.T, dir, value string) {
	t.Helper()
	s, _ := start(t, Config{DataDir: filepath.Join(testaid.ShortDir(t), "d")})
	client := clientOf(t, s)
	if _, err := client.Put(testaid.Context(t), "k", value); err != nil {
		t.Fatal(err)
	}
	stream, err := client.Snapshot(testaid.Context(t))
	if err != nil {
		t.Fatal(err)
	}
	data, err := io.ReadAll(stream)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, etcddir.Database)
	if err := errors.Join(os.RemoveAll(filepath.Join(dir, "member")), os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, data, 0o600), s.Close()); err != nil {
		t.Fatal(err)
	}
}

// served starts a server, writes value unless that is empty, and returns what k was.
func served(t *testing.T, cfg Config, value string) string {
	t.Helper()
	logger, _ := test.NewNullLogger()
	cfg.Logger = logrus.NewEntry(logger)
	s, err := Start(t.Context(), cfg)
	if err != nil {
		return err.Error()
	}
	defer func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}()
	client := clientOf(t, s)
	got, err := client.Get(testaid.Context(t), "k")
	if err == nil && value != "" {
		_, err = client.Put(testaid.Context(t), "k", value)
	}
	if err != nil || len(got.Kvs) == 0 {
		t.Fatalf("%v, %v", got, err)
	}
	return string(got.Kvs[0].Value)
}

// TestImportEtcd: the data of an etcd is taken over once, whole, whatever ends the server
// meanwhile, and never takes the place of newer data.
func TestImportEtcd(t *testing.T) {
	t.Parallel()
	for name, peers := range map[string][]string{"alone": nil, "node": {"p"}} {
		dir := testaid.ShortDir(t)
		data := filepath.Join(dir, "data")
		keep := Config{Name: "n", DataDir: data, ListenClientURLs: []string{"unix://" + dir + "/k.sock"}}
		for _, p := range peers {
			keep.Cluster.InitialCluster = "n=unix://" + dir + "/" + p
		}
		take := keep
		take.ImportEtcd = true
		expect := func(what string, cfg Config, write, want string) {
			t.Helper()
			if got := served(t, cfg, write); !strings.Contains(got, want) {
				t.Errorf("%s, %s: %q, want %q", name, what, got, want)
			}
		}
		touch := func() {
			t.Helper()
			if err := os.WriteFile(filepath.Join(data, layout.EtcdImport), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}

		etcdsData(t, data, "1")
		expect("not told to", keep, "", "keelson import --from=")
		expect("told to", take, "2", "1")
		if _, err := os.Stat(filepath.Join(data, "member.before-keelson", "snap", "db")); err != nil {
			t.Errorf("%s: etcd's files are not kept: %v", name, err)
		}
		expect("told to again", take, "", "2")

		etcdsData(t, data, "3") // as somebody restores a backup with etcd's tools
		expect("two kinds of data", take, "", "move that away")
		for _, old := range []string{layout.Database, layout.Database + "-wal", "raft"} {
			if err := os.RemoveAll(filepath.Join(data, old)); err != nil {
				t.Fatal(err)
			}
		}
		expect("restored", take, "", "3")

		etcdsData(t, data, "4")
		touch()
		expect("killed, and not told to go on", keep, "", "--import-etcd again")
		expect("killed", take, "5", "4")
		touch()
		expect("killed at the end", take, "", "5")
		expect("afterwards", keep, "", "5")
	}
}

// TestImportOneOfSeveral: the data of one of three etcds is left alone where keelson would
// serve it beside the other two.
func TestImportOneOfSeveral(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	data := filepath.Join(dir, "data")
	etcdsData(t, data, "1")
	file := filepath.Join(data, etcddir.Database)
	src, err := etcdfile.Open(t.Context(), file, etcdfile.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	sink, err := etcdfile.Create(file+".of-three", etcdfile.Options{Members: []etcdfile.Member{{ID: 1}, {ID: 2}, {ID: 3}}})
	if err != nil {
		t.Fatal(err)
	}
	_, err = snapshot.Copy(t.Context(), sink, src, nil)
	if err := errors.Join(err, src.Close(), os.Rename(file+".of-three", file)); err != nil {
		t.Fatal(err)
	}
	cfg := Config{Name: "n", DataDir: data, ListenClientURLs: []string{"unix://" + dir + "/k.sock"}, ImportEtcd: true}
	for _, cfg.Cluster.InitialCluster = range []string{"", "n=unix://" + dir + "/p"} {
		if got := served(t, cfg, ""); !strings.Contains(got, "one of 3 members") {
			t.Errorf("--initial-cluster=%s: %q", cfg.Cluster.InitialCluster, got)
		}
	}
	if !etcddir.Is(data) {
		t.Error("etcd's data is not where it was")
	}
}

// TestImportEtcdWithWALDir: an etcd that had its log in --wal-dir is taken over only if its
// database has what that log has.
func TestImportEtcdWithWALDir(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	cfg := Config{Name: "n", DataDir: filepath.Join(dir, "data"), ListenClientURLs: []string{"unix://" + dir + "/k.sock"}, ImportEtcd: true}
	cfg.Cluster.ListenPeerURLs, cfg.Cluster.WALDir = []string{"unix://" + dir + "/p"}, filepath.Join(dir, "log")
	etcdsData(t, cfg.DataDir, "etcd's")
	file := filepath.Join(cfg.Cluster.WALDir, "0000000000000000-0000000000000000.wal")
	if err := errors.Join(os.Mkdir(cfg.Cluster.WALDir, 0o700), os.WriteFile(file, []byte("damaged"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if got := served(t, cfg, ""); !strings.Contains(got, "write-ahead log "+cfg.Cluster.WALDir+" cannot be read") {
		t.Errorf("with a log that nobody can read: %s", got)
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if got := served(t, cfg, ""); got != "etcd's" {
			t.Errorf("after that: %s", got)
		}
	}
}
