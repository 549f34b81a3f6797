package serve

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

const (
	// The heap may grow by half of the live data. A smaller heap than largeHeap would be collected
	// too often under load, so it may grow as much as that one while clients cause busyBytes a second.
	heapPercent = 50
	largeHeap   = 24 << 20
	busyBytes   = 4 << 20

	// The buffers of a chore would set the peak of a small heap, so they take the place of most of its growth.
	chorePercent = 15

	// The server is quiet during a period of quietPeriod seconds in which it allocates less
	// than quietBytes. After quietPeriods of them the value cache has expired.
	quietPeriod  = 5
	quietPeriods = 20
	quietBytes   = 8 << 20

	// A small heap takes only milliseconds to collect. So its garbage is returned early, in a
	// second with less than idleBytes of allocations, and at most once in trimSeconds.
	idleBytes   = 256 << 10
	trimSeconds = 45
)

// heapPolicy decides when the garbage collector runs.
type heapPolicy struct {
	seconds   int
	allocated uint64 // at the start of the period
	quiet     int    // consecutive quiet periods
	busy      bool
	rate      uint64 // the allocations of the last second

	lastSecond, lastTrim uint64 // the sum of allocations at these times
	nextTrim             int    // the earliest second
}

// step is called every second with the live heap, the sum of all allocations, and whether a chore
// has run. It returns the GOGC to use, and whether to return free memory to the operating system now.
func (p *heapPolicy) step(live, allocated uint64, chore bool) (percent int, release bool) {
	p.rate, p.lastSecond = allocated-p.lastSecond, allocated
	p.busy = p.rate >= busyBytes && (p.busy || !chore)
	percent = p.percent(live, chore)
	if p.seconds++; p.seconds%quietPeriod != 0 {
		return percent, false
	}
	if p.quiet++; allocated-p.allocated >= quietBytes {
		p.quiet = 0
	}
	p.allocated = allocated
	return percent, p.quiet == quietPeriods
}

func (p *heapPolicy) percent(live uint64, chore bool) int {
	switch {
	case live >= largeHeap:
	case p.busy:
		return heapPercent * largeHeap / max(int(live), largeHeap/4)
	case chore:
		return chorePercent
	}
	return heapPercent
}

// trim is called after step, and reports whether to collect a small heap early.
func (p *heapPolicy) trim(live, allocated uint64) bool {
	if p.rate >= idleBytes || live >= largeHeap || p.seconds < p.nextTrim || allocated-p.lastTrim < live/3 {
		return false
	}
	p.lastTrim, p.nextTrim = allocated, p.seconds+trimSeconds
	return true
}

// stopHeapProfile saves the profiler's table, which grows to more than 1 MiB.
var stopHeapProfile = sync.OnceFunc(func() { runtime.MemProfileRate = 0 })

// manageHeap applies a heapPolicy until done is closed. Go itself takes several minutes to
// return the memory of a burst. The variable GOGC overrides the percentage.
func manageHeap(done <-chan struct{}) {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
	var policy heapPolicy
	current, choreRan := 0, jobs.WatchChores()
	set := func(percent int) {
		if percent != current && os.Getenv("GOGC") == "" {
			current = percent
			debug.SetGCPercent(percent)
		}
	}
	chores := make(chan struct{}, 1) // a chore can end before the next tick
	jobs.OnChore(func() {
		select {
		case chores <- struct{}{}:
		default:
		}
	})
	for {
		select {
		case <-time.After(jobs.UntilTick()):
		case <-chores:
			metrics.Read(samples)
			set(policy.percent(samples[0].Value.Uint64(), true))
			continue
		case <-done:
			return
		}
		metrics.Read(samples)
		live, allocated := samples[0].Value.Uint64(), samples[1].Value.Uint64()
		percent, release := policy.step(live, allocated, choreRan())
		set(percent)
		if release {
			runtime.GC() // a sync.Pool keeps its buffers for one more collection
		}
		if policy.trim(live, allocated) || release {
			debug.FreeOSMemory()
		}
	}
}
