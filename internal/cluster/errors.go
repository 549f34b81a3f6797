package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// errFinal marks an error that refuses the start, although the settings are valid.
var errFinal = errors.New("waiting does not help")

// memberStatuses maps the errors of package raftlog that a change of members or
// of the leader ends with to etcd's statuses, whose texts clients compare. The
// first that errors.Is finds counts.
var memberStatuses = []struct{ sentinel, status error }{
	{raftlog.ErrMemberExists, rpctypes.ErrGRPCMemberExist},
	{raftlog.ErrMemberNotFound, rpctypes.ErrGRPCMemberNotFound},
	{raftlog.ErrMemberRemoved, rpctypes.ErrGRPCMemberNotFound},
	{raftlog.ErrPeerURLExists, rpctypes.ErrGRPCPeerURLExist},
	{raftlog.ErrBadURLs, rpctypes.ErrGRPCMemberBadURLs},
	{raftlog.ErrNotLearner, rpctypes.ErrGRPCMemberNotLearner},
	{raftlog.ErrTooManyLearners, rpctypes.ErrGRPCTooManyLearners},
	{raftlog.ErrLearnerNotReady, rpctypes.ErrGRPCLearnerNotReady},
	{raftlog.ErrNotStarted, rpctypes.ErrGRPCMemberNotEnoughStarted},
	{raftlog.ErrUnhealthy, rpctypes.ErrGRPCUnhealthy},
	{raftlog.ErrNotLeader, rpctypes.ErrGRPCNoLeader},
}

// memberStatus returns the gRPC status of err, or err if the table has none:
// then package server finds one.
func memberStatus(err error) error {
	for _, s := range memberStatuses {
		if errors.Is(err, s.sentinel) {
			return s.status
		}
	}
	return err
}

// withRescue adds the advice for a damaged node to err. Replacing the node is right only
// while other nodes have the data.
func withRescue(err error) error {
	if !errors.Is(err, eventlog.ErrCorrupt) || errors.Is(err, hints.Advised) {
		return err
	}
	return advice.Hint(err, ". Keep this data directory. Replace the node if the others have a majority; "+
		`if it is the only node, rescue its database. See "A damaged node" in docs/cluster-recovery.md`)
}

// late returns err, of a call to another node with a time limit. If the limit was the
// reason, the error says so. The other node knows the limit, too, and may end the call
// a little before ctx does.
func late(ctx context.Context, limit time.Duration, err error) error {
	if deadline, limited := ctx.Deadline(); err != nil && limited && time.Until(deadline) < min(limit/10, time.Second) {
		return fmt.Errorf("no answer within %v: %w", limit, err)
	}
	return err
}
