// Package deadlines has what one lessor leaves in the log for the next, so that a takeover does not renew every lease.
//
// A checkpoint says for how long leases have gone without a renewal. A lease that it does not list gets its full TTL. Only
// durations are recorded, so no clock is compared with another.
//
// Invariant: before a lessor acknowledges the renewal of a listed lease, it replaces the checkpoint. Older releases do not, so
// a checkpoint counts only for the term that directly follows its own.
package deadlines

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"time"
)

const (
	// Interval is the time between checkpoints. It is also the least age that is recorded, and its precision.
	Interval = 30 * time.Second

	// maxRuns bounds a checkpoint to about 10 KB. The youngest leases are left out until older ones have expired.
	maxRuns = 2000
)

// Keeper is the lessor's role in a datastore. Its methods are safe for concurrent use.
type Keeper interface {
	// Term returns the term that this server has just begun. Once it returns, the server has applied all earlier writes.
	Term(ctx context.Context) (Term, error)

	// Confirm reports whether this server still had the role at some moment after the call began. It trusts no clock.
	Confirm(ctx context.Context) (bool, error)
}

// Term is the time in which one server is the lessor. The number 0 means unknown.
type Term struct {
	Number   uint64
	Previous uint64 // matches no checkpoint if an older release may have been the lessor since
}

// Checkpoint is the ages of the leases that were not renewed in a term.
type Checkpoint struct {
	Term uint64
	Runs []Run // in order, without overlaps
}

// Run says that all leases whose grants have the seqs from First to Last have used up at least Age of their TTL.
type Run struct {
	First, Last int64
	Age         time.Duration
}

// Lease is what a checkpoint needs to know of a lease.
type Lease struct {
	Seq int64         // of its grant
	Age time.Duration // 0 if it must not be listed
}

// New returns the checkpoint of a term. leases must have all that exist, in any order; New sorts them.
func New(term uint64, leases []Lease) Checkpoint {
	slices.SortFunc(leases, func(a, b Lease) int { return cmp.Compare(a.Seq, b.Seq) })
	c := Checkpoint{Term: term}
	var oldest time.Duration // of the last run; 0 if a lease that is not listed has ended it
	for _, l := range leases {
		age := l.Age.Truncate(time.Second)
		switch {
		case age == 0:
			oldest = 0
		case age <= oldest && oldest-age < Interval:
			last := &c.Runs[len(c.Runs)-1]
			last.Last, last.Age = l.Seq, min(last.Age, age)
		case len(c.Runs) == maxRuns:
			return c
		default:
			c.Runs, oldest = append(c.Runs, Run{l.Seq, l.Seq, age}), age
		}
	}
	return c
}

// Age returns the age of the lease that the record seq has granted, or 0 if it is not listed.
func (c Checkpoint) Age(seq int64) time.Duration {
	i, _ := slices.BinarySearchFunc(c.Runs, seq, func(r Run, seq int64) int { return cmp.Compare(r.Last, seq) })
	if i == len(c.Runs) || seq < c.Runs[i].First {
		return 0
	}
	return c.Runs[i].Age
}

// Encode returns unsigned varints: the term, and for each run its distance from the previous one, Last - First, and the seconds.
func (c Checkpoint) Encode() []byte {
	data := binary.AppendUvarint(nil, c.Term)
	var last int64
	for _, r := range c.Runs {
		for _, n := range []int64{r.First - last, r.Last - r.First, int64(r.Age / time.Second)} {
			data = binary.AppendUvarint(data, uint64(n))
		}
		last = r.Last
	}
	return data
}

// Decode reverses Encode. It stops at zeros and at an incomplete run, so padding and missing data only leave leases out.
func Decode(data []byte) Checkpoint {
	next := func() uint64 {
		n, size := binary.Uvarint(data)
		data = data[max(size, 0):]
		return n
	}
	c := Checkpoint{Term: next()}
	for last := int64(0); ; {
		distance, length, seconds := int64(next()), int64(next()), int64(next())
		if seconds == 0 {
			return c
		}
		c.Runs = append(c.Runs, Run{last + distance, last + distance + length, time.Duration(seconds) * time.Second})
		last += distance + length
	}
}
