package deadlines

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"
)

const (
	// tick is how often the leader looks for changed voters, and sends the changes that no client waits for.
	tick = 250 * time.Millisecond

	collectTimeout = time.Second
	updateTimeout  = 5 * time.Second

	// updateEntries keeps an update from holding up Raft's heartbeats, which share its connection.
	updateEntries = 1000
)

// leader is the Term of a cluster's leader. Replica.mu guards the fields below cluster.
type leader struct {
	*Replica
	term    uint64
	cluster Cluster

	inherited table
	table     *table
	spared    int // leases in table
	voters    Voters
	followers map[uint64]*follower
	progress  chan struct{} // closed when Await has to look again
	running   bool
	ended     bool

	// With a witness, the leader may run without its only follower. It then keeps the witness pinned until the follower
	// has the renewals that it has missed.
	alone   bool   // renewals do not wait for the follower
	holding bool   // the pin is held
	owed    uint64 // the changes that were acknowledged alone
	ticked  uint64 // the changes at the previous tick
}

// follower is the leader's view of another voter.
type follower struct {
	wake    chan struct{}
	stop    context.CancelFunc
	since   time.Time
	number  uint64
	started bool               // it has accepted every update since the last Start
	unsent  map[int64]struct{} // the leases that have changed since the last update, while started
	config  string             // of its copy
	has     uint64             // the changes in its copy, or noCopy
}

// noCopy marks a node whose release keeps no copy. No new leader counts it, so no renewal needs to wait for it.
const noCopy = math.MaxUint64

func (f *follower) signal() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// Begin starts the lessor's term on the leader of Raft's term. All entries of earlier terms must have been applied.
func (r *Replica) Begin(ctx context.Context, c Cluster, term uint64) Term {
	ctx, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()
	l := &leader{
		Replica: r, term: term, cluster: c, followers: make(map[uint64]*follower), progress: make(chan struct{}),
		table: &table{Version: Version{Term: term, Changes: 1}, own: true, leases: make(map[int64]deadline)},
	}
	if t := r.collect(ctx, c, term, c.Voters()); t != nil {
		l.inherited = *t
	}
	return l
}

func (l *leader) Inherit(lease Lease) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	d := inherit(lease, l.inherited.leases[lease.ID], l.inherited.served, now)
	l.set(lease.ID, d)
	return d.at.Sub(now)
}

func (l *leader) Restart(lease Lease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.set(lease.ID, fullTTL(lease, time.Now()))
}

func (l *leader) Drop(id int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.remove(id)
}

func (l *leader) set(id int64, d deadline) {
	l.remove(id)
	l.table.leases[id] = d
	if d.spared {
		l.spared++
	}
}

// remove takes a lease out of the table, and counts that as a change.
func (l *leader) remove(id int64) {
	if l.table.leases[id].spared {
		l.spared--
	}
	delete(l.table.leases, id)
	l.table.Changes++
	for _, f := range l.followers {
		if f.started {
			f.unsent[id] = struct{}{}
		}
	}
}

func (l *leader) Await(ctx context.Context, _ int64) (bool, error) {
	l.mu.Lock()
	changes := l.table.Changes
	for _, f := range l.followers {
		if f.started { // the next tick tries the others
			f.signal()
		}
	}
	for !l.ended && !l.isSafe(changes) {
		progress := l.progress
		l.mu.Unlock()
		select {
		case <-progress:
		case <-ctx.Done():
			return false, ctx.Err()
		}
		l.mu.Lock()
	}
	defer l.mu.Unlock()
	if l.alone {
		l.owed = max(l.owed, changes)
	}
	return !l.ended, nil
}

// isSafe reports whether no later leader can miss changes without noticing.
func (l *leader) isSafe(changes uint64) bool {
	nodes := 1
	for _, f := range l.followers {
		if f.has >= changes {
			nodes++
		}
	}
	return l.running && (l.alone || nodes >= l.voters.majority())
}

func (l *leader) notify() {
	close(l.progress)
	l.progress = make(chan struct{})
}

