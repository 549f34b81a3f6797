package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// ends matches what keelson check prints about the last entry of a Raft log and about the
// database.
var ends = regexp.MustCompile(`entries \d+ to (\d+), the last of term (\d+), committed up to \d+(?s:.*), revision (\d+), compacted`)

// lastEntry returns the term and the index of the last entry in the Raft log of x, which
// is stopped.
func (x *node) lastEntry(t *testing.T) (term, index int) {
	t.Helper()
	found := x.checked(t)
	_, _ = fmt.Sscan(found[1], &index)
	_, _ = fmt.Sscan(found[2], &term)
	return term, index
}

// databaseEnd returns the revision of the database of x, which is stopped.
func (x *node) databaseEnd(t *testing.T) (revision int64) {
	t.Helper()
	_, _ = fmt.Sscan(x.checked(t)[3], &revision)
	return revision
}

func (x *node) checked(t *testing.T) []string {
	t.Helper()
	out, err := exec.Command(harness.KeelsonBinary(t), "check", "--data-dir", x.dataFile()).CombinedOutput()
	found := ends.FindStringSubmatch(string(out))
	if err != nil || found == nil {
		t.Fatalf("keelson check of %s: %v\n%s", x.name, err, out)
	}
	return found
}

// TestForceNewCluster loses three of five nodes for good, two of which had been stopped
// before. It continues with the survivor that docs/cluster-recovery.md tells the reader to choose:
// the one with the last acknowledged writes.
func TestForceNewCluster(t *testing.T) {
	t.Parallel() // mostly waiting
	c := startCluster(t, 5)
	leader := c.leader()
	stopped := c.others(leader)[:2]
	for _, x := range stopped {
		if err := x.Stop(); err != nil {
			t.Fatal(err)
		}
	}
	running := c.others(stopped...)
	faults.Retry(t, "a write", func(ctx context.Context) error {
		_, err := leader.client.Put(ctx, "acked", "1")
		return err
	})
	for _, x := range running {
		x.Kill()
	}
	left := []*node{stopped[0], without(running, leader)[0]}
	best, bestTerm, bestIndex := (*node)(nil), 0, 0
	for _, x := range left {
		term, index := x.lastEntry(t)
		t.Logf("%s ends with entry %d of term %d", x.name, index, term)
		if term > bestTerm || term == bestTerm && index > bestIndex {
			best, bestTerm, bestIndex = x, term, index
		}
	}
	// The proxies of the lost nodes still accept connections.
	refused := c.server(best, "--force-new-cluster", "--data-dir", best.dataFile())
	if err := refused.TryRestart(); err == nil {
		t.Fatal("forced, although the members' peer URLs accept connections")
	}
	advice := regexp.MustCompile(`delete (\S+), .* rename that file to (\S+) instead`).FindStringSubmatch(string(refused.Log()))
	if advice == nil {
		t.Fatalf("no advice for proxies:\n%s", refused.Log())
	}
	if err := os.Rename(advice[1], advice[2]); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"--force-new-cluster"}, nil} {
		alone := c.server(best, append(args, "--data-dir", best.dataFile())...)
		alone.Restart()
		client := faults.NewClient(t, alone.Endpoint)
		if got, err := client.Get(t.Context(), "acked"); err != nil || len(got.Kvs) != 1 {
			t.Errorf("%v: what was acknowledged is not there: %v, %v", args, got, err)
		}
		if list, err := client.MemberList(t.Context()); err != nil || len(list.Members) != 1 {
			t.Errorf("%v: the members are %v, %v", args, list, err)
		}
		if err := alone.Stop(); err != nil {
			t.Fatal(err)
		}
	}
}
