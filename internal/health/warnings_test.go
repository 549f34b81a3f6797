package health

import (
	"slices"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/driver"
)

type warningRoster struct{ driver.Roster }

func (warningRoster) Self() (string, bool) { return "id", false }
func (warningRoster) Refusal() error       { return nil }
func (warningRoster) Limit() string        { return "" }
func (warningRoster) Warnings() []string   { return []string{"risky"} }

// TestDatabaseWarnings: status shows what a server logs about its database's settings.
func TestDatabaseWarnings(t *testing.T) {
	var r Report
	p := &Reporter{Roster: func() driver.Roster { return warningRoster{} }}
	p.addInstances(t.Context(), &r, &Node{Name: "a"})
	if !slices.Equal(r.Notes, []string{"Warning from a: risky."}) || len(r.Problems) > 0 {
		t.Errorf("notes %q, problems %+v", r.Notes, r.Problems)
	}
	r.adoptWarnings()
	if r.Verdict = OK; r.Conclusion() != "No problem found, but see the warnings." {
		t.Errorf("the conclusion is %q", r.Conclusion())
	}
}

// TestFailedRead: a server can pass its health checks although it cannot read values.
func TestFailedRead(t *testing.T) {
	var r Report
	r.judgeResources(&Node{Name: "a", State: Up, Complete: true, Serving: true, ReadError: "could not open file"})
	if !slices.ContainsFunc(r.Problems, func(p Problem) bool { return p.Code == "read" }) {
		t.Errorf("problems %+v", r.Problems)
	}
}

func TestClusterWithoutBackup(t *testing.T) {
	for name, tt := range map[string]struct {
		change   func(*Node)
		warnings int
	}{
		"no backup":       {func(*Node) {}, 1},
		"local snapshots": {func(n *Node) { n.Backup = &Backup{Storage: Storage{BesideData: true}} }, 0},
		"continuous":      {func(n *Node) { n.Continuous = new(Continuous) }, 0},
		"unknown":         {func(n *Node) { n.Complete = false }, 0},
	} {
		r := soundCluster()
		r.Via, r.Nodes[0].Protection = r.Nodes[0].ID, new(Protection)
		tt.change(&r.Nodes[1])
		r.judgeExposure()
		if len(r.Warnings) != tt.warnings {
			t.Errorf("%s: the warnings are %+v", name, r.Warnings)
		}
	}
}
