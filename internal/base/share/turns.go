package share

// Turns is a queue in which users take turns: somebody who puts in a thousand things
// holds up each of the others by one. Those of one user stay in order. U names users. The
// zero value is an empty queue. It has no lock.
type Turns[U comparable, T any] struct {
	waiting map[U][]T
	order   []U // users with something in waiting, the next one first
}

// Push puts in v for who.
func (t *Turns[U, T]) Push(who U, v T) {
	if t.waiting == nil {
		t.waiting = make(map[U][]T)
	}
	if len(t.waiting[who]) == 0 {
		t.order = append(t.order, who)
	}
	t.waiting[who] = append(t.waiting[who], v)
}

// Pop takes out the oldest thing of the user whose turn it is. It returns false if the
// queue is empty.
func (t *Turns[U, T]) Pop() (v T, ok bool) {
	if t.Empty() {
		return v, false
	}
	who := t.order[0]
	t.order = t.order[1:]
	var none T
	mine := t.waiting[who]
	v, mine[0] = mine[0], none // the array must not keep v
	if mine = mine[1:]; len(mine) == 0 {
		delete(t.waiting, who)
		return v, true
	}
	t.waiting[who] = mine
	t.order = append(t.order, who)
	return v, true
}

// Empty reports whether nothing is in the queue.
func (t *Turns[U, T]) Empty() bool { return len(t.order) == 0 }
