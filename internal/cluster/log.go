package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// nodeLog is the node's copy of the log, opened once.
type nodeLog struct {
	*raftlog.Log
	node *Node

	mu       sync.Mutex
	patience *time.Timer // mu; runs since GiveUp
}

var _ driver.Log = (*nodeLog)(nil)

// Reopens implements driver.Log.
func (*nodeLog) Reopens(cause error) bool {
	return errors.Is(cause, eventlog.ErrReplaced) || errors.Is(cause, eventlog.ErrFull)
}

// Lead implements driver.Log: the leader expires leases, once it shows everything
// that leaders before it have done.
func (l *nodeLog) Lead(ctx context.Context, run func(context.Context) error) error {
	for {
		status, changed := l.Leadership()
		if status.Leads && l.caughtUp(ctx) {
			l.node.lessorTerm.Store(status.Term)
			if err := l.whileLeading(ctx, status.Term, run); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-time.After(l.node.set.HeartbeatInterval):
		}
	}
}

func (l *nodeLog) caughtUp(ctx context.Context) bool {
	st, err := l.node.server.Serving(ctx)
	return err == nil && st.Fence(ctx) == nil
}

// whileLeading calls run with a context that ends with this node's term.
func (l *nodeLog) whileLeading(ctx context.Context, term uint64, run func(context.Context) error) error {
	leading, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		defer stop()
		for {
			now, changed := l.Leadership()
			if !now.Leads || now.Term != term {
				stop()
				l.rejectQueued(ctx)
				return
			}
			select {
			case <-changed:
			case <-leading.Done():
				return
			}
		}
	}()
	return run(leading)
}

// rejectQueued lets the writes that wait for this node's store go to the next leader. If the node has lost its role
// because its disk hangs, the batch before them may never finish.
func (l *nodeLog) rejectQueued(ctx context.Context) {
	if st, err := l.node.server.Serving(ctx); err == nil {
		st.RejectQueued()
	}
}

// Leads implements driver.Log.
func (l *nodeLog) Leads() (bool, error) {
	s := l.Status()
	if s.Leader == 0 {
		return false, errors.New("the cluster has no leader")
	}
	return s.Leads, nil
}

// Answers implements driver.Log.
func (l *nodeLog) Answers() (lost <-chan struct{}, ok bool) { return l.node.answers() }

// Name implements driver.Log: all nodes have the same. In a new cluster it waits for the origin,
// which comes with the first member that publishes itself.
func (l *nodeLog) Name(ctx context.Context) (string, error) {
	for {
		log := l.node.newest()
		formed := l.node.WaitsFor() == "" || slices.ContainsFunc(log.Members().Members, hasBeenUp)
		if id, certain := log.DataID(l.node.id.Cluster); certain || formed {
			return fmt.Sprintf("%016x", id), nil
		}
		if !jobs.Sleep(ctx, l.node.set.HeartbeatInterval) {
			return "", ctx.Err()
		}
	}
}

// GiveUp implements driver.Log: a write may wait for a majority that does not come.
func (l *nodeLog) GiveUp() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.patience = time.AfterFunc(2*l.node.set.ElectionTimeout, l.Interrupt)
}

// Close implements eventlog.Log.
func (l *nodeLog) Close() error {
	l.mu.Lock()
	if l.patience != nil {
		l.patience.Stop()
	}
	l.mu.Unlock()
	if errors.Is(l.Err(), eventlog.ErrRemoved) {
		if err := (rejoiner{l.node}).recordRemoval(l.Members()); err != nil {
			l.node.log.WithError(err).Warn("cannot record that this node was removed: do not start it again with this data directory")
		}
	}
	return l.Log.Close()
}
