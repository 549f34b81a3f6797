package check_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/slowleader"
	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// nobody is the transport of a node without others.
type nobody struct{}

func (nobody) Send([]*raftpb.Message) {}

func makeNode(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	log, err := raftlog.Open(t.Context(), raftlog.Options{
		Dir: dir, Cluster: 7, ID: 1, Members: []clusterspec.Member{{ID: 1, PeerURLs: []string{"http://127.0.0.1:1"}}},
		Transport: nobody{}, HeartbeatInterval: 10 * time.Millisecond, ElectionTimeout: 100 * time.Millisecond, Logger: testaid.NoLog(),
	})
	if err != nil {
		t.Fatal(err)
	}
	history(t, log, 3, 200)
	return dir
}

func TestNode(t *testing.T) {
	clean := makeNode(t)
	wals, err := filepath.Glob(filepath.Join(clean, "raft", "wal", "*.wal"))
	if err != nil || len(wals) != 1 {
		t.Fatal(wals, err)
	}
	r := checkSQLite(t, clean)
	if !r.Clean() || len(r.Notes) != 1 || !strings.Contains(r.Notes[0], "node 1 of cluster 7, 1 members") {
		t.Errorf("%+v", r)
	}
	for name, tt := range map[string]struct {
		file   string
		damage func([]byte) []byte // nil removes the file
		want   string
	}{
		"WAL":     {"wal", func(b []byte) []byte { b[2120] ^= 1; return b }, ""},                       // a multiple of 8 is never padding
		"torn":    {"wal", func(b []byte) []byte { b[2000] ^= 1; return b }, "durable records follow"}, // the record has a sector of zeros
		"members": {"members-", func([]byte) []byte { return []byte("{") }, "members as of entry"},
		"none":    {"members-", nil, "members as of entry"},
		"node":    {"node.json", func(b []byte) []byte { return []byte(strings.Replace(string(b), "7", "8", 1)) }, "another node"},
		"nobody":  {"node.json", func([]byte) []byte { return []byte("{}") }, "the node's identity"},
		"no WAL":  {"wal", nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := os.CopyFS(dir, os.DirFS(clean)); err != nil {
				t.Fatal(err)
			}
			matches, err := filepath.Glob(filepath.Join(dir, "raft", tt.file+"*"))
			if tt.file == "wal" {
				matches, err = filepath.Glob(filepath.Join(dir, "raft", "wal", "*.wal"))
			}
			if err != nil || len(matches) != 1 {
				t.Fatal(matches, err)
			}
			data, err := os.ReadFile(matches[0])
			if err != nil {
				t.Fatal(err)
			}
			if err := os.Remove(matches[0]); err != nil {
				t.Fatal(err)
			}
			if tt.damage != nil {
				if err := os.WriteFile(matches[0], tt.damage(data), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			r := checkSQLite(t, dir)
			if !has(r, datadir.KindRaft) || !strings.Contains(r.Findings[0].Problem, tt.want) || !strings.Contains(r.Findings[0].Advice, "remove this node") {
				t.Errorf("%+v", r.Findings)
			}
		})
	}
}

func TestRetiredNode(t *testing.T) {
	dir := makeNode(t)
	if err := os.WriteFile(filepath.Join(dir, "raft", "retired"), []byte("entry 7 differs"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := checkSQLite(t, dir)
	if len(r.Findings) != 1 || !strings.Contains(r.Findings[0].Problem, "entry 7 differs") || !strings.HasPrefix(r.Findings[0].Advice, "keep this") {
		t.Errorf("%+v", r.Findings)
	}
}

// TestNodeBeforeItsOrigin: a node that has all of its log gets the origin when it runs.
func TestNodeBeforeItsOrigin(t *testing.T) {
	if in, err := raftlog.Inspect(makeNode(t)); err != nil || !in.HasOrigin {
		t.Errorf("%+v, %v", in, err)
	}
}

func (nobody) Probe(context.Context, slowleader.Probe) (*slowleader.Report, error) { return nil, nil }
