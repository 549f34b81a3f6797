package deadlines

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// In a cluster, the leader copies its deadlines to the memory of the other voters, and acknowledges a renewal once a
// majority has it. Nothing is written to disk. A new leader asks for the copies of the last term that can have
// acknowledged a renewal, which it knows from the Raft log. It uses the newest one if that covers all those renewals:
//
//   - it is the old leader's own, or
//   - so many voters have a copy that one of them belongs to every majority.
//
// A node that has restarted, or runs a release without this service, has no copy, and so does not count. A leader of
// such a release leaves no copies of its term.
//
// The server confirms its leadership after Await. So a renewal that reaches a node after it has answered a new leader is
// never acknowledged.

// ErrUnsupported is the error of a node whose release keeps no copy.
var ErrUnsupported = errors.New("the node does not keep the deadlines of leases")

var errOutOfOrder = errors.New("the update does not follow the previous one")

// Cluster is a node's view of the others. Its methods are safe for concurrent use.
type Cluster interface {
	// Voters returns the present voters.
	Voters() Voters
	// TermBefore returns the last term before term that has entries in the Raft log, or 0 if that is not known.
	TermBefore(term uint64) uint64
	// Update and Ask call the methods of another node's Replica. An error other than ErrUnsupported leaves
	// the outcome unknown.
	Update(ctx context.Context, node uint64, u Update) error
	Ask(ctx context.Context, node uint64, have Version) (Answer, error)
	// HoldPin starts or stops keeping the witness pinned to this node, so that the other one cannot be elected. It
	// returns false unless the witness is pinned in term.
	HoldPin(ctx context.Context, term uint64, hold bool) bool
}

// Voters describes the voting nodes.
type Voters struct {
	Config  string               // differs after each change of the voters
	Others  map[uint64]time.Time // all but this node, each with a time that changes when it restarts
	Witness bool
}

// majority returns how many nodes must have a renewal. The witness stores none.
func (v Voters) majority() int { return (len(v.Others)+1)/2 + 1 }

// Version orders the states of the deadlines.
type Version struct {
	Term    uint64 `json:"term"`
	Changes uint64 `json:"changes"`
}

func (v Version) after(w Version) bool {
	return v.Term > w.Term || v.Term == w.Term && v.Changes > w.Changes
}

// Entry is a deadline in a message.
type Entry struct {
	ID     int64         `json:"id"`
	Seq    int64         `json:"seq"`
	Left   time.Duration `json:"left"`
	Spared bool          `json:"spared,omitempty"`
}

func (d deadline) entry(id int64, now time.Time) Entry {
	return Entry{ID: id, Seq: d.seq, Left: d.at.Sub(now), Spared: d.spared}
}

func (e Entry) deadline(now time.Time) deadline {
	return deadline{seq: e.Seq, at: now.Add(e.Left), spared: e.Spared}
}

// Update is a message of the leader to one voter.
type Update struct {
	Version
	Number  uint64  `json:"number"`          // one more than the leader's previous update to this node
	Start   bool    `json:"start,omitempty"` // begin an empty copy
	Whole   bool    `json:"whole,omitempty"` // with this update, the copy has reached Version
	Config  string  `json:"config"`
	Set     []Entry `json:"set,omitempty"`
	Dropped []int64 `json:"dropped,omitempty"`
}

// Answer describes a node's copy to a new leader.
type Answer struct {
	Version
	Config  string        `json:"config"`
	Own     bool          `json:"own,omitempty"`     // the node was the leader of that term
	Age     time.Duration `json:"age"`               // since the last sign that the leader worked
	Idle    []uint64      `json:"idle,omitempty"`    // terms in which the node led, but never became the lessor
	Entries []Entry       `json:"entries,omitempty"` // left out unless they are newer than the asker's

	received time.Time
}

// table is the deadlines of one term. Replica.mu guards it.
type table struct {
	Version
	config string
	own    bool
	served time.Time
	leases map[int64]deadline
}

// maxIdle limits the idle terms that a node remembers.
const maxIdle = 16

// Replica is one node's copy of the deadlines. It outlives the node's lessors, and is safe for concurrent use. The zero
// value has no copy.
type Replica struct {
	mu       sync.Mutex
	whole    *table        // mu; the newest complete copy, or nil
	filling  *table        // mu; the one that updates change, or nil
	number   uint64        // mu; of the last update to filling
	idle     []uint64      // mu
	relieved chan struct{} // mu; closed when a later leader has collected this node's own deadlines; or nil
}

