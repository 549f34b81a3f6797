// Package iolock has locks that may be held across network calls and timers.
//
// A goroutine that waits for a sync.Mutex keeps the clock of testing/synctest from advancing, so the holder's call
// would never time out in the simulation.
package iolock

import "sync"

// Mutex is used like sync.Mutex.
type Mutex struct {
	once sync.Once
	held chan struct{} // has an element while the Mutex is locked
}

func (m *Mutex) slot() chan struct{} {
	m.once.Do(func() { m.held = make(chan struct{}, 1) })
	return m.held
}

// Lock waits until it has the lock.
func (m *Mutex) Lock() { m.slot() <- struct{}{} }

// TryLock takes the lock if it is free, and reports whether it has.
func (m *Mutex) TryLock() bool {
	select {
	case m.slot() <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock releases the lock.
func (m *Mutex) Unlock() {
	select {
	case <-m.slot():
	default:
		panic("iolock: unlock of an unlocked Mutex")
	}
}

// Once is used like sync.Once.
type Once struct {
	mu   Mutex
	done bool // mu
}

// Do calls fn if no earlier call has, and returns when fn has.
func (o *Once) Do(fn func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.done {
		o.done = true
		fn()
	}
}
