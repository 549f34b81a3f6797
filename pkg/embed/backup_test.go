package embed

import (
	"slices"
	"testing"

	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
)

// everySecond keeps two backups.
var everySecond = BackupConfig{Schedule: "@every 1s", Retention: "2"}

// TestBackupsOfCluster: the leader makes them, and the next one goes on.
func TestBackupsOfCluster(t *testing.T) {
	t.Parallel()
	dir, place := testaid.ShortDir(t), t.TempDir()
	var nodes []clusterNode
	hooks := make(map[*Server]*test.Hook)
	for i := range 3 {
		cfg := Fixture.Config(dir, i, 0, 1, 2)
		cfg.Backup = everySecond
		cfg.Backup.Dir = place
		s, hook := start(t, cfg)
		nodes = append(nodes, clusterNode{s, clientOf(t, s)})
		hooks[s] = hook
	}
	leader, follower := leaderAmong(t, nodes)
	etcdtest.PutSome(t, leader.client, "a")
	testaid.AwaitLog(t, hooks[leader.Server], "backup done", 2)
	if testaid.CountLog(hooks[follower.Server], "backup done") > 0 {
		t.Error("a follower makes backups")
	}
	if err := leader.Close(); err != nil {
		t.Error(err)
	}
	before, _ := nodetest.BackupsIn(t, place)
	testaid.Eventually(t, "another node continues the backups", func() bool {
		found, _ := nodetest.BackupsIn(t, place)
		return !slices.Contains(found, before[0]) && len(found) == 2
	})
}
