package datadir

import (
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/check"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// TestNodesEnds: check reports a database that ends before the Raft log begins, or that
// is ahead of the Raft log.
func TestNodesEnds(t *testing.T) {
	in := &raftlog.Inspection{Durable: new(eventlog.Position(5)), Reached: new(eventlog.Position(9))}
	for position, want := range map[eventlog.Position]bool{4: true, 5: false, 9: false, 10: true} {
		c := checker{Checker: check.New("", nil)}
		if c.ends(in, position); c.Clean() == want || want && c.Findings[0].Kind != KindRaft {
			t.Errorf("at %d: %+v", position, c.Findings)
		}
	}
	c := checker{Checker: check.New("", nil)}
	if c.ends(&raftlog.Inspection{}, 7); !c.Clean() {
		t.Errorf("%+v", c.Findings)
	}
}
