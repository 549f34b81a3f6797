package cluster

import (
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
)

func TestOutageCovers(t *testing.T) {
	at := time.Unix(1e9, 0)
	night := outage{From: at, To: at.Add(8 * time.Hour), Revision: 9}
	for after, want := range map[time.Duration]bool{-time.Hour: false, time.Second / 2: false, time.Hour: true, 9 * time.Hour: false} {
		if got := night.covers(&clusterspec.Recovery{Time: at.Add(after), To: 10}); got != want {
			t.Errorf("a recovery %v after the last write: %t", after, got)
		}
	}
	if night.covers(&clusterspec.Recovery{Time: at.Add(time.Minute), To: 9}) {
		t.Error("a node of the recovered cluster stops for its own recovery, if nobody has written since")
	}
	if night.covers(nil) || (outage{To: night.To}).covers(&clusterspec.Recovery{Time: at, To: 10}) {
		t.Error("an outage covers no recovery, or one although its beginning is unknown")
	}
}
