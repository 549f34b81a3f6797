package lease

import (
	"context"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/lease/deadlines"
)

// idleWrites is how many checkpoints a lease can cause in its life on a server that writes nothing else.
const idleWrites = 100

// Checkpoints is the log, in which a lessor leaves the ages of leases for the next one. Package store implements it.
type Checkpoints interface {
	// LeaseCheckpoint returns the newest checkpoint, perhaps followed by zeros, or nil.
	LeaseCheckpoint() []byte

	// OfferLeaseCheckpoint adds a checkpoint to the next write, unless ctx has ended by then. It does not block. It
	// replaces an offer that is still waiting, and reports whether there was one.
	OfferLeaseCheckpoint(ctx context.Context, data []byte) (replaced bool)

	// WriteLeaseCheckpoint returns nil once a checkpoint is durable. No earlier one can follow it in the log.
	WriteLeaseCheckpoint(ctx context.Context, data []byte) error
}

// round is one attempt to write a checkpoint, which renewals of listed leases wait for.
type round struct {
	done chan struct{}
	err  error // final once done is closed
}

func newRound() *round { return &round{done: make(chan struct{})} }

// stored returns the checkpoint in the log.
func (l *Lessor) stored() deadlines.Checkpoint {
	if l.checkpoints == nil {
		return deadlines.Checkpoint{}
	}
	return deadlines.Decode(l.checkpoints.LeaseCheckpoint())
}

// inherit returns the time that e has left after a takeover. Its holder gets a moment to reconnect.
func inherit(e *entry, c deadlines.Checkpoint, term deadlines.Term) time.Duration {
	ttl := ttlOf(e)
	if c.Term != term.Previous {
		return ttl
	}
	return max(ttl-c.Age(e.seq), min(deadlines.Interval, ttl))
}

// keepCheckpoints records the ages of the leases until ctx ends. A checkpoint shares the fsync of another write if it can.
func (l *Lessor) keepCheckpoints(ctx context.Context, term uint64) {
	written := l.clock.Now()
	for {
		next, stored := l.nextCheckpoint(term), l.stored()
		foreign := len(stored.Runs) > 0 && stored.Term != term // the next lessor would not accept it
		write := foreign || len(next.renewed) > 0
		if !write && len(next.Runs)+len(stored.Runs) > 0 {
			idle := l.checkpoints.OfferLeaseCheckpoint(ctx, next.Encode())
			write = idle && l.clock.Now()-written >= next.shortest/idleWrites
		}
		var err error
		if write {
			err = l.checkpoints.WriteLeaseCheckpoint(ctx, next.Encode())
			written = l.clock.Now()
		}
		if ctx.Err() != nil {
			return // the renewals that wait go to the next lessor
		}
		jobs.Report(ctx, jobs.LeaseDeadlines, err)
		l.finishRound(next, err)
		if !l.sleep(ctx, deadlines.Interval, l.unlisting) {
			return
		}
	}
}

// draft is a checkpoint that is about to be written.
type draft struct {
	deadlines.Checkpoint
	shortest time.Duration // TTL of its leases
	renewed  []*entry      // those that an earlier checkpoint may list, and this one does not
	round    *round
}

func (l *Lessor) nextCheckpoint(term uint64) draft {
	l.mu.Lock()
	d, now := draft{round: l.round}, l.clock.Now()
	l.round = newRound()
	leases := make([]deadlines.Lease, 0, len(l.leases))
	for _, e := range l.leases {
		age := ttlOf(e) - (e.deadline - now)
		if e.renewed && e.listed {
			d.renewed = append(d.renewed, e)
		}
		if e.renewed || age < deadlines.Interval || e.seq == 0 || e.deadline == never || term == 0 {
			leases = append(leases, deadlines.Lease{Seq: e.seq})
			continue
		}
		if d.shortest == 0 || ttlOf(e) < d.shortest {
			d.shortest = ttlOf(e)
		}
		e.listed = true
		leases = append(leases, deadlines.Lease{Seq: e.seq, Age: age})
	}
	l.mu.Unlock()
	d.Checkpoint = deadlines.New(term, leases)
	return d
}

func (l *Lessor) finishRound(d draft, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range d.renewed {
		e.listed = err != nil
	}
	d.round.err = err
	close(d.round.done)
}

// unlist returns the round after which the renewal of e may be acknowledged, or nil if it need not wait. mu is held.
func (l *Lessor) unlist(e *entry) *round {
	e.renewed = true
	if !e.listed {
		return nil
	}
	select {
	case l.unlisting <- struct{}{}:
	default:
	}
	return l.round
}

// recordedAge returns the age of lease id in the log's checkpoint.
func (l *Lessor) recordedAge(id int64) time.Duration {
	stored := l.stored()
	l.mu.Lock()
	defer l.mu.Unlock()
	if e, ok := l.leases[id]; ok {
		return stored.Age(e.seq)
	}
	return 0
}
