package join

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// unsteadyPeers refuse a removal until a time.
type unsteadyPeers struct {
	Peers
	until   time.Time
	refusal error
}

func (u unsteadyPeers) Remove(context.Context, clusterspec.Member, uint64) error {
	if time.Now().Before(u.until) {
		return u.refusal
	}
	return nil
}

// Just after an election or a restart, the leader does not trust its connections yet.
func TestRemovalWaitsForSteadyCluster(t *testing.T) {
	other := errors.New("no such member")
	for _, tt := range []struct {
		lasts         time.Duration
		refusal, want error
	}{
		{5 * time.Second, raftlog.ErrUnhealthy, nil},
		{time.Hour, raftlog.ErrUnhealthy, raftlog.ErrUnhealthy},
		{5 * time.Second, other, other},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := &Plan{peers: unsteadyPeers{until: time.Now().Add(tt.lasts), refusal: tt.refusal}}
			if err := p.removeMember(t.Context(), 3); !errors.Is(err, tt.want) {
				t.Errorf("%v for %v: %v", tt.refusal, tt.lasts, err)
			}
		})
	}
}
