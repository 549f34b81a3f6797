package deadlines_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/lessor/deadlines"
)

// cluster stands in for Raft: the test decides who leads.
type cluster struct {
	*ledger
	witness bool
	resign  func()

	mu      sync.Mutex
	nodes   map[uint64]*node
	terms   []uint64 // that have entries
	leader  uint64
	pinned  bool
	held    bool
	updates int
	delay   func() time.Duration // of each message; nil for none
}

type node struct {
	replica *deadlines.Replica
	since   time.Time
	old     bool // its release has no Replica
	cut     bool
}

func withCluster(t *testing.T, size uint64, test func(c *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{ledger: newLedger(t), nodes: map[uint64]*node{}, resign: func() {}}
		for id := range size {
			c.restart(id+1, false)
		}
		defer func() { c.resign() }()
		test(c)
	})
}

func (c *cluster) locked(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

func (c *cluster) cut(cut bool, ids ...uint64) {
	for _, id := range ids {
		c.locked(func() { c.nodes[id].cut = cut })
	}
}

func (c *cluster) restart(id uint64, old bool) {
	if id == c.leader {
		c.depose()
	}
	n := &node{replica: new(deadlines.Replica), since: time.Now(), old: old}
	c.locked(func() { c.nodes[id] = n })
	if old {
		c.start(id, nil, nil)
	} else {
		c.start(id, nil, view{c, id, n.replica})
	}
}

func (c *cluster) term() (term uint64) {
	c.locked(func() { term = 2 * uint64(len(c.terms)) }) // the odd ones had no winner
	return term
}

func (c *cluster) depose() {
	c.locked(func() { c.leader, c.pinned, c.held = 0, false, false })
	c.resign()
}

// win lets a node commit an entry of a new term.
func (c *cluster) win(id uint64) {
	c.depose()
	term := c.term() + 2
	c.locked(func() {
		c.terms, c.leader = append(c.terms, term), id
		c.nodes[id].replica.Elected(term)
	})
}

func (c *cluster) elect(id uint64) {
	c.win(id)
	c.resign = c.run(id)
	synctest.Wait()
}

func (c *cluster) renew(id int64) bool {
	var leader uint64
	term := c.term()
	c.locked(func() { leader = c.leader })
	return leader != 0 && c.ledger.renew(leader, id, func() bool { return c.term() == term })
}

func (c *cluster) mustRenew(id int64) {
	c.t.Helper()
	if !c.renew(id) {
		c.t.Fatalf("lease %d was not renewed", id)
	}
}

// view implements deadlines.Cluster and deadlines.Keeper.
type view struct {
	*cluster
	self    uint64
	replica *deadlines.Replica
}

func (v view) Begin(ctx context.Context) deadlines.Term { return v.replica.Begin(ctx, v, v.term()) }

func (v view) Voters() deadlines.Voters {
	v.mu.Lock()
	defer v.mu.Unlock()
	voters := deadlines.Voters{Config: fmt.Sprint(len(v.nodes)), Others: map[uint64]time.Time{}, Witness: v.witness}
	for id, n := range v.nodes {
		if id != v.self {
			voters.Others[id] = n.since
		}
	}
	return voters
}

func (v view) TermBefore(term uint64) uint64 { return term - 2 }

func (v view) HoldPin(_ context.Context, _ uint64, hold bool) (pinned bool) {
	v.locked(func() { pinned, v.held = v.pinned, hold && v.pinned })
	return pinned
}

// reach carries one message between this node and another one.
func (v view) reach(ctx context.Context, id uint64) (*deadlines.Replica, error) {
	var delay time.Duration
	var to node
	v.locked(func() {
		if v.delay != nil {
			delay = v.delay()
		}
	})
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	v.locked(func() {
		if n := v.nodes[id]; n != nil && !n.cut && v.nodes[v.self] != nil && !v.nodes[v.self].cut {
			to = *n
		}
	})
	switch {
	case to.replica == nil:
		return nil, errors.New("no route")
	case to.old:
		return nil, deadlines.ErrUnsupported
	}
	return to.replica, nil
}

func (v view) Update(ctx context.Context, id uint64, u deadlines.Update) error {
	v.locked(func() { v.updates++ })
	r, err := v.reach(ctx, id)
	if err == nil {
		err = r.Update(u)
	}
	if err == nil {
		_, err = v.reach(ctx, id)
	}
	return err
}

func (v view) Ask(ctx context.Context, id uint64, have deadlines.Version) (a deadlines.Answer, err error) {
	r, err := v.reach(ctx, id)
	if err == nil {
		a = r.Ask(have)
		_, err = v.reach(ctx, id)
	}
	return a, err
}

// TestTakeover: node 1 has led for 20 of a lease's 60 minutes.
func TestTakeover(t *testing.T) {
	const kept, full = 40 * time.Minute, time.Hour
	for _, tt := range []struct {
		name  string
		nodes uint64
		act   func(c *cluster) // ends with node 2 as the leader
		left  time.Duration
	}{
		{"handover", 3, func(c *cluster) { c.elect(2) }, kept},
		{"crash", 3, func(c *cluster) {
			c.cut(true, 1)
			c.elect(2)
		}, kept},
		{"two of five crash", 5, func(c *cluster) {
			c.cut(true, 1, 5)
			c.elect(2)
		}, kept},
		{"one of two restarts", 2, func(c *cluster) {
			c.restart(1, false)
			c.elect(2)
		}, kept},
		{"the new leader has just restarted", 3, func(c *cluster) {
			c.restart(2, false)
			c.elect(2)
		}, kept},
		{"a leader in between never served", 3, func(c *cluster) {
			c.cut(true, 1)
			c.win(3)
			c.elect(2)
		}, kept},
		{"an old follower", 3, func(c *cluster) {
			c.restart(3, true)
			c.elect(2)
		}, kept},
		{"rolling restart", 3, func(c *cluster) {
			for _, id := range []uint64{1, 2, 3, 1} {
				c.restart(id, false)
				c.elect(id%3 + 1)
				pass(time.Second)
			}
		}, kept},
		{"the new leader has missed a renewal", 3, func(c *cluster) {
			c.cut(true, 2)
			c.mustRenew(1)
			c.cut(true, 1)
			c.cut(false, 2)
			c.elect(2)
		}, full},
		{"those who had the renewal have restarted", 3, func(c *cluster) {
			c.cut(true, 2)
			c.mustRenew(1)
			c.restart(1, false)
			c.restart(3, false)
			c.cut(false, 2)
			c.elect(2)
		}, full},
		{"those who had the renewal were removed", 5, func(c *cluster) {
			c.cut(true, 2, 3)
			c.mustRenew(1)
			c.locked(func() { delete(c.nodes, 4) })
			c.locked(func() { delete(c.nodes, 5) })
			c.cut(true, 1)
			c.cut(false, 2, 3)
			c.elect(2)
		}, full},
		{"only an old follower answered a renewal", 3, func(c *cluster) {
			c.restart(3, true)
			c.cut(true, 2)
			c.mustRenew(1)
			c.cut(true, 1)
			c.cut(false, 2)
			c.elect(2)
		}, full},
		{"an old leader in between", 5, func(c *cluster) {
			c.restart(3, true)
			c.elect(3)
			c.mustRenew(1)
			c.elect(2)
		}, full},
		{"the ID was granted again", 3, func(c *cluster) {
			c.cut(true, 1)
			c.grant(1, time.Hour)
			c.elect(2)
		}, full},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withCluster(t, tt.nodes, func(c *cluster) {
				c.elect(1)
				for id := range int64(2500) { // several updates
					c.grant(id+1, time.Hour)
				}
				pass(20 * time.Minute)
				tt.act(c)
				c.expectLeft(2, 1, tt.left-5*time.Second, tt.left)
			})
		})
	}
}

