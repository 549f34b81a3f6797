// Package snapshotlock lets the nodes of a cluster make their snapshots one at a time, so that a majority always has
// its disks to itself.
//
// A node announces its claim before it asks the others for theirs, so of two that claim at once, at least one
// sees the other and steps back. The node that has waited longest goes first. Nothing is stored, and no clocks
// are compared.
//
// A missing snapshot is worse than two at once. So a node that is down, hangs, or runs a release without this lock
// does not hold up the others.
package snapshotlock

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

const (
	pause      = 300 * time.Millisecond // between rounds; up to as much again at random, which breaks ties
	askTimeout = 2 * time.Second

	// answerTerm is how long an answer counts while its node is silent, as one that is busy with its snapshot may be.
	answerTerm = 30 * time.Second
)

// State is a node's answer to the others. Fields may be added, but not changed.
type State struct {
	Claims bool          `json:"claims,omitempty"` // it has the lock, or is about to take it
	Waited time.Duration `json:"waited,omitempty"`
}

// Peer is another node.
type Peer struct {
	ID  uint64
	Ask func(context.Context) (State, error)
}

// Taker takes the lock for one node. The zero value is ready. Calls of Take must not overlap with each other
// or with holding the lock.
type Taker struct {
	mu      sync.Mutex
	waiting time.Time // mu; since when; zero if the node does not wait
	claim   time.Time // mu; until when
	behind  uint64    // mu
}

// State returns the answer to Peer.Ask.
func (t *Taker) State() State {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := State{Claims: time.Now().Before(t.claim)}
	if !t.waiting.IsZero() {
		s.Waited = time.Since(t.waiting)
	}
	return s
}

// Behind returns the ID of the node that this one waits for, or 0.
func (t *Taker) Behind() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.behind
}

func (t *Taker) set(waiting, claim time.Time, behind uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.waiting, t.claim, t.behind = waiting, claim, behind
}

// Take waits for the lock, which lasts until release is called, or for limit. It fails only if ctx ends.
func (t *Taker) Take(ctx context.Context, limit time.Duration, peers func() []Peer) (release func(), _ error) {
	var never time.Time
	release = func() { t.set(never, never, 0) }
	began, known := time.Now(), answers{}
	t.set(began, never, 0)
	for {
		known.refresh(ctx, peers())
		ahead := known.ahead(time.Since(began))
		if ahead == 0 {
			t.set(began, time.Now().Add(limit), 0)
			known.refresh(ctx, peers())
			ahead = known.ahead(time.Since(began))
		}
		if ahead == 0 && ctx.Err() == nil {
			t.set(never, time.Now().Add(limit), 0)
			return release, nil
		}
		t.set(began, never, ahead)
		if !jobs.Sleep(ctx, pause+rand.N(pause)) {
			release()
			return nil, ctx.Err()
		}
	}
}

// answers has the last answer of each node.
type answers map[uint64]answer

type answer struct {
	State
	at time.Time
}

func (a answers) refresh(ctx context.Context, peers []Peer) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, p := range peers {
		asking.Go(func() {
			if s, err := p.Ask(ctx); err == nil {
				mu.Lock()
				defer mu.Unlock()
				a[p.ID] = answer{s, time.Now()}
			}
		})
	}
	asking.Wait()
	maps.DeleteFunc(a, func(_ uint64, last answer) bool { return time.Since(last.at) > answerTerm })
}

// ahead returns a node that goes before one that has waited so long, or 0. It prefers the one that has the lock.
func (a answers) ahead(waited time.Duration) (first uint64) {
	for _, id := range slices.Sorted(maps.Keys(a)) {
		switch other := a[id]; {
		case other.Claims:
			return id
		case other.Waited > 0 && other.Waited+time.Since(other.at) > waited:
			first = id
		}
	}
	return first
}
