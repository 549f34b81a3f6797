package cluster_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// Each node has its own directory, so only the node that restores the data has a record of where it comes from.
func TestEarlierSnapshotsExpireOnEveryNode(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := machinesWithSnapshots(t, 3)
	for _, m := range all {
		m.cfg.Backup.Retention, m.cfg.Cluster.ClusterSize = "2", len(all)
		m.join(all...).start()
	}
	all[0].serves().put("k")
	oneCluster("k", all...)
	snapshotsOf := func(m *machine) []string {
		files, _ := filepath.Glob(m.cfg.Backup.Dir + "/keelson-*.db")
		return files
	}
	for _, m := range all {
		testaid.Eventually(t, "the node has a snapshot with the key", func() bool {
			files, _ := filepath.Glob(m.cfg.Backup.Dir + "/keelson-*-[2-9]-*.db")
			return len(files) > 0
		})
	}
	var earlier []string
	for _, m := range all {
		earlier = append(earlier, snapshotsOf(m.wipe())...)
	}
	for _, m := range all {
		m.start()
	}
	oneCluster("k", all...)
	testaid.Eventually(t, "no snapshot from before the restore is left", func() bool {
		return !slices.ContainsFunc(earlier, func(file string) bool {
			_, err := os.Stat(file)
			return err == nil
		})
	})
}
