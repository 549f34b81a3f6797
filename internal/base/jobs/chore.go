package jobs

import "sync/atomic"

// Like the heap, these belong to the whole process.
var choresBegun, choresEnded atomic.Uint64

// BeginChore marks background work that makes much garbage, so that it is not taken for clients' load.
func BeginChore() (end func()) {
	choresBegun.Add(1)
	return func() { choresEnded.Add(1) }
}

// WatchChores returns a function that reports whether a chore has run since its previous call.
func WatchChores() func() bool {
	var ended uint64
	return func() bool {
		before := ended
		ended = choresEnded.Load()
		return choresBegun.Load() > before
	}
}
