package raftlog

import "go.etcd.io/raft/v3"

// leaderGone says that the process of node id, which led or was the peer beside a witness, has ended.
func (l *Log) leaderGone(id uint64) {
	if l.check() == nil {
		l.node.inputs.put(func(*raft.RawNode) { l.node.leaderGone(id) })
	}
}

// leaderGone is called by the loop.
func (n *node) leaderGone(id uint64) {
	if link := n.witness.link.Load(); link != nil {
		link.proxy.Gone(id)
	}
	s := n.raw.BasicStatus()
	if s.Lead != id || s.RaftState != raft.StateFollower {
		return
	}
	n.logger.WithField("leader", formatID(id)).Warn("the leader has stopped")
	_ = n.raw.ForgetLeader() // no follower refuses
	n.hurry(id)
}
