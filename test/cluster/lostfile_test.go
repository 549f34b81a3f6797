package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestLostFile: a server that has lost one file of its data directory either has every
// acknowledged write, or refuses to start. It then starts with the file put back, as it advises.
func TestLostFile(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	type loss struct {
		glob   string
		killed bool
	}
	common := []loss{{"keelson.db", false}, {"keelson.db*", false}, {"keelson.db", true}, {"keelson.db-wal", true}}
	ofSingle := slices.Concat(common, []loss{{"keelson.db-batches", true}, {"history", true}})
	ofNode := slices.Concat(common, []loss{{"raft", true}, {"raft", false}, {"history", true}, {"raft/incarnation-ID", true}})
	for kind, losses := range map[string][]loss{"single": ofSingle, "grown": ofNode, "one": ofNode, "three": ofNode} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			v := startVictim(t, kind)
			for _, l := range losses {
				if kind != "grown" { // its Raft log stays without writes
					v.put(t)
				}
				if l.glob == "keelson.db-batches" {
					harness.Eventually(t, "writes follow quickly enough for a journal", func() bool {
						v.put(t)
						v.put(t)
						info, err := os.Stat(filepath.Join(v.data, l.glob))
						return err == nil && info.Size() > 4096 // more than a receipt
					})
				}
				glob := strings.Replace(l.glob, "ID", fmt.Sprintf("%x", v.hasAll(t, "before "+l.glob)), 1)
				if l.killed {
					v.Kill()
				} else if err := v.Stop(); err != nil {
					t.Fatal(err)
				}
				v.startWithout(t, glob)
				v.hasAll(t, fmt.Sprintf("after %+v", l))
			}
		})
	}
}

// victim is a server that loses files.
type victim struct {
	*harness.Server
	data     string
	keys     int64
	revision int64 // of the newest write
}

// startVictim returns a server with keys and a retained history.
func startVictim(t *testing.T, kind string) *victim {
	dir := harness.TempDir(t)
	v := &victim{data: filepath.Join(dir, "data")}
	const history = "--history-retention=1h"
	single := []string{"--datastore", "sqlite", "--data-dir", v.data, history}
	node := append(slices.Clone(single), "--listen-peer-urls=unix://"+dir+"/peer", "--heartbeat-interval=20")
	switch kind {
	case "three":
		v.Server = harness.StartCluster(t, harness.Keelson, history)[0]
		v.data = filepath.Join(v.Dir, "data"+strings.TrimSuffix(strings.TrimPrefix(filepath.Base(v.Socket), "client"), ".sock"))
	case "one":
		v.Server = harness.StartServer(t, harness.Keelson, node...)
	default:
		v.Server = harness.StartServer(t, harness.Keelson, single...)
	}
	c := faults.NewClient(t, v.Endpoint)
	faults.Retry(t, "a compaction", func(ctx context.Context) error {
		if _, err := c.Put(ctx, "old", ""); err != nil {
			return err
		}
		put, err := c.Put(ctx, "old", "")
		if err == nil {
			_, err = c.Compact(ctx, put.Header.Revision, clientv3.WithCompactPhysical())
		}
		return err
	})
	v.put(t)
	if kind == "grown" {
		if err := v.Stop(); err != nil {
			t.Fatal(err)
		}
		v.Server = harness.StartServer(t, harness.Keelson, node...)
	}
	return v
}

func (v *victim) put(t *testing.T) {
	t.Helper()
	c := faults.NewClient(t, v.Endpoint)
	defer c.Close()
	v.keys++
	faults.Retry(t, "a write", func(ctx context.Context) error {
		put, err := c.Put(ctx, fmt.Sprint("k", v.keys), "")
		if err == nil {
			v.revision = put.Header.Revision
		}
		return err
	})
}

// hasAll checks the keys and the revision, and returns the member's ID.
func (v *victim) hasAll(t *testing.T, when string) uint64 {
	t.Helper()
	c := faults.NewClient(t, v.Endpoint)
	defer c.Close()
	var got *clientv3.GetResponse
	faults.Retry(t, "a read "+when, func(ctx context.Context) (err error) {
		got, err = c.Get(ctx, "k", clientv3.WithPrefix())
		return err
	})
	if got.Count != v.keys || got.Header.Revision < v.revision {
		t.Fatalf("%s: %d keys at revision %d, want %d at %d", when, got.Count, got.Header.Revision, v.keys, v.revision)
	}
	return got.Header.MemberId
}

var putBack = regexp.MustCompile(`put the (database|file|directory raft) back`)

// startWithout moves files away and starts the server. It puts them back if the server refuses.
func (v *victim) startWithout(t *testing.T, glob string) {
	t.Helper()
	aside := harness.TempDir(t)
	files, _ := filepath.Glob(filepath.Join(v.data, glob))
	if len(files) == 0 {
		t.Fatalf("there is no %s to lose", glob)
	}
	for _, file := range files {
		if err := os.Rename(file, filepath.Join(aside, filepath.Base(file))); err != nil {
			t.Fatal(err)
		}
	}
	logged := len(v.Log())
	err := v.TryRestart()
	t.Logf("without %s: starts: %t", glob, err == nil)
	if err == nil {
		return
	}
	if !putBack.Match(v.Log()[logged:]) {
		t.Fatalf("without %s the start fails without advice: %v", glob, err)
	}
	for _, file := range files {
		if _, err := os.Stat(file); err == nil {
			t.Fatalf("the refused start has created %s", file)
		}
		if err := os.Rename(filepath.Join(aside, filepath.Base(file)), file); err != nil {
			t.Fatal(err)
		}
	}
	v.Restart()
}
