// Package latency measures operations that may be slow, or may never finish. A histogram
// cannot show the second kind.
package latency

import (
	"slices"
	"sync"
	"time"
)

// Meter measures one kind of operation. Its methods may be called concurrently.
type Meter struct {
	// Window is how long a finished operation counts for Reading.Peak. Set it before first use.
	Window time.Duration

	mu    sync.Mutex
	open  int              // mu; operations in flight
	since time.Time        // mu; when the first of them began, or another one finished
	last  [3]time.Duration // mu; newest first
	peaks []sample         // mu; each is newer and shorter than the one before
}

type sample struct {
	took  time.Duration
	ended time.Time
}

// Reading is the state of a Meter.
type Reading struct {
	Age     time.Duration `json:"age,omitempty"`     // how long operations have been in flight without one finishing
	Typical time.Duration `json:"typical,omitempty"` // the median of the last three, however old
	Least   time.Duration `json:"-"`                 // the shortest of them
	Peak    time.Duration `json:"peak,omitempty"`    // the longest one within the window
}

// Current is the latency for which there is recent evidence. It ignores a single outlier that is over.
func (r Reading) Current() time.Duration { return max(r.Age, min(r.Typical, r.Peak)) }

// Worst is a pessimistic forecast for the next operation.
func (r Reading) Worst() time.Duration { return max(r.Age, r.Typical, r.Peak) }

// Begin starts an operation. End or Discard must follow.
func (m *Meter) Begin(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.open == 0 {
		m.since = now
	}
	m.open++
}

// End finishes an operation, and returns the age that it ends.
func (m *Meter) End(now time.Time) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	took := max(0, now.Sub(m.since))
	m.open--
	m.since = now
	m.record(now, took)
	return took
}

// Observe adds an operation that was timed elsewhere.
func (m *Meter) Observe(now time.Time, took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.record(now, took)
}

func (m *Meter) record(now time.Time, took time.Duration) {
	m.last = [3]time.Duration{took, m.last[0], m.last[1]}
	m.peaks = slices.DeleteFunc(m.peaks, func(s sample) bool { return s.took <= took || now.Sub(s.ended) > m.Window })
	m.peaks = append(m.peaks, sample{took, now})
}

// Discard finishes an operation whose duration says nothing about the next one.
func (m *Meter) Discard() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.open--
}

// Read returns the state at now.
func (m *Meter) Read(now time.Time) (r Reading) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.open > 0 {
		r.Age = max(0, now.Sub(m.since))
	}
	sorted := m.last
	slices.Sort(sorted[:])
	r.Least, r.Typical = sorted[0], sorted[1]
	if i := slices.IndexFunc(m.peaks, func(s sample) bool { return now.Sub(s.ended) <= m.Window }); i >= 0 {
		r.Peak = m.peaks[i].took
	}
	return r
}