func TestRenewalNeedsMajority(t *testing.T) {
	withCluster(t, 3, func(c *cluster) {
		c.elect(1)
		c.grant(1, time.Hour)
		c.cut(true, 2, 3)
		if c.renew(1) {
			t.Error("a renewal was acknowledged that only the leader has")
		}
		c.cut(false, 3)
		c.mustRenew(1)
	})
}

func TestIdleLeaderSendsNothing(t *testing.T) {
	withCluster(t, 3, func(c *cluster) {
		c.restart(3, true)
		c.elect(1)
		c.grant(1, time.Hour)
		pass(time.Second)
		c.locked(func() { c.updates = 0 })
		pass(time.Minute)
		if c.updates > 0 {
			t.Errorf("%d updates", c.updates)
		}
	})
}

// TestWitness: a leader that renews alone keeps its follower from being elected until that has caught up.
func TestWitness(t *testing.T) {
	withCluster(t, 2, func(c *cluster) {
		c.witness = true
		c.elect(1)
		c.grant(1, time.Hour)
		pass(20 * time.Minute)
		c.cut(true, 2)
		if c.renew(1) {
			t.Error("a renewal was acknowledged alone without a pin")
		}
		c.locked(func() { c.pinned = true })
		c.mustRenew(1)
		pass(10 * time.Minute)
		if !c.held {
			t.Error("the pin is not held")
		}
		c.cut(false, 2)
		pass(time.Second)
		if c.held {
			t.Error("the pin is still held")
		}
		c.cut(true, 1)
		c.elect(2)
		c.expectLeft(2, 1, 49*time.Minute, 50*time.Minute)
	})
}

