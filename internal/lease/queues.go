package lease

import "github.com/keelson-io/keelson/internal/base/share"

const (
	// keysPerRound bounds the keys that one round deletes, so that no write waits long behind it. The keys of a lease
	// go in one revision, so a larger lease exceeds it.
	keysPerRound = 1000
	// fewKeys is the most that a lease of a lock or a session is expected to have.
	fewKeys = 5
)

// backlog has the leases that have expired. Owners take turns, and leases with few keys have a queue of their own:
// while thousands of other leases or keys expire, a lock still ends in time.
type backlog struct {
	keys         func(id int64) int
	small, large share.Turns[uint64, *entry]
	next         *entry // of large; it did not fit in the last round
}

func (b *backlog) push(e *entry) {
	if b.keys(e.id) <= fewKeys {
		b.small.Push(e.owner, e)
	} else {
		b.large.Push(e.owner, e)
	}
}

// round takes out at most limit leases to revoke together, and discards those that no longer exist.
func (b *backlog) round(limit int, exists func(*entry) bool) (round []*entry) {
	// Large leases leave half of the round to small ones, but the first is taken whatever its size.
	for keys := 0; len(round) < max(1, limit/2); b.next = nil {
		if b.next == nil {
			b.next, _ = b.large.Pop()
		}
		if b.next == nil {
			break
		}
		if !exists(b.next) {
			continue
		}
		if keys += b.keys(b.next.id); keys > keysPerRound && len(round) > 0 {
			break
		}
		round = append(round, b.next)
	}
	for len(round) < limit && !b.small.Empty() {
		if e, _ := b.small.Pop(); exists(e) {
			round = append(round, e)
		}
	}
	return round
}

// dueHeap orders leases by due; it implements heap.Interface.
type dueHeap []*entry

func (h dueHeap) Len() int           { return len(h) }
func (h dueHeap) Less(i, j int) bool { return h[i].due < h[j].due }
func (h dueHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *dueHeap) Push(x any) {
	e := x.(*entry)
	e.index = len(*h)
	*h = append(*h, e)
}

func (h *dueHeap) Pop() any {
	old := *h
	n := len(old) - 1
	e := old[n]
	old[n] = nil
	*h = old[:n]
	e.index = -1
	return e
}
