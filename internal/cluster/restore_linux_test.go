package cluster_test

import (
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli/backup"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestRestoreAfterReplacements: the settings name only a machine that was removed.
func TestRestoreAfterReplacements(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all, file := newMachines(t, 3), filepath.Join(t.TempDir(), "backup.db")
	a, b, removed := all[0], all[1], all[2]
	a.start().serves().put("saved")
	oneCluster("saved", a, b.join(a).start())
	keelson(t, "snapshot", "save", "--endpoints="+a.cfg.ListenClientURLs[0], file)
	b.join(removed).halt()
	a.join(removed).halt()
	keelson(t, "restore", file, "--yes", "--data-dir="+b.cfg.DataDir, "--join="+removed.url())
	keelson(t, "restore", "--rejoin", "--yes", "--data-dir="+a.cfg.DataDir, "--join="+removed.url())
	oneCluster("saved", b.start())
	oneCluster("saved", b, a.start())
}

// TestLostNodesReturn: one node with the old data does not stop a restored node, but a majority does.
func TestLostNodesReturn(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all, file := newMachines(t, 3), filepath.Join(t.TempDir(), "backup.db")
	a, b, c := all[0], all[1], all[2]
	a.start().serves().put("saved")
	oneCluster("saved", a, b.join(a).start().serves(), c.join(a).start())
	keelson(t, "snapshot", "save", "--endpoints="+a.cfg.ListenClientURLs[0], file)
	b.halt()
	c.halt()
	keelson(t, "restore", file, "--yes", "--data-dir="+a.wipe().cfg.DataDir, "--join="+a.url())
	servedThrough(b, c)
	b.halt()
	c.halt()
	a.join(a).start().serves()
	b.start()
	a.shows("has found another cluster")
	a.serves().put("later")
	c.start()
	a.refuses("takes this node for")
}

// keelson links only the backup commands, so that a change to another one does not repeat this package's tests.
func keelson(t *testing.T, args ...string) {
	t.Helper()
	c := &cobra.Command{Use: "keelson"}
	c.AddCommand(backup.Commands(nil)...)
	c.SetArgs(args)
	testaid.Must(t, c.ExecuteContext(t.Context()))
}

// TestRestoreOutranksSleepers: an old majority that was off during the restore stops, even if it has elected a leader first.
func TestRestoreOutranksSleepers(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all, file := newMachines(t, 3), filepath.Join(t.TempDir(), "backup.db")
	a, b, c := all[0], all[1], all[2]
	for _, m := range all {
		m.cfg.Now = anHourAgo
	}
	a.start().serves().put("saved")
	oneCluster("saved", a, b.join(a).start().serves(), c.join(a).start())
	keelson(t, "snapshot", "save", "--endpoints="+a.cfg.ListenClientURLs[0], file)
	b.halt()
	c.halt()
	keelson(t, "restore", file, "--yes", "--data-dir="+a.wipe().cfg.DataDir, "--join="+a.url())
	b.start()
	c.start().serves()
	b.serves()
	a.join(a).start()
	testaid.Eventually(t, "the restored node founds its cluster", func() bool {
		if closed(a.ended) { // an old node has called before that, so it has refused to choose, and systemd restarts it
			a.refuses("other nodes still have the old data")
			a.start()
		}
		return a.running.Load() != nil
	})
	b.refuses("recovered while it was off")
	c.refuses("recovered while it was off")
	a.serves().put("later")
}
