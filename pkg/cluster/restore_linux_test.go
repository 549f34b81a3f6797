package cluster_test

import (
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/cmd"
)

// TestRestoreOneNodeOfJoinedCluster follows the advice for a cluster without --initial-cluster:
// restore one node, and let the others join it with empty data directories.
func TestRestoreOneNodeOfJoinedCluster(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all, file := newMachines(t, 3), filepath.Join(t.TempDir(), "backup.db")
	keelson := func(args ...string) {
		c := cmd.New()
		c.SetArgs(args)
		testaid.Must(t, c.ExecuteContext(t.Context()))
	}
	all[0].startAlone().put("saved")
	keelson("snapshot", "save", "--endpoints="+all[0].cfg.ListenClientURLs[0], file)
	for _, m := range all {
		m.cfg.Cluster.ClusterSize = 3
		m.wipe().join(all...)
	}
	keelson("snapshot", "restore", file, "--data-dir="+all[2].cfg.DataDir, "--bump-revision=1000000000", "--mark-compacted")
	for _, m := range all {
		m.start()
	}
	oneCluster("saved", all...)
}
