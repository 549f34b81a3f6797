package ticket

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"

	"google.golang.org/protobuf/proto"
)

// Book is the follower's side: it issues tickets, and settles them from the entries that its node applies. It belongs to
// one opening of the log, and must be told of every entry after that, in order.
type Book struct {
	sender uint64
	values ValuesFunc

	mu     sync.Mutex
	last   uint64            // mu; the number of the newest ticket
	open   map[uint64]*Claim // mu; by number, until they are closed
	ended  bool              // mu; no more entries will be applied
	index  uint64            // mu; of the newest entry
	term   uint64            // mu; of that entry
	unsure bool              // mu; a batch of that term came without its list of receipts

	withdrawn Ticket // mu; the leader has confirmed that it admits no tickets up to this one
	until     uint64 // mu; their receipts are at this index or before it; 0 once it is applied
}

// Claim is a ticket whose outcome its Book looks for. The Book's mu guards the unexported fields.
type Claim struct {
	Ticket
	book *Book

	settled bool
	receipt receipt
	err     error

	decided chan struct{} // made by Await; closed when the claim is settled
	closed  chan struct{} // made by Readers; closed by Close
}

// NewBook returns the book of a log whose values the function reads.
func NewBook(values ValuesFunc) *Book {
	return &Book{sender: rand.Uint64(), values: values, open: map[uint64]*Claim{}}
}

// Issue returns a ticket for the leader of term. The caller sends it with one request, once, and closes the claim.
func (b *Book) Issue(term uint64) *Claim {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last++
	c := &Claim{Ticket: Ticket{Term: term, Sender: b.sender, Number: b.last}, book: b}
	b.open[c.Number] = c
	switch {
	case b.ended:
		c.settle(ErrUnknown)
	case term < b.term:
		c.settle(ErrLost)
	}
	return c
}

// Close releases the claim.
func (c *Claim) Close() {
	c.book.mu.Lock()
	defer c.book.mu.Unlock()
	delete(c.book.open, c.Number)
	if c.closed != nil {
		close(c.closed)
	}
}

// Await gives up on the leader's answer, and waits for the log's. It returns nil if the write is applied, and response is
// then filled. Otherwise the error is ErrLost or ErrUnknown. Call it at most once.
func (c *Claim) Await(ctx context.Context, response proto.Message) error {
	c.book.mu.Lock()
	c.decided = make(chan struct{})
	if c.settled {
		close(c.decided)
	}
	c.book.mu.Unlock()
	select {
	case <-c.decided:
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrUnknown, ctx.Err())
	}
	if c.err != nil {
		return c.err
	}
	if err := c.receipt.decode(ctx, response, c.book.values); err != nil {
		return fmt.Errorf("%w: %w", ErrUnknown, err)
	}
	return nil
}

// settle sets the outcome, unless there is one.
func (c *Claim) settle(err error) {
	if c.settled {
		return
	}
	c.settled, c.err = true, err
	if c.decided != nil {
		close(c.decided)
	}
}

// Deliver takes the receipts of a batch that has taken effect in an entry of term. If the entry has no list of receipts,
// not even an empty one, a node of an older release may have dropped it. The batch could then hold any write.
func (b *Book) Deliver(term uint64, receipts []byte, listed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.enter(term)
	if err := eachReceipt(receipts, b.deliver); err != nil || !listed {
		b.unsure = true
	}
}

// Applied says that an entry is applied, and that its receipts are delivered.
func (b *Book) Applied(index, term uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.enter(term)
	b.index = index
	b.loseWithdrawn()
}

// enter settles the claims of earlier terms: no log has an entry of these after one of term.
func (b *Book) enter(term uint64) {
	if term != b.term {
		b.lose(func(c *Claim) bool { return c.Term < term })
		b.term, b.unsure = term, false
	}
}

func (b *Book) deliver(r receipt) {
	if r.Sender != b.sender {
		return
	}
	if c := b.open[r.Number]; c != nil && !c.settled {
		c.receipt = r
		c.settle(nil)
	}
}

// lose settles claims whose receipts can no longer appear.
func (b *Book) lose(which func(*Claim) bool) {
	for _, c := range b.open {
		switch {
		case !which(c):
		case b.unsure && c.Term == b.term:
			c.settle(ErrUnknown)
		default:
			c.settle(ErrLost)
		}
	}
}

// Withdrawal returns the newest ticket of term that Await waits for. The node asks the leader to withdraw it, and asks
// again until it can call Withdrawn.
func (b *Book) Withdrawal(term uint64) (newest Ticket, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.open {
		if c.decided != nil && !c.settled && c.Term == term && c.Number > newest.Number {
			newest, ok = c.Ticket, true
		}
	}
	return newest, ok
}

// Withdrawn records the leader's answer: no entry after index has a receipt for t, or for an earlier ticket of its term.
func (b *Book) Withdrawn(t Ticket, index uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.until != 0 { // a node that lags would never reach an index that keeps moving
		return
	}
	b.withdrawn, b.until = t, index
	b.loseWithdrawn()
}

func (b *Book) loseWithdrawn() {
	if b.until != 0 && b.index >= b.until {
		b.lose(func(c *Claim) bool { return b.withdrawn.covers(c.Ticket) })
		b.until = 0
	}
}

// End says that no more entries will be applied, as when a snapshot replaces the log.
func (b *Book) End() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ended = true
	for _, c := range b.open {
		c.settle(ErrUnknown)
	}
}

// Readers returns a channel for each delivered receipt that refers to values. It is closed when they are not needed any more.
func (b *Book) Readers() (closed []<-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.open {
		if c.receipt.references == 0 {
			continue
		}
		if c.closed == nil {
			c.closed = make(chan struct{})
		}
		closed = append(closed, c.closed)
	}
	return closed
}
