package jobs

import "sync/atomic"

// Like the heap, these belong to the whole process.
var choresBegun, choresEnded atomic.Uint64

var onChore atomic.Pointer[func()]

// OnChore makes BeginChore call fn, which must not block.
func OnChore(fn func()) { onChore.Store(&fn) }

// BeginChore marks background work that makes much garbage, so that it is not taken for clients' load.
func BeginChore() (end func()) {
	choresBegun.Add(1)
	if fn := onChore.Load(); fn != nil {
		(*fn)()
	}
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
