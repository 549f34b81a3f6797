package cluster

import (
	"context"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/relay"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// Relay returns the switch that says whether the leader answers for this node.
func (n *Node) Relay() *relay.Switch { return n.relay }

// watchLag keeps the switch up to date.
func (n *Node) watchLag(ctx context.Context) {
	var gauge relay.Gauge
	var state relay.State
	samples := time.NewTicker(relay.Interval(n.set.ElectionTimeout))
	defer samples.Stop()
	for {
		log := n.newest()
		status, changed := log.Leadership()
		n.relay.Set(state, n.peers.Conn(status.Leader))
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-samples.C:
			before := state
			state = gauge.Add(n.sample(log))
			n.logRelay(before, state)
		}
	}
}

// sample leaves out a node that is starting or has a full disk. Both tell their clients so.
func (n *Node) sample(log *raftlog.Log) relay.Sample {
	status, vitals := log.Status(), log.Vitals()
	return relay.Sample{
		Applied:   status.Applied,
		Committed: max(status.Committed, vitals.LeaderCommitted),
		Leads:     status.Leads,
		Flowing:   vitals.Flowing && status.Leader != 0 && n.WaitsFor() == "" && !n.behind(),
	}
}

func (n *Node) logRelay(before, now relay.State) {
	switch {
	case now.Relays && !before.Relays:
		n.log.Warn("this node has stopped applying the cluster's writes: the leader answers its clients until it has caught up")
	case before.Relays && !now.Relays:
		n.log.Info("this node has caught up, and answers its clients again")
	}
}
