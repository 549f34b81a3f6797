// Package ticket lets the Raft log decide what became of a forwarded write whose answer was lost, so that the write is
// applied exactly once.
//
//	follower                            leader
//	Book.Issue ── request, ticket ───▶  the store adds a receipt to the batch
//	                                    Gate.Admit: only in the ticket's term
//	Book.Applied ◀── Raft entry: batch and receipts
//
// A ticket is valid in one term. A write that changes something leaves a receipt, with its response, in the same entry
// as its records. So a follower that gets no answer reads its own log:
//
//   - It applies the receipt: the write is done, and the receipt has its response.
//   - It applies an entry of a later term first: the write will never be applied, and may be sent again.
//
// If only the link broke, the term may last for days. The follower then withdraws its tickets. The leader admits them no
// more, and names an index after which they cannot appear.
//
// A write that changed nothing has no receipt. Sending it again is correct, because nobody has seen its first response.
//
// Memory is bounded by the requests in flight: no node remembers a request after its client has been answered.
package ticket

import (
	"context"
	"encoding/binary"
	"errors"
)

// Ticket names one attempt to forward a write. The zero value is no ticket.
type Ticket struct {
	Term   uint64 // the only one in which the write may be committed
	Sender uint64 // random for each Book
	Number uint64 // from 1
}

// MaxBytes is the largest size of an encoded ticket.
const MaxBytes = 3 * binary.MaxVarintLen64

// Append appends the encoding of t to dst.
func (t Ticket) Append(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, t.Term)
	dst = binary.AppendUvarint(dst, t.Sender)
	return binary.AppendUvarint(dst, t.Number)
}

// Parse decodes the ticket at the start of src, and returns what follows it.
func Parse(src []byte) (t Ticket, rest []byte, err error) {
	for _, field := range [...]*uint64{&t.Term, &t.Sender, &t.Number} {
		var n int
		if *field, n = binary.Uvarint(src); n <= 0 {
			return Ticket{}, nil, errDamaged
		}
		src = src[n:]
	}
	return t, src, nil
}

// covers reports whether withdrawing t also withdraws other.
func (t Ticket) covers(other Ticket) bool {
	return t.Term == other.Term && t.Sender == other.Sender && t.Number >= other.Number
}

var (
	// ErrLost: the write was not applied and never will be. It may be sent again.
	ErrLost = errors.New("the forwarded write was not committed")
	// ErrUnknown: the log does not show what became of the write, or has no response for it.
	ErrUnknown = errors.New("the outcome of the forwarded write is unknown")
	// ErrExpired: the ticket's term has ended, or its sender has withdrawn it.
	ErrExpired = errors.New("the node that forwarded a write no longer waits for this leader")

	errDamaged = errors.New("a ticket or a receipt is damaged")
)

type contextKey struct{}

// With returns the context of a request that came with t. The ticket travels to the store as the caller's rights do,
// because gRPC's handlers take only a context and the request.
func With(ctx context.Context, t Ticket) context.Context {
	return context.WithValue(ctx, contextKey{}, t)
}

// From returns the ticket of a request, if it has one.
func From(ctx context.Context) (Ticket, bool) {
	t, ok := ctx.Value(contextKey{}).(Ticket)
	return t, ok
}
