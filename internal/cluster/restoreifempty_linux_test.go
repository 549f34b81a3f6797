package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/embedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

func TestRestoreIfEmptyWithInitialCluster(t *testing.T) {
	t.Parallel()
	cfg := embedtest.Config(testaid.ShortDir(t), 0, 0, 1, 2)
	cfg.Backup = embed.BackupConfig{Schedule: "@daily", Dir: t.TempDir(), RestoreIfEmpty: true, RestoreOrigin: "any"}
	testaid.Must(t, os.WriteFile(cfg.Backup.Dir+"/keelson-0123456789abcdef-2-20260101T000000Z.db", nil, 0o600))
	s, err := embed.Start(t.Context(), cfg)
	if err == nil {
		err = s.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "replace --initial-cluster with --join") {
		t.Error(err)
	}
}

// TestDamagedSnapshotDoesNotRank: each node has its own directory, and the one with the newest name is useless.
func TestDamagedSnapshotDoesNotRank(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	location, all := t.TempDir(), newMachines(t, 3)
	for _, m := range all {
		m.cfg.Backup = embed.BackupConfig{Schedule: "@every 1s", Dir: location, RestoreIfEmpty: true}
		m.cfg.Cluster.ClusterSize = len(all)
		m.join(all...).start()
	}
	all[0].serves().put("k")
	oneCluster("k", all...)
	var saved []string
	testaid.Eventually(t, "a snapshot has the key", func() bool {
		saved, _ = filepath.Glob(location + "/keelson-*-[2-9]-*.db")
		return len(saved) > 0
	})
	for _, m := range all {
		m.wipe()
	}
	for _, m := range all {
		m.cfg.Backup.Dir = t.TempDir()
	}
	testaid.Must(t, os.CopyFS(all[1].cfg.Backup.Dir, os.DirFS(location)))
	name, _ := inventory.ParseFile(saved[0])
	name.Revision, name.Time = 99, name.Time.Add(time.Hour)
	testaid.Must(t, os.WriteFile(filepath.Join(all[0].cfg.Backup.Dir, name.String()), nil, 0o600))
	for _, m := range all {
		m.start()
	}
	oneCluster("k", all...)
}
