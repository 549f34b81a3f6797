package raftlog

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/raft/v3"
)

// If the leader's process has ended, the other nodes need not wait for the election
// timeout: its connections to them end, and its machine refuses new ones. Nodes that
// see this forget the leader, vote again, and hurry to elect another. A machine that is
// gone refuses nothing. Then the election timeout decides.

// knockTimeout is how long it may take to be refused.
const knockTimeout = 500 * time.Millisecond

// incoming are the streams on which a node sends messages.
type incoming struct {
	count int
	since time.Time // when there was none for the last time
}

// heard notes that a stream of node id has begun (1) or ended (-1), and returns
// how many there are.
func (ps *Peers) heard(id uint64, more int) int {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	in := ps.streams[id]
	if in.count == 0 {
		in.since = time.Now()
	}
	if in.count += more; in.count == 0 {
		delete(ps.streams, id)
	} else {
		ps.streams[id] = in
	}
	return in.count
}

// HeardSince returns since when there has always been a stream from node id, or zero
// if there is none.
func (ps *Peers) HeardSince(id uint64) time.Time {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.streams[id].since
}

// checkGone is called when a stream to or from node id has ended: if the node
// leads and its process is gone, raft hears of it.
func (ps *Peers) checkGone(ctx context.Context, id uint64) {
	log := ps.log.Load()
	if log == nil || log.Status().Leader != id || ps.heard(id, 0) > 0 {
		return
	}
	ps.mu.Lock()
	p := ps.peers[id]
	ps.mu.Unlock()
	if p != nil && refuses(ctx, p.addresses) {
		log.leaderGone(id)
	}
}

// refuses reports whether nobody listens at any of addresses, which the machine
// says.
func refuses(ctx context.Context, addresses []string) bool {
	ctx, cancel := context.WithTimeout(ctx, knockTimeout)
	defer cancel()
	for _, address := range addresses {
		conn, err := connect(ctx, address)
		if err == nil {
			_ = conn.Close()
			return false
		}
		noSocket := strings.HasPrefix(address, "unix:") && errors.Is(err, fs.ErrNotExist)
		if !errors.Is(err, syscall.ECONNREFUSED) && !noSocket {
			return false
		}
	}
	return true
}

// leaderGone says that the process of node id, which led, has ended.
func (l *Log) leaderGone(id uint64) {
	if l.check() == nil {
		l.node.inputs.put(func(*raft.RawNode) { l.node.leaderGone(id) })
	}
}

// leaderGone is called by the loop.
func (n *node) leaderGone(id uint64) {
	s := n.raw.BasicStatus()
	if s.Lead != id || s.RaftState != raft.StateFollower {
		return
	}
	n.logger.WithField("leader", formatID(id)).Warn("the leader has stopped")
	_ = n.raw.ForgetLeader() // no follower refuses
	n.hurry(id)
}
