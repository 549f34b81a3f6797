package join

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/migrate/switchover"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// electingPeers refuse removals until a time, and then have another leader.
type electingPeers struct {
	Peers
	until   time.Time
	removed []uint64
}

func (e *electingPeers) Look(context.Context, []string, []string) (view clusterspec.View, _ error) {
	if !time.Now().Before(e.until) {
		view.Leader.ID = 2
	}
	return view, nil
}

func (e *electingPeers) Remove(_ context.Context, leader clusterspec.Member, id uint64) error {
	if leader.ID != 2 {
		return raftlog.ErrUnhealthy
	}
	e.removed = append(e.removed, id)
	return nil
}

// A leader hands over its role before it leaves, and a new one does not trust its connections yet.
func TestRemovalWaitsForSteadyCluster(t *testing.T) {
	for lasts, want := range map[time.Duration][]uint64{5 * time.Second: {1}, time.Hour: nil} {
		synctest.Test(t, func(t *testing.T) {
			peers := &electingPeers{until: time.Now().Add(lasts)}
			p := &Plan{Machine: new(switchover.Machine), peers: peers}
			p.Leader.ID = 1
			err := p.removeMember(t.Context(), 1)
			if !slices.Equal(peers.removed, want) || errors.Is(err, raftlog.ErrUnhealthy) != (want == nil) {
				t.Errorf("after an election of %v, %v are removed: %v", lasts, peers.removed, err)
			}
		})
	}
}
