// Package outbox delivers optional output, such as log lines, without letting its reader block the server.
//
// A sender waits for its message while the reader keeps up, so that a crash loses nothing. Otherwise
// messages queue up. A full queue drops the oldest ones, because the newest explain an exit.
package outbox

import (
	"sync"
	"time"
)

const (
	maxBytes = 1 << 20
	overhead = 128 // bytes that a message takes besides its text

	// A sender waits at most for patience, which is well below the default election timeout. In the long
	// run, all senders together wait for at most 1/waitShare of the time.
	patience  = 250 * time.Millisecond
	waitShare = 20

	// Flush waits for the whole queue, and then only for its last messages.
	flushAll     = time.Second
	flushLast    = 4 * time.Second
	lastMessages = 10
)

// Queue delivers messages to one reader, in order. The zero value is ready to use.
type Queue struct {
	// OnDrop, if set, is called for each message that is dropped or fails. It must not block.
	OnDrop func()
	// Report, if set, tells the reader how many messages are missing before the next one.
	Report func(dropped int) error

	sending sync.Mutex
	repaid  time.Time // when the past waits are within their share again; guarded by sending

	mu sync.Mutex
	// Guarded by mu.
	waiting    []message
	bytes      int
	unreported int
	drained    chan struct{} // closed when drain returns; nil while it does not run
}

type message struct {
	bytes   int
	deliver func() error
}

// Send queues a message of the given size.
func (q *Queue) Send(bytes int, deliver func() error) {
	q.sending.Lock()
	defer q.sending.Unlock()
	began := time.Now()
	debt := max(q.repaid.Sub(began), 0)
	if idle := q.push(message{bytes + overhead, deliver}); idle && debt < waitShare*patience {
		q.wait(patience)
		q.repaid = began.Add(debt + waitShare*min(time.Since(began), patience))
	}
}

// Flush waits until the queue is empty, but for 5 s at most.
func (q *Queue) Flush() {
	q.wait(flushAll)
	q.mu.Lock()
	for len(q.waiting) > lastMessages {
		q.pop()
		q.countDrop()
	}
	q.mu.Unlock()
	q.wait(flushLast)
}

// push reports whether all earlier messages were delivered.
func (q *Queue) push(m message) (idle bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.waiting) > 0 && q.bytes+m.bytes > maxBytes {
		q.pop()
		q.countDrop()
	}
	q.waiting = append(q.waiting, m)
	q.bytes += m.bytes
	if q.drained != nil {
		return false
	}
	q.drained = make(chan struct{})
	go q.drain() // may outlive Flush, since a blocked write cannot be interrupted
	return true
}

// pop needs mu.
func (q *Queue) pop() message {
	m := q.waiting[0]
	q.waiting[0] = message{}
	q.waiting = q.waiting[1:]
	q.bytes -= m.bytes
	return m
}

// countDrop needs mu.
func (q *Queue) countDrop() {
	q.unreported++
	if q.OnDrop != nil {
		q.OnDrop()
	}
}

func (q *Queue) drain() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.waiting) > 0 {
		m, missing := q.pop(), q.unreported
		q.mu.Unlock()
		reported := missing > 0 && q.Report != nil && q.Report(missing) == nil
		err := m.deliver()
		q.mu.Lock()
		if reported {
			q.unreported -= missing
		}
		if err != nil {
			q.countDrop()
		}
	}
	close(q.drained)
	q.drained, q.waiting = nil, nil
}

func (q *Queue) wait(limit time.Duration) {
	q.mu.Lock()
	drained := q.drained
	q.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-time.After(limit):
	}
}
