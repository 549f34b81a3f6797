package memlimit

import (
	"math"
	"math/bits"
)

// Parts are the budgets of the largest consumers of memory, in bytes.
type Parts struct {
	// Collector is the limit of Go's garbage collector, which does not see SQLite's memory,
	// kernel buffers or the executable.
	Collector int64

	Values    int64 // the store's value cache
	Grown     int64 // equal to Values: the cache does not grow with the data
	Queue     int64 // writes that wait for the log
	Previous  int64 // previous values for the events of one batch
	Requests  int64 // large requests in flight
	Responses int64 // large responses in flight
	Response  int64 // the largest single response
	Bodies    int64 // JSON requests in flight
	Replies   int64 // large JSON responses in flight

	Events int64 // events that watch clients have not read
	Stream int64 // the share of Events for one client
	Recent int64 // events kept for watchers that start in the past
}

const (
	mib = 1 << 20

	// Least is the smallest useful limit: enough for an idle server and a few requests.
	Least = 48 * mib

	// outside is the memory that the garbage collector does not see, in addition to a
	// sixteenth of the limit. The executable accounts for more than half of it.
	outside = 40 * mib

	// values is the size of the value cache if a limit is known. Other values come from
	// the page cache or the database server, whose memory the kernel can reclaim.
	values = 32 * mib
)

// full are the budgets without a memory limit.
var full = Parts{
	Collector: math.MaxInt64,
	Values:    64 * mib,
	Grown:     64 * mib,
	Queue:     128 * mib,
	Previous:  64 * mib,
	Requests:  256 * mib,
	Responses: 512 * mib,
	Response:  math.MaxInt64,
	Bodies:    64 * mib,
	Replies:   512 * mib,
	Events:    128 * mib,
	Stream:    4 * mib,
	Recent:    2 * mib,
}

// Divide returns the budgets for a limit; zero or less means no limit. The budgets are not
// all exhausted at once. The rest of the garbage collector's limit is for the key index,
// connections and garbage; without that headroom it would run constantly.
//
// A 32-bit program always has a limit: its address space.
func Divide(limit int64) Parts { return divide(limit, bits.UintSize) }

// addressSpace32 is the memory that a 32-bit program can count on. Its kernel leaves it 2
// to 4 GiB of addresses, and Go's heap cannot fill them without gaps.
const addressSpace32 = 1536 * mib

func divide(limit int64, addressBits int) Parts {
	if addressBits == 32 && (limit <= 0 || limit > addressSpace32) {
		limit = addressSpace32
	}
	if limit <= 0 {
		return full
	}
	free := max(limit-limit/16-outside, limit/4)
	return Parts{
		Collector: free,
		Values:    min(free/8, values),
		Grown:     min(free/8, values),
		Queue:     min(free/16, full.Queue),
		Previous:  min(free/32, full.Previous),
		Requests:  min(free/8, full.Requests),
		Responses: min(free/4, full.Responses),
		Response:  free / 2,
		Bodies:    min(free/32, full.Bodies),
		Replies:   min(free/16, full.Replies),
		Events:    min(free/16, full.Events),
		Stream:    min(free/64, full.Stream),
		Recent:    min(free/64, full.Recent),
	}
}

// Around returns the memory limit for which Divide gives the garbage collector this limit.
func Around(collector int64) int64 {
	if collector > math.MaxInt64/2 {
		return 0
	}
	return (collector + outside) / 15 * 16
}
