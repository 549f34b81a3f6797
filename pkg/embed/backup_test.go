package embed

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus/hooks/test"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
)

// everySecond keeps two backups.
var everySecond = BackupConfig{Schedule: "@every 1s", Retention: "2"}

// backupsIn returns the backups in a directory, the oldest first, and what else
// is there.
func backupsIn(t *testing.T, dir string) (found, others []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), "keelson-") && strings.HasSuffix(e.Name(), ".db") {
			found = append(found, e.Name())
		} else {
			others = append(others, e.Name())
		}
	}
	slices.SortFunc(found, func(a, b string) int {
		return strings.Compare(a[strings.LastIndex(a, "-"):], b[strings.LastIndex(b, "-"):])
	})
	return found, others
}

// awaitLog waits until so many lines with the text are logged.
func awaitLog(t *testing.T, hook *test.Hook, text string, n int) {
	t.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if countLog(hook, text) >= n {
			return
		}
	}
	for _, e := range hook.AllEntries() {
		line, _ := e.String()
		t.Log(line)
	}
	t.Fatalf("%q is not logged %d times", text, n)
}

func countLog(hook *test.Hook, text string) (n int) {
	for _, e := range hook.AllEntries() {
		if line, err := e.String(); err == nil && strings.Contains(line, text) {
			n++
		}
	}
	return n
}

// putSome puts keys and returns the revision after that.
func putSome(t *testing.T, c *clientv3.Client, keys ...string) int64 {
	t.Helper()
	var revision int64
	for _, key := range keys {
		resp, err := c.Put(timeout(t), key, strings.Repeat(key, 100))
		if err != nil {
			t.Fatal(err)
		}
		revision = resp.Header.Revision
	}
	return revision
}

// TestBackupsOfCluster: the leader makes them, and the next one goes on.
func TestBackupsOfCluster(t *testing.T) {
	t.Parallel()
	dir, place := shortDir(t), t.TempDir()
	var nodes []clusterNode
	hooks := make(map[*Server]*test.Hook)
	for i := range 3 {
		cfg := nodeConfig(dir, i, ClusterStateNew, 0, 1, 2)
		cfg.Cluster.ElectionTimeout = stableElection
		cfg.Backup = everySecond
		cfg.Backup.Dir = place
		s, hook := start(t, cfg)
		nodes = append(nodes, clusterNode{s, clientOf(t, s)})
		hooks[s] = hook
	}
	leader, follower := leaderAmong(t, nodes)
	putSome(t, leader.client, "a")
	awaitLog(t, hooks[leader.Server], "backup done", 2)
	if countLog(hooks[follower.Server], "backup done") > 0 {
		t.Error("a follower makes backups")
	}
	if err := leader.Close(); err != nil {
		t.Error(err)
	}
	before, _ := backupsIn(t, place)
	testaid.Eventually(t, "another node continues the backups", func() bool {
		found, _ := backupsIn(t, place)
		return !slices.Contains(found, before[0]) && len(found) == 2
	})
}