// Elected notes that this node leads in term. If it never becomes the lessor, the next leader can skip that term.
func (r *Replica) Elected(term uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if (r.whole == nil || r.whole.Term < term) && !slices.Contains(r.idle, term) {
		r.idle = append(r.idle[max(0, len(r.idle)-maxIdle):], term)
	}
}

// Update applies a message of the leader. After an error, the leader starts again.
func (r *Replica) Update(u Update) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	var last Version
	if r.filling != nil {
		last = Version{r.filling.Term, r.number}
	}
	switch {
	case u.Start && (Version{u.Term, u.Number}).after(last):
		r.filling = &table{Version: Version{Term: u.Term}, leases: make(map[int64]deadline)}
		r.relieve()
	case r.filling == nil || u.Term != last.Term || u.Number != r.number+1 || r.filling.own:
		return errOutOfOrder
	}
	t, now := r.filling, time.Now()
	r.number = u.Number
	for _, e := range u.Set {
		t.leases[e.ID] = e.deadline(now)
	}
	for _, id := range u.Dropped {
		delete(t.leases, id)
	}
	if u.Whole {
		t.Version, t.config, t.served, r.whole = u.Version, u.Config, now, t
	}
	return nil
}

func (r *Replica) relieve() {
	if r.relieved != nil {
		close(r.relieved)
		r.relieved = nil
	}
}

// AwaitSuccessor lets a leader that has handed over wait until it is no longer needed, or until ctx ends.
func (r *Replica) AwaitSuccessor(ctx context.Context) {
	r.mu.Lock()
	relieved := r.relieved
	needed := relieved != nil && len(r.whole.leases) > 0
	r.mu.Unlock()
	if needed {
		select {
		case <-relieved:
		case <-ctx.Done():
		}
	}
}

// Ask answers a new leader that has a copy of version have.
func (r *Replica) Ask(have Version) Answer {
	r.mu.Lock()
	defer r.mu.Unlock()
	a, t, now := Answer{Idle: slices.Clone(r.idle)}, r.whole, time.Now()
	if t == nil {
		return a
	}
	a.Version, a.Config, a.Own, a.Age = t.Version, t.config, t.own, now.Sub(t.served)
	if t.after(have) {
		for id, d := range t.leases {
			a.Entries = append(a.Entries, d.entry(id, now))
		}
	}
	return a
}

// collect returns the deadlines that the leader of term inherits, or nil. It waits no longer than necessary.
func (r *Replica) collect(ctx context.Context, c Cluster, term uint64, voters Voters) *table {
	own := r.Ask(Version{})
	own.received = time.Now()
	ctx, cancel := context.WithCancel(ctx)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	arrived := make(chan Answer, len(voters.Others))
	for id := range voters.Others {
		asking.Go(func() {
			a, err := c.Ask(ctx, id, own.Version)
			if err != nil {
				a = Answer{}
			}
			a.received = time.Now()
			arrived <- a
		})
	}
	for answers := []Answer{own}; ; answers = append(answers, <-arrived) {
		previous := c.TermBefore(term)
		for slices.ContainsFunc(answers, func(a Answer) bool { return slices.Contains(a.Idle, previous) }) {
			previous = c.TermBefore(previous)
		}
		if t := choose(answers, previous, voters); t != nil || len(answers) > len(voters.Others) {
			return t
		}
	}
}

// choose returns the newest copy of term, or nil if it may lack an acknowledged renewal. The asker's answer is the first.
func choose(answers []Answer, term uint64, voters Voters) *table {
	var newest Answer
	var served time.Time
	copies, own := 0, false
	for _, a := range answers {
		if term == 0 || a.Term != term {
			continue
		}
		if a.Config == voters.Config { // majorities of different voters need not overlap
			copies++
		}
		if a.after(newest.Version) {
			newest = a
		}
		if at := a.received.Add(-a.Age); served.IsZero() || at.Before(served) {
			served = at
		}
		own = own || a.Own
	}
	if overlaps := copies+voters.majority() > len(voters.Others)+1; !own && !overlaps {
		return nil
	}
	t := &table{served: served, leases: make(map[int64]deadline, len(newest.Entries))}
	for _, e := range newest.Entries {
		t.leases[e.ID] = e.deadline(newest.received)
	}
	return t
}
