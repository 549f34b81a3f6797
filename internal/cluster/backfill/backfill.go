// Package backfill gives a cluster node the part of the retained history that only other nodes have.
//
// Each node writes its own history as it compacts, so one that joins or receives the leader's
// database lacks the earlier part. It surveys the other nodes, and copies their segments in the
// background. Until then, it passes questions on to the node with the longest history.
package backfill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/store"
)

const (
	surveyTimeout = 5 * time.Second
	firstPause    = 250 * time.Millisecond
	lastPause     = 30 * time.Second
	idlePause     = time.Second
)

// Peer is another member.
type Peer struct {
	Name string
	Conn *grpc.ClientConn // nil if it has no usable URL
}

// Node is one node's part. Set its exported fields before any call.
type Node struct {
	Archive *archive.Archive // nil if the history is turned off
	Store   func(context.Context) (*store.Store, error)
	Peers   func() []Peer
	Cluster func() (id, origin uint64) // the origin is 0 if unknown
	Log     *logrus.Entry

	latest atomic.Pointer[survey]
}

// survey is what the other nodes had at one moment.
type survey struct {
	restarts int64    // of the archive, before it began
	sources  []source // that have more than this node, the longest first
	complete bool     // all have answered
}

type source struct {
	Peer
	offer archive.Offer
}

// current returns the latest survey, or nil if this node may have lost history since.
func (n *Node) current() *survey {
	if s := n.latest.Load(); s != nil && s.restarts == n.Archive.Restarts() {
		return s
	}
	return nil
}

func (n *Node) active() bool { return n.Archive != nil && n.Archive.Active() }

// Longer returns the nodes whose history is longer than this node's, the longest first.
func (n *Node) Longer(ctx context.Context) (conns []*grpc.ClientConn) {
	if !n.active() {
		return nil
	}
	s := n.current()
	if s == nil {
		s = n.survey(ctx)
	}
	for _, from := range s.sources {
		conns = append(conns, from.Conn)
	}
	return conns
}

// Run copies what this node lacks, until ctx ends. While it lacks nothing, it sends no requests.
func (n *Node) Run(ctx context.Context) {
	var warnings jobs.Limiter
	for pause := firstPause; n.Archive != nil && ctx.Err() == nil; {
		if s := n.current(); !n.active() || s != nil && s.complete && len(s.sources) == 0 {
			pause = firstPause
			jobs.Sleep(ctx, idlePause)
			continue
		}
		s := n.survey(ctx)
		n.latest.Store(s)
		if err := n.copyFrom(ctx, s); err != nil && pause == lastPause && ctx.Err() == nil && warnings.Allow("", time.Hour) {
			n.Log.WithError(err).Warn("the earlier history cannot be copied from another node; trying again")
		}
		n.wait(ctx, pause)
		pause = jobs.Backoff{First: firstPause, Last: lastPause}.After(pause)
	}
}

// wait ends early if this node loses history.
func (n *Node) wait(ctx context.Context, pause time.Duration) {
	for pause > 0 && jobs.Sleep(ctx, min(pause, idlePause)) && n.current() != nil {
		pause -= idlePause
	}
}

// survey asks all other nodes for their offers.
func (n *Node) survey(ctx context.Context) *survey {
	s := &survey{restarts: n.Archive.Restarts(), complete: true}
	oldest, _, err := n.revisions(ctx)
	if err != nil {
		return &survey{restarts: -1} // never current
	}
	if oldest == 0 {
		return s
	}
	peers := n.Peers()
	offers, errs := make([]archive.Offer, len(peers)), make([]error, len(peers))
	var asking sync.WaitGroup
	for i, p := range peers {
		asking.Go(func() { offers[i], errs[i] = n.askOffer(ctx, p) })
	}
	asking.Wait()
	for i, p := range peers {
		wanted := false
		if errs[i] == nil {
			wanted, errs[i] = n.Archive.Wants(ctx, offers[i])
		}
		if wanted {
			s.sources = append(s.sources, source{p, offers[i]})
		}
	}
	s.complete = errors.Join(errs...) == nil
	slices.SortStableFunc(s.sources, func(a, b source) int { return cmp.Compare(a.offer.Oldest, b.offer.Oldest) })
	return s
}

// revisions waits until this node has caught up, and has finished its last compaction.
func (n *Node) revisions(ctx context.Context) (oldest, compacted int64, err error) {
	st, err := n.Store(ctx)
	if err != nil {
		return 0, 0, err
	}
	if err := st.Fence(ctx); err != nil {
		return 0, 0, err
	}
	err = st.QueryHistory(auth.Internal(ctx), func(h *pack.History) error {
		oldest, compacted = h.Oldest, h.Compacted
		return nil
	})
	return oldest, compacted, err
}

// copyFrom copies from the first source that works.
func (n *Node) copyFrom(ctx context.Context, s *survey) (failed error) {
	for _, from := range s.sources {
		fetch := func(name string, size int64) ([]byte, error) { return n.fetch(ctx, from.Peer, name, size) }
		if err := n.Archive.Backfill(ctx, from.offer, fetch); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", from.Name, err))
			continue
		}
		longer := slices.DeleteFunc(slices.Clone(s.sources), func(other source) bool { return other.offer.Oldest >= from.offer.Oldest })
		n.latest.Store(&survey{s.restarts, longer, s.complete})
		n.Log.WithField("from", from.Name).Info("copied the earlier history from another node")
		return nil
	}
	return failed
}
