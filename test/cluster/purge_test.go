package cluster

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// leak has the past values of /secret. They are random, so compression leaves them recognizable.
type leak struct {
	values    [][]byte
	revisions []int64
	other     int64 // when /other was "kept"
}

// writeLeak leaves one value in a pack, one in a plain segment, and one in the log.
func writeLeak(t *testing.T, c *clientv3.Client) *leak {
	t.Helper()
	l := new(leak)
	l.other = putValue(t, c, "/other", "kept")
	for i, size := range []int{24 << 10, 8 << 10, 8 << 10} {
		value := make([]byte, size)
		_, _ = rand.Read(value) // never fails
		l.values = append(l.values, value[size/2:][:16])
		l.revisions = append(l.revisions, putValue(t, c, "/secret", string(value)))
		_, err := c.Compact(t.Context(), putValue(t, c, "/other", fmt.Sprint(i)), clientv3.WithCompactPhysical())
		testaid.Must(t, err)
	}
	putValue(t, c, "/secret", "rotated")
	return l
}

func putValue(t *testing.T, c *clientv3.Client, key, value string) (revision int64) {
	t.Helper()
	faults.Retry(t, "a put", func(ctx context.Context) error {
		resp, err := c.Put(ctx, key, value)
		if err == nil {
			revision = resp.Header.Revision
		}
		return err
	})
	return revision
}

// files lists the files below dir that have a value.
func (l *leak) files(t *testing.T, dir string) (names string) {
	t.Helper()
	testaid.Must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		var content []byte
		if err == nil && e.Type().IsRegular() {
			content, err = os.ReadFile(path)
		}
		for _, value := range l.values {
			if bytes.Contains(content, value) {
				names += path + "\n"
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}))
	return names
}

// gone checks the files and the answers of a server.
func (l *leak) gone(t *testing.T, s *harness.Server) {
	t.Helper()
	if found := l.files(t, s.Dir); found != "" {
		t.Errorf("purged values remain in:\n%s", found)
	}
	for _, revision := range l.revisions {
		says(t, 1, fmt.Sprintf("get /secret --revision=%d --from=%s", revision, s.Endpoint), "/secret is left out")
	}
	says(t, 0, fmt.Sprintf("get /other --revision=%d --from=%s", l.other, s.Endpoint), "kept")
	says(t, 0, "get /secret --from="+s.Endpoint, "rotated")
}

// says runs the checkout's command, and checks its exit code and output.
func says(t *testing.T, code int, line string, texts ...string) {
	t.Helper()
	cmd := exec.Command(harness.KeelsonBinary(t), strings.Fields(line)...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !testaid.Shows(t, string(out), texts...) {
		t.Errorf("keelson %s: %v, want exit code %d and %q:\n%.2000q", line, err, code, texts, out)
	}
}

// TestPurgeBesideRelease purges what the previous release has stored. Afterwards neither version serves the values.
func TestPurgeBesideRelease(t *testing.T) {
	t.Parallel()
	for name, operator := range map[string]string{"SQLite": "~operator", "PostgreSQL": "VACUUM FULL", "MariaDB": "ALGORITHM=COPY"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			released, url := harness.PreviousBinary(t), datastores[name](t)
			old := harness.StartProgram(t, harness.Keelson, released, "--name=old", "--datastore", url, "--history-retention=1h")
			l := writeLeak(t, faults.NewClient(t, old.Endpoint))
			s := old
			if name == "SQLite" {
				s.Program = harness.KeelsonBinary(t)
				s.Restart()
				if found := l.files(t, s.Dir); !testaid.Shows(t, found, "history/pack-", "history/0", "keelson.db") {
					t.Fatalf("before the purge, the values are only in:\n%s", found)
				}
			} else {
				s = harness.StartProgram(t, harness.Keelson, harness.KeelsonBinary(t), "--datastore", url, "--history-retention=1h")
			}
			says(t, 0, "purge /secret --yes --from="+s.Endpoint, "3 past versions", operator, "Purged.")
			l.gone(t, s)
			if s == old {
				s.Program = released
				s.Restart()
			}
			l.gone(t, old)
		})
	}
}

// TestPurgeInCluster has a leader of the previous release, and a node that is down.
func TestPurgeInCluster(t *testing.T) {
	t.Parallel()
	const history = "KEELSON_HISTORY_RETENTION=1h"
	released, current := wrap(t, history, harness.PreviousBinary(t)), wrap(t, history, harness.KeelsonBinary(t))
	c := startClusterOf(t, 3, func(int) string { return released })
	old := c.leader()
	up, down := c.others(old)[0], c.others(old)[1]
	up.Program, down.Program = current, current
	up.Restart()
	l := writeLeak(t, down.client)
	down.Kill()
	if found := l.files(t, down.Dir); !testaid.Shows(t, found, "history/", "raft/wal/") {
		t.Fatalf("before the purge, the values are only in:\n%s", found)
	}
	c.serve("the kill", old, up)
	says(t, 1, "purge /secret --yes --from="+up.Endpoint, down.name+" is not serving", "the purge is incomplete")
	l.gone(t, up.Server)

	down.Restart()
	c.serve("the return", c.nodes...)
	old.Program = current
	old.Restart()
	harness.Eventually(t, "status finds no purged values", func() bool {
		out, err := exec.Command(harness.KeelsonBinary(t), "status", "--endpoints="+up.Endpoint).Output()
		return err == nil && !bytes.Contains(out, []byte("purged values"))
	})
	for _, x := range c.nodes {
		l.gone(t, x.Server)
	}
}

// TestPurgeUnderLoad: nodes replace their Raft logs while they take writes, and start from them after a kill.
func TestPurgeUnderLoad(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	acknowledged := make(chan []string, 1)
	go func() {
		var keys []string
		for i := 0; i < 20_000 && ctx.Err() == nil; i++ {
			key := fmt.Sprint("/load/", i)
			if _, err := c.nodes[i%3].client.Put(ctx, key, ""); err == nil {
				keys = append(keys, key)
			}
		}
		acknowledged <- keys
	}()
	for _, x := range c.nodes {
		putValue(t, x.client, "/secret", x.name)
		says(t, 0, "purge /secret --yes --from="+x.Endpoint, "Purged")
		x.Restart()
		c.serve("the restart of "+x.name, c.nodes...)
	}
	stop()
	keys := <-acknowledged
	for _, x := range c.nodes {
		got, err := faults.Get(t, x.client, "/load/", clientv3.WithPrefix())
		testaid.Must(t, err)
		has := make(map[string]bool)
		for _, kv := range got.Kvs {
			has[string(kv.Key)] = true
		}
		for _, key := range keys {
			if !has[key] {
				t.Fatalf("%s has lost %s", x.name, key)
			}
		}
	}
}