func (l *leader) Run(ctx context.Context) {
	var feeding sync.WaitGroup
	defer feeding.Wait()
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	if ctx.Err() == nil { // else Begin may have been cut short, and the earlier copy is better
		l.install()
	}
	for ctx.Err() == nil {
		l.follow(ctx, l.cluster.Voters(), &feeding)
		l.keepPin(ctx)
		select {
		case <-ticker.C:
		case <-ctx.Done():
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	l.notify()
}

// install makes the leader's table the node's copy, unless a later leader has called already.
func (l *leader) install() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inherited, l.table.served = table{}, time.Now()
	l.idle = slices.DeleteFunc(l.idle, func(term uint64) bool { return term == l.term })
	if l.filling == nil || l.filling.Term <= l.term {
		l.whole, l.filling, l.number, l.relieved = l.table, l.table, 0, make(chan struct{})
	}
}

// follow keeps one goroutine for each of the other voters, and wakes those that have something to send.
func (l *leader) follow(ctx context.Context, voters Voters, feeding *sync.WaitGroup) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.voters, l.running = voters, true
	l.table.config, l.table.served = voters.Config, time.Now()
	for id, f := range l.followers {
		if _, votes := voters.Others[id]; !votes {
			f.stop()
			delete(l.followers, id)
		}
	}
	for id, since := range voters.Others {
		f := l.followers[id]
		if f == nil {
			ctx, stop := context.WithCancel(ctx)
			f = &follower{wake: make(chan struct{}, 1), stop: stop}
			l.followers[id] = f
			feeding.Go(func() { l.feed(ctx, id, f) })
		}
		// Spared leases are charged only for the time in which the followers know that the leader has worked.
		outdated := !f.started || f.has < l.table.Changes || f.config != voters.Config || l.spared > 0
		if !since.Equal(f.since) || outdated && f.has != noCopy {
			f.since = since
			f.signal()
		}
	}
	l.notify()
}

// feed sends updates to one follower until ctx ends.
func (l *leader) feed(ctx context.Context, id uint64, f *follower) {
	for {
		select {
		case <-f.wake:
		case <-ctx.Done():
			return
		}
		u := l.nextUpdate(f)
		bounded, cancel := context.WithTimeout(ctx, updateTimeout)
		err := l.cluster.Update(bounded, id, u)
		cancel()
		l.settle(f, u, err)
	}
}

func (l *leader) nextUpdate(f *follower) Update {
	l.mu.Lock()
	defer l.mu.Unlock()
	if f.has == noCopy { // it may have been upgraded
		f.has = 0
	}
	f.number++
	u, now := Update{Version: l.table.Version, Number: f.number, Start: !f.started, Config: l.table.config}, time.Now()
	for id := range f.unsent {
		if len(u.Set)+len(u.Dropped) == updateEntries {
			break
		}
		delete(f.unsent, id)
		if d, ok := l.table.leases[id]; ok {
			u.Set = append(u.Set, d.entry(id, now))
		} else {
			u.Dropped = append(u.Dropped, id)
		}
	}
	u.Whole = f.started && len(f.unsent) == 0
	if u.Whole {
		f.unsent = make(map[int64]struct{}) // a map never shrinks
	}
	return u
}

// settle records the outcome of u.
func (l *leader) settle(f *follower, u Update, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case errors.Is(err, ErrUnsupported):
		f.started, f.unsent, f.has = false, nil, noCopy
	case err != nil:
		f.started, f.unsent = false, nil
		if !u.Start { // it may just have restarted
			f.signal()
		}
	case u.Start:
		f.started, f.unsent = true, make(map[int64]struct{}, len(l.table.leases))
		for id := range l.table.leases {
			f.unsent[id] = struct{}{}
		}
		f.signal()
	case u.Whole:
		f.has, f.config = u.Changes, u.Config
	default:
		f.signal()
	}
	l.notify()
}

// keepPin lets renewals continue without the follower while the witness is pinned, and releases the pin afterwards.
func (l *leader) keepPin(ctx context.Context) {
	l.mu.Lock()
	behind, owes := false, false
	for _, f := range l.followers {
		behind, owes = behind || f.has < l.ticked, owes || f.has < l.owed
	}
	l.ticked = l.table.Changes
	needed := behind && l.voters.Witness
	hold, release := needed && !l.holding, l.holding && !needed && !owes
	l.alone = needed && l.holding
	l.mu.Unlock()
	if !hold && !release {
		return
	}
	held := l.cluster.HoldPin(ctx, l.term, hold) && hold
	l.mu.Lock()
	defer l.mu.Unlock()
	l.alone, l.holding = held, held
	l.notify()
}
