package purge

import (
	"fmt"
	"slices"
	"sync"
)

// Ledger has the purges that are in force in a store. They stay when their keys are deleted or overwritten.
// The zero value is empty. It is safe for concurrent use.
type Ledger struct {
	mu      sync.Mutex
	inForce List     // mu
	offered List     // mu; for the next Update
	foreign []string // mu; see Foreign
}

func (p *Purge) mark() string { return fmt.Sprint(p.ID(), "@", p.Recorded) }

// Except leaves out the records that a result of Ledger.Foreign names.
func (l List) Except(foreign []string) List {
	return slices.DeleteFunc(slices.Clone(l), func(p Purge) bool { return slices.Contains(foreign, p.mark()) })
}

// Offer passes purges whose keys may be gone to the next Update.
func (l *Ledger) Offer(purges ...Purge) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.offered = append(l.offered, purges...)
}

// Update adds the purges that fit the data, and returns all that are in force. A key that does not fit at
// first sight was copied from another store. It stays without effect, even if later writes make it fit.
func (l *Ledger) Update(keys List, fits func(Purge) bool) List {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range keys.Except(l.foreign) {
		if !l.add(p, fits) {
			l.foreign = append(l.foreign, p.mark())
		}
	}
	for _, p := range l.offered.Except(l.foreign) {
		l.add(p, fits)
	}
	l.offered = nil
	l.inForce.Sort()
	return slices.Clone(l.inForce)
}

func (l *Ledger) add(p Purge, fits func(Purge) bool) bool {
	i := slices.IndexFunc(l.inForce, func(o Purge) bool { return slices.Equal(o.Ranges, p.Ranges) })
	switch {
	case i >= 0 && l.inForce[i].Recorded >= p.Recorded:
	case !fits(p):
		return false
	case i >= 0:
		l.inForce[i] = p
	default:
		l.inForce = append(l.inForce, p)
	}
	return true
}

// Foreign names the records that Update has rejected.
func (l *Ledger) Foreign() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Compact(slices.Sorted(slices.Values(l.foreign)))
}

// Reject adds an earlier result of Foreign.
func (l *Ledger) Reject(foreign []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.foreign = append(l.foreign, foreign...)
	l.inForce = l.inForce.Except(foreign)
}
