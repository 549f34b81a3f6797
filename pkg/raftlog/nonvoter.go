package raftlog

import (
	"context"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
)

// A nonvoter is a learner that serves clients. It has lost its vote, or has joined without one.
//
// A version without nonvoters would ignore the loss of a vote, and count another majority than the
// other nodes. Such a version refuses all three ways to learn of a nonvoter: the entry begins with
// nonvoterPrefix, a snapshot begins with nonvoterMagic, and a mark fails its checksum.
const (
	nonvoterPrefix = "standby"
	nonvoterMagic  = "keelson snapshot 4\n"
)

func (ms Members) hasNonvoter() bool {
	return slices.ContainsFunc(ms.Members, func(m clusterspec.Member) bool { return m.Nonvoter })
}

// DemoteMember makes voter id a nonvoter, on the leader.
// As in RemoveMember, a leader that is to demote itself hands over the leadership, and returns ErrNotLeader.
func (l *Log) DemoteMember(ctx context.Context, id uint64) error {
	if _, ok := l.Members().Member(id); !ok {
		return ErrMemberNotFound
	}
	if err := l.releaseVote(ctx, id); err != nil {
		return err
	}
	return l.changeMembers(ctx, raftpb.ConfChangeAddLearnerNode, id, func(m clusterspec.Member) clusterspec.Member {
		m.Nonvoter = true
		return m
	})
}

// releaseVote prepares the cluster for doing without the vote of member id.
func (l *Log) releaseVote(ctx context.Context, id uint64) error {
	voters := l.Members().ids(false)
	if id == l.id && slices.Contains(voters, id) && len(voters) > 1 && l.Status().Leads {
		if err := l.HandOver(ctx); err != nil {
			return err
		}
		return fmt.Errorf("%w: it has handed over the leadership, and the new leader makes the change", ErrNotLeader)
	}
	return l.dropUnusableWitness(ctx, id)
}

// joining returns the number of learners that are about to get a vote.
func (ms Members) joining() int {
	return len(ms.ids(true)) - len(slices.DeleteFunc(slices.Clone(ms.Members), func(m clusterspec.Member) bool { return !m.Nonvoter }))
}
