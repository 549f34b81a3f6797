package sqllog

import (
	"slices"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// provisional has the batches that the store has got but not awaited yet, and knows how far the log is durable.
//
// A position alone proves nothing about these batches: after a crash, another batch may have it. So a batch counts as durable only
// if its own ID is, or the ID of one that follows it here.
type provisional struct {
	mu      sync.Mutex
	batches []*provisionalBatch // mu; consecutive, oldest first
	durable logstate.Place      // mu
	more    chan struct{}       // mu; closed when durable rises; nil while nobody waits
}

type provisionalBatch struct {
	place   logstate.Place
	flush   *Flush // nil unless this instance has appended it without waiting
	added   time.Time
	durable chan struct{} // closed when that is known
}

func (b *provisionalBatch) isDurable() bool { return isClosed(b.durable) }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// add adds the batches of other instances, and then own, which may be nil.
func (p *provisional) add(missed []eventlog.Batch, own *provisionalBatch) {
	var added []*provisionalBatch
	for i := range missed {
		added = append(added, &provisionalBatch{place: logstate.PlaceOf(&missed[i])})
	}
	if own != nil {
		added = append(added, own)
	}
	for _, b := range added {
		b.added, b.durable = time.Now(), make(chan struct{})
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.batches = append(p.batches, added...)
	p.confirm(p.durable.ID)
}

func (p *provisional) learn(durable logstate.Place) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.confirm(durable.ID)
	if durable.Position <= p.durable.Position {
		return
	}
	p.durable = durable
	if p.more != nil {
		close(p.more)
		p.more = nil
	}
}

// confirm marks the batches up to the one with this id. The caller holds mu.
func (p *provisional) confirm(id eventlog.BatchID) {
	last := slices.IndexFunc(p.batches, func(b *provisionalBatch) bool { return b.place.ID == id })
	for _, b := range p.batches[:last+1] {
		if !b.isDurable() {
			close(b.durable)
		}
	}
}

// known returns how far the log is durable, and a channel that is closed when that rises.
func (p *provisional) known() (logstate.Place, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.more == nil {
		p.more = make(chan struct{})
	}
	return p.durable, p.more
}

// nextFlush returns the oldest batch whose flush has not failed, or nil.
func (p *provisional) nextFlush() *provisionalBatch {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, b := range p.batches {
		if b.flush != nil && (!isClosed(b.flush.Done) || b.flush.Err == nil) {
			return b
		}
	}
	return nil
}

func (p *provisional) oldest() *provisionalBatch {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.batches) == 0 {
		return nil
	}
	return p.batches[0]
}

func (p *provisional) newest() (logstate.Place, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.batches) == 0 {
		return logstate.Place{}, false
	}
	return p.batches[len(p.batches)-1].place, true
}

func (p *provisional) removeOldest() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.batches = slices.Delete(p.batches, 0, 1)
}

// cancelFlushes ends the flushes in flight, and waits for that.
func (p *provisional) cancelFlushes() {
	p.mu.Lock()
	batches := slices.Clone(p.batches)
	p.mu.Unlock()
	for _, b := range batches {
		if b.flush != nil {
			b.flush.Cancel()
			<-b.flush.Done
		}
	}
}

func (p *provisional) clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.batches = nil
}
