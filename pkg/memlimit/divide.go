package memlimit

import (
	"math"
	"math/bits"
)

// Parts are the bounds of those who hold much memory, in bytes.
type Parts struct {
	// Collector is the limit for Go's collector, which keeps the program below it. It
	// does not see SQLite's memory, the kernel's buffers and the program's file.
	Collector int64

	Values    int64 // that the store caches
	Grown     int64 // to which that may grow with the data
	Queue     int64 // writes that wait for the log
	Previous  int64 // previous values for the events of one batch
	Requests  int64 // large requests under way
	Responses int64 // large responses under way
	Response  int64 // the largest one
	Bodies    int64 // JSON requests under way
	Replies   int64 // large JSON responses under way

	Events int64 // that watch clients have not read
	Stream int64 // of them, those of one client
	Recent int64 // events kept for watchers that come late
}

const (
	mib = 1 << 20

	// Least is the smallest limit that is of use: what an idle server takes, and
	// a little for requests.
	Least = 48 * mib

	// outside is the memory that the collector does not see, beside a sixteenth of the
	// limit. More than half of it is the program's file.
	outside = 40 * mib
)

// full are the parts where there is memory enough.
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
	Recent:    16 * mib,
}

// Divide returns the parts of a limit; 0 and less mean that there is no limit. The
// parts are not all full at the same time. What they leave of the collector's part is
// for the index of the keys, for connections and for garbage: without room for garbage
// the collector would run all the time.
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
		Values:    min(free/8, full.Values),
		Grown:     free / 8,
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

// Around returns the limit of which the collector has that part.
func Around(collector int64) int64 {
	if collector > math.MaxInt64/2 {
		return 0
	}
	return (collector + outside) / 15 * 16
}
