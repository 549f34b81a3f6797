package serve

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// By default the heap grows to twice the live data. From largeHeap on it may grow only by
	// half. A smaller heap would save little, and be collected too often.
	largeHeap        = 24 << 20
	smallHeapPercent = 100
	largeHeapPercent = 50

	// The server is quiet during a period of quietPeriod seconds in which it allocates less
	// than quietBytes. After quietPeriods of them the value cache has expired.
	quietPeriod  = 5
	quietPeriods = 20
	quietBytes   = 8 << 20
)

// heapPolicy decides when the garbage collector runs.
type heapPolicy struct {
	seconds   int
	allocated uint64 // at the start of the period
	quiet     int    // consecutive quiet periods
}

// step is called every second with the live heap and the sum of all allocations. It returns
// the GOGC to use, and whether to return free memory to the operating system now.
func (p *heapPolicy) step(live, allocated uint64) (percent int, release bool) {
	percent = smallHeapPercent
	if live >= largeHeap {
		percent = largeHeapPercent
	}
	if p.seconds++; p.seconds%quietPeriod != 0 {
		return percent, false
	}
	if p.quiet++; allocated-p.allocated >= quietBytes {
		p.quiet = 0
	}
	p.allocated = allocated
	return percent, p.quiet == quietPeriods
}

// manageHeap applies a heapPolicy until done is closed. Go itself takes several minutes to
// return the memory of a burst. The variable GOGC overrides the percentage.
func manageHeap(done <-chan struct{}) {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
	var policy heapPolicy
	current := smallHeapPercent
	for tick := time.Tick(time.Second); ; {
		select {
		case <-tick:
		case <-done:
			return
		}
		metrics.Read(samples)
		percent, release := policy.step(samples[0].Value.Uint64(), samples[1].Value.Uint64())
		if percent != current && os.Getenv("GOGC") == "" {
			current = percent
			debug.SetGCPercent(percent)
		}
		if release {
			runtime.GC() // a sync.Pool keeps its buffers for one more collection
			debug.FreeOSMemory()
		}
	}
}
