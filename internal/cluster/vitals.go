package cluster

import (
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/pkg/server"
)

// A sync is logged if it takes as long as etcd allows, at most once in syncLogInterval.
const loggedSync, syncLogInterval = time.Second, time.Minute

// reconnectTime is how long a link may stay down after its peer has restarted.
const reconnectTime = 3 * time.Second

// synced is raftlog.Options.OnSync.
func (n *Node) synced(took time.Duration) {
	n.diskTimes.sync.Observe(took.Seconds())
	if took >= loggedSync && n.slowSyncLog.Allow("", syncLogInterval) {
		n.log.WithField("took", took.Round(time.Millisecond).String()).Warn("this node's disk is slow to sync the Raft log")
	}
}

// Vitals returns this node's measurements of its disk, its writes and its links.
func (n *Node) Vitals() health.Progress {
	log := n.newest()
	v := log.Vitals()
	p := health.Progress{SyncSeconds: v.Disk.Least.Seconds(), PendingSeconds: v.Write.Age.Seconds(), Relays: n.relay.Relays()}
	switch {
	case log.Stalled():
		p.Blocked = "its disk does not respond"
	case v.Links[log.Status().Leader].Age >= server.DefaultRequestTimeout && n.heardFor(log.Status().Leader) >= reconnectTime:
		p.Blocked = "its link to the leader is stuck"
	}
	for _, m := range log.Members().Members {
		heard, link := n.heardFor(m.ID), v.Links[m.ID]
		if heard == 0 {
			continue
		}
		p.Hears = append(p.Hears, health.FormatID(m.ID))
		if slices.Contains(v.Lossy, m.ID) || min(link.Age, heard) >= reconnectTime {
			p.SlowLinks = append(p.SlowLinks, health.FormatID(m.ID))
		}
	}
	if v.SnapshotBytes > 0 {
		p.Snapshot = &health.Transfer{Received: v.ReceivedBytes, Total: v.SnapshotBytes}
	}
	if id := n.snapshotLock.Behind(); id != 0 {
		p.SnapshotAfter = health.FormatID(id)
	}
	if t := v.Takeover; t != nil {
		p.Takeover = &health.Takeover{From: health.FormatID(t.From), Cause: string(t.Cause), AgoSeconds: time.Since(t.At).Seconds()}
	}
	return p
}

// heardFor returns how long node id has been connected to this one; 0 if it is not.
func (n *Node) heardFor(id uint64) time.Duration {
	since := n.peers.HeardSince(id)
	if since.IsZero() {
		return 0
	}
	return time.Since(since)
}
