package raftlog

import (
	"context"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// A version without a roster would let machines join that have left for good. It refuses a database that has been used
// with one by its schema version, an entry by rosterPrefix, and a snapshot by rosterMagic.
const (
	rosterPrefix = "roster"
	rosterMagic  = "keelson snapshot 5\n"
)

// ErrRosterChanged means that a change rests on an outdated roster. Nothing was done.
var ErrRosterChanged = fmt.Errorf("%w: the roster has just changed; try again", ErrUnhealthy)

// SetRoster records a changed copy of the present roster, on the leader. All members must read its format.
func (l *Log) SetRoster(ctx context.Context, r roster.Roster) error {
	if r.Equal(l.Members().Roster) {
		return nil
	}
	return l.makeChange(ctx, raftpb.ConfChangeUpdateNode, func() change { return change{Roster: r} })
}

// AddLearner is AddMember for a learner. r, if it exists, is recorded in the same entry.
func (l *Log) AddLearner(ctx context.Context, m clusterspec.Member, r roster.Roster) error {
	return l.makeChange(ctx, raftpb.ConfChangeAddLearnerNode, func() change { return change{Member: m, Roster: r} })
}

func checkRosterFormat(r roster.Roster) error {
	if r.Format > roster.Format {
		return fmt.Errorf("%w: the roster has format %d, and this keelson reads format %d", eventlog.ErrNewer, r.Format, roster.Format)
	}
	return nil
}

// markRoster raises the database's schema version. The next change repeats a failed attempt.
func (l *Log) markRoster(ctx context.Context) {
	if err := l.local.RaiseVersion(ctx); err != nil && ctx.Err() == nil {
		l.logger.WithError(err).Warn("cannot raise the database's schema version: an older keelson would report this node's data as damaged")
	}
}
