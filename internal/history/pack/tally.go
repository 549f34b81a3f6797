package pack

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Tally counts the writes of one writer to the keys of one directory, such as the Leases of a namespace.
type Tally struct {
	Key          string // one of the keys
	Writer       string
	Revision     int64 // of the first write
	Count, Bytes int64
	First, Last  int64 // Unix times; 0 if unknown
}

// Tallies has a Tally for each directory and writer.
type Tallies map[[2]string]*Tally

// Count adds one write.
func (all Tallies) Count(key string, v *Version) {
	all.Add(Tally{key, v.Writer, v.Revision, 1, int64(len(key)) + int64(v.Size), v.Time, v.Time})
}

// Add adds several writes.
func (all Tallies) Add(more Tally) {
	id := [2]string{more.Key[:strings.LastIndexByte(more.Key, '/')+1], more.Writer}
	t := all[id]
	if t == nil {
		all[id] = new(more)
		return
	}
	t.Revision = min(t.Revision, more.Revision)
	t.Count += more.Count
	t.Bytes += more.Bytes
	t.First = cmp.Or(min(t.First, more.First), t.First, more.First)
	t.Last = max(t.Last, more.Last)
}

// Sorted returns the tallies by key and writer.
func (all Tallies) Sorted() []*Tally {
	return slices.SortedFunc(maps.Values(all), func(a, b *Tally) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Writer, b.Writer))
	})
}

// tallyRevision marks the record that carries tallies in a plain segment. Every release skips
// records whose revision is ahead of the data.
const tallyRevision = math.MaxInt64

// Record returns the tallies as a record for a plain segment.
func (all Tallies) Record() *eventlog.Record {
	return &eventlog.Record{Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: tallyRevision}, Value: all.encode()}
}

func (all Tallies) encode() (data []byte) {
	for _, t := range all.Sorted() {
		data = appendText(appendText(data, t.Key), t.Writer)
		data = appendNumbers(data, t.Revision, t.Count, t.Bytes, t.First, t.Last)
	}
	return data
}

func decodeTallies(data []byte, fn func(Tally)) error {
	in := input{data: data}
	for len(in.data) > 0 {
		fn(Tally{string(in.text()), string(in.text()), in.number(), in.number(), in.number(), in.number(), in.number()})
	}
	return in.err
}