// TestGrace: the deadlines pass during an outage, and the next leader lasts for a moment only.
func TestGrace(t *testing.T) {
	for _, ttl := range []time.Duration{5 * time.Second, time.Minute, time.Hour} {
		withCluster(t, 3, func(c *cluster) {
			c.elect(1)
			c.grant(1, ttl)
			pass(ttl - time.Second)
			for id := range uint64(2) {
				c.depose()
				pass(5 * time.Minute)
				c.elect(id + 2)
				pass(time.Second)
			}
			grace := min(ttl, 30*time.Second)
			c.expectLeft(3, 1, grace-2*time.Second, grace)
			c.mustRenew(1)
		})
	}
}

func TestFrequentChanges(t *testing.T) {
	for _, ttl := range []time.Duration{3 * time.Second, 40 * time.Second, 10 * time.Minute} {
		withCluster(t, 3, func(c *cluster) {
			c.elect(1)
			c.grant(1, ttl)
			c.grant(2, ttl)
			limit := time.Now().Add(ttl + 3*min(ttl, 30*time.Second))
			for n := uint64(0); c.exists(1); n++ {
				if time.Now().After(limit) {
					t.Fatalf("an abandoned lease of %v is still there", ttl)
				}
				c.mustRenew(2)
				pass(time.Second)
				c.restart(n%3+1, false)
				pass(time.Second)
				c.elect((n+1)%3 + 1)
			}
			if !c.exists(2) {
				t.Errorf("a renewed lease of %v is gone", ttl)
			}
		})
	}
}

// TestRandomFaults lets the ledger check every expiry. A leader needs no majority here, which only makes it harder.
func TestRandomFaults(t *testing.T) {
	for seed := range uint64(60) {
		size := 2 + seed%4
		withCluster(t, size, func(c *cluster) {
			r, delays := rand.New(rand.NewPCG(seed, 0)), rand.New(rand.NewPCG(seed, 1))
			c.delay = func() time.Duration { return time.Duration(delays.IntN(40)) * time.Millisecond }
			var renewing sync.WaitGroup
			c.elect(1)
			for range 300 {
				id, lease := r.Uint64N(size)+1, r.Int64N(6)+1
				switch action := r.IntN(20); {
				case action < 3:
					c.elect(id)
				case action < 5:
					c.restart(id, r.IntN(4) == 0)
				case action < 9:
					c.cut(r.IntN(3) == 0, id)
				case action < 11:
					pass(time.Duration(r.IntN(60)) * time.Second)
				case action == 11 || !slices.Contains(c.ids(), lease):
					c.grant(lease, time.Duration(lease*lease*10)*time.Second)
				default:
					renewing.Go(func() { c.renew(lease) })
				}
				pass(time.Duration(r.IntN(150)) * time.Millisecond)
			}
			renewing.Wait()
			c.elect(1)
			pass(7 * time.Minute)
			if left := c.ids(); len(left) > 0 {
				t.Errorf("leases %v have not expired", left)
			}
		})
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}
