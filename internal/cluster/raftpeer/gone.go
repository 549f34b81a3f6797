package raftpeer

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"syscall"
	"time"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/net/dialing"
)

// When the leader's process exits, its connections close and its host refuses new ones.
// Followers that see this elect a new leader without waiting for the election timeout. A
// host that is down refuses nothing, so in that case the timeout applies.

// probeTimeout is how long to wait for a connection to be refused.
const probeTimeout = 500 * time.Millisecond

// incoming are the streams on which a node sends messages.
type incoming struct {
	count int
	since time.Time // when count last rose from zero
}

// heard adds delta to the number of streams from node id, and returns the result.
func (ps *Peers) heard(id uint64, delta int) int {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	in := ps.streams[id]
	if in.count == 0 {
		in.since = time.Now()
	}
	if in.count += delta; in.count == 0 {
		delete(ps.streams, id)
	} else {
		ps.streams[id] = in
	}
	return in.count
}

// HeardSince returns since when node id has had a stream open without interruption, or zero
// if it has none.
func (ps *Peers) HeardSince(id uint64) time.Time {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.streams[id].since
}

// checkGone is called when a stream to or from node id has closed. It tells Raft if that
// node is the leader and its process has exited.
func (ps *Peers) checkGone(ctx context.Context, id uint64) {
	node := ps.local()
	if node == nil || node.Leader() != id || ps.heard(id, 0) > 0 {
		return
	}
	ps.mu.Lock()
	p := ps.peers[id]
	ps.mu.Unlock()
	if p != nil && refuses(ctx, ps.opt.Host, p.addresses) {
		node.LeaderGone(id)
	}
}

// refuses reports whether every address actively refuses connections.
func refuses(ctx context.Context, from system.Host, addresses []string) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	for _, address := range addresses {
		conn, err := dialing.Connect(ctx, from, address)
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
