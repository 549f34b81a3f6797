package cluster

import (
	"context"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// A cluster takes writes while a majority of the nodes that vote has room for
// them. The leader asks for that:
//
//	nodes with room   others                      what happens
//	a majority        one that follows            it stores what it can, then lags behind
//	                  the leader                  hands over to a node with room
//	fewer             answer                      NOSPACE: deletes and compaction go on, on
//	                                              what the full disks have kept for it
//	                  do not answer               nothing can be committed anyway
//
// Nothing of it is written to the log, so that the alarm ends with its cause.

// How often the leader asks for the other nodes' disks: with so little space left on
// its own, more often.
const (
	disksEvery = time.Second
	nearEvery  = 100 * time.Millisecond
	nearBytes  = 1 << 30
)

// watchDisks keeps noRoom, and the leadership with a node that has room.
func (n *Node) watchDisks(ctx context.Context) {
	for {
		pause := disksEvery
		if log := n.newest(); log.Status().Leads {
			n.judgeDisks(ctx, log)
			if n.space.Stats().Free < nearBytes {
				pause = nearEvery
			}
		} else {
			n.noRoom.Store(false)
		}
		if !jobs.Sleep(ctx, pause) {
			return
		}
	}
}

func (n *Node) judgeDisks(ctx context.Context, log *raftlog.Log) {
	disks := n.peers.Disks(ctx)
	disks[n.id.Node] = log.Disk()
	var full []uint64
	var names []string // of these

	voters := usableWitnesses(log) // which stores no entries, and so has room
	room, up := voters, voters
	for _, m := range log.Members().Members {
		disk, answers := disks[m.ID]
		if answers && disk != raftpeer.DiskHasRoom {
			full, names = append(full, m.ID), append(names, m.Name)
		}
		if m.Learner {
			continue
		}
		voters++
		if answers {
			up++
		}
		if answers && disk == raftpeer.DiskHasRoom {
			room++
		}
	}
	majority := voters/2 + 1
	tooFew := room < majority && up >= majority
	stays := disks[n.id.Node] != raftpeer.DiskHasRoom && !n.cfg.Actions.Allowed(jobs.FullLeader)
	if noRoom := tooFew || stays; n.noRoom.Swap(noRoom) != noRoom {
		switch {
		case tooFew:
			n.log.WithField("nodes", names).Warn("no majority of the nodes has free disk space: writes are refused with the alarm NOSPACE; reads, deletes and compaction continue. Free space on the full disks, or delete keys and compact: writes then resume without a restart")
		case stays:
			n.log.Warn("the leader's disk is full, and --disable-actions has full_leader: writes are refused with the alarm NOSPACE. " +
				"Free space, or run etcdctl move-leader")
		default:
			n.log.Info("a majority of the nodes has free disk space again: writes resume")
		}
	}
	log.Avoid(full)
	if disks[n.id.Node] == raftpeer.DiskHasRoom || room < majority {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, n.set.ElectionTimeout)
	defer cancel()
	const evidence = "this node's disk is full: it has transferred leadership to a node with free space, and writes continue"
	if err := n.handOver(ctx, jobs.FullLeader, n.log.WithField("nodes", names), evidence); err != nil {
		n.log.WithError(err).Warn("this node's disk is full, and handing the leadership to a node with free space failed; trying again")
	}
}

// Full reports whether this node raises the alarm NOSPACE for a full disk. The leader,
// which decides about writes, raises it if no majority of the nodes has room. Other
// nodes raise it for their own disk.
func (n *Node) Full() bool {
	if log := n.newest(); !log.Status().Leads || len(log.Members().Members) == 1 {
		return log.Disk() != raftpeer.DiskHasRoom
	}
	return n.noRoom.Load()
}

// behind reports whether this node lacks entries of the others because its disk is
// full.
func (n *Node) behind() bool { return n.newest().Disk() == raftpeer.DiskStuck }
