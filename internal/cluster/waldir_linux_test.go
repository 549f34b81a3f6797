package cluster_test

import (
	"errors"
	"maps"
	"os"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestJoinBesideOldWAL: a start that an old Raft log prevents does not cost the old member its place.
func TestJoinBesideOldWAL(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newMachines(t, 3)
	a, b, c := all[0], all[1], all[2]
	c.cfg.Cluster.WALDir = c.cfg.DataDir + ".wal"
	a.start().serves().put("a")
	b.join(a).start().serves()
	before := oneCluster("a", a, b, c.join(a, b).start())

	c.halt()
	testaid.Must(t, os.Rename(c.cfg.DataDir, c.cfg.DataDir+".unmounted"))
	c.start()
	testaid.Eventually(t, "the node stops", func() bool { return closed(c.ended) })
	refusal := c.err
	testaid.Must(t, os.RemoveAll(c.cfg.DataDir))
	testaid.Must(t, os.Rename(c.cfg.DataDir+".unmounted", c.cfg.DataDir)) // the first advice
	if after := oneCluster("a", a, b, c.start()); !maps.Equal(before, after) || !errors.Is(refusal, embed.ErrConfig) {
		t.Fatalf("after %v, the members are %v, want %v", refusal, after, before)
	}

	c.wipe().start().refuses("is not the Raft log of this data directory")
	testaid.Must(t, os.Rename(c.cfg.Cluster.WALDir, c.cfg.Cluster.WALDir+".aside")) // the second
	oneCluster("a", a, b, c.start())
}
