package ticket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

func values(_ context.Context, seqs []int64) (read [][]byte, _ error) {
	for _, seq := range seqs {
		read = append(read, fmt.Append(nil, "value ", seq))
	}
	return read, nil
}

func receiptOf(t Ticket) []byte {
	return AppendReceipt(nil, t, 1, &pb.PutResponse{Header: &pb.ResponseHeader{Revision: 7}}, nil)
}

var errOpen = errors.New("not settled")

func (c *Claim) outcome() error {
	if !c.settled {
		return errOpen
	}
	return c.Await(context.Background(), new(pb.PutResponse))
}

// TestOutcomes has the rules for a ticket of term 5, with an earlier ticket beside it.
func TestOutcomes(t *testing.T) {
	earlier := func(t Ticket) Ticket { return Ticket{t.Term, t.Sender, t.Number - 1} }
	for name, c := range map[string]struct {
		then func(*Book, Ticket)
		want error
	}{
		"its receipt":              {func(b *Book, t Ticket) { b.Deliver(5, receiptOf(t), true) }, nil},
		"another receipt":          {func(b *Book, t Ticket) { b.Deliver(5, receiptOf(earlier(t)), true) }, errOpen},
		"another sender's receipt": {func(b *Book, t Ticket) { b.Deliver(5, receiptOf(Ticket{5, t.Sender + 1, t.Number}), true) }, errOpen},
		"the start of its term":    {func(b *Book, _ Ticket) { b.Applied(1, 5) }, errOpen},
		"a later term":             {func(b *Book, _ Ticket) { b.Applied(1, 6) }, ErrLost},
		"the end of the log":       {func(b *Book, _ Ticket) { b.End() }, ErrUnknown},
		"its receipt, then a later term and the end": {func(b *Book, t Ticket) {
			b.Deliver(5, receiptOf(t), true)
			b.Applied(2, 6)
			b.End()
		}, nil},
		"a batch without a list": {func(b *Book, _ Ticket) {
			b.Deliver(5, nil, false)
			b.Applied(2, 6)
		}, ErrUnknown},
		"a damaged list": {func(b *Book, t Ticket) {
			b.Deliver(5, receiptOf(t)[:3], true)
			b.Applied(2, 6)
		}, ErrUnknown},
		"a batch without a list in an earlier term": {func(b *Book, _ Ticket) {
			b.Deliver(4, nil, false)
			b.Applied(2, 6)
		}, ErrLost},
		"a batch without a list in a later term": {func(b *Book, _ Ticket) { b.Deliver(6, nil, false) }, ErrLost},
		"withdrawn, before the index": {func(b *Book, t Ticket) {
			b.Withdrawn(t, 3)
			b.Applied(2, 5)
		}, errOpen},
		"withdrawn, at the index": {func(b *Book, t Ticket) {
			b.Withdrawn(t, 3)
			b.Withdrawn(t, 4) // a repeated answer does not move it
			b.Applied(3, 5)
		}, ErrLost},
		"withdrawn, after the index": {func(b *Book, t Ticket) {
			b.Applied(3, 5)
			b.Withdrawn(t, 3)
		}, ErrLost},
		"an earlier ticket is withdrawn": {func(b *Book, t Ticket) {
			b.Withdrawn(earlier(t), 3)
			b.Applied(3, 5)
		}, errOpen},
		"a ticket of an earlier process is withdrawn": {func(b *Book, t Ticket) {
			b.Withdrawn(Ticket{5, t.Sender + 1, t.Number}, 3)
			b.Applied(3, 5)
		}, errOpen},
	} {
		b := NewBook(values)
		before, claim := b.Issue(5), b.Issue(5)
		c.then(b, claim.Ticket)
		if got := claim.outcome(); !errors.Is(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
		before.Close()
		claim.Close()
		if len(b.open) > 0 {
			t.Errorf("%s: the book keeps closed claims", name)
		}
	}
}

func TestLateTickets(t *testing.T) {
	b := NewBook(values)
	b.Applied(1, 6)
	if got := b.Issue(5).outcome(); !errors.Is(got, ErrLost) {
		t.Errorf("a ticket for a term that is over: %v", got)
	}
	b.End()
	if got := b.Issue(6).outcome(); !errors.Is(got, ErrUnknown) {
		t.Errorf("a ticket of a log that has ended: %v", got)
	}
}

func TestGate(t *testing.T) {
	var g Gate
	g.Withdraw(Ticket{5, 1, 10})
	g.Withdraw(Ticket{5, 1, 3}) // late
	for _, c := range []struct {
		term   uint64
		ticket Ticket
		want   error
	}{
		{5, Ticket{5, 1, 11}, nil},
		{5, Ticket{5, 2, 10}, nil},
		{5, Ticket{5, 1, 10}, ErrExpired},
		{5, Ticket{5, 1, 4}, ErrExpired},
		{7, Ticket{5, 1, 11}, ErrExpired},
		{7, Ticket{7, 1, 4}, nil},
	} {
		receipts := append(receiptOf(c.ticket), receiptOf(Ticket{c.term, 9, 1})...)
		if got := g.Admit(c.term, receipts); !errors.Is(got, c.want) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
	g.Withdraw(Ticket{7, 2, 1})
	if len(g.withdrawn) != 1 {
		t.Errorf("the gate keeps the withdrawals of an earlier term: %v", g.withdrawn)
	}
}

// TestValuesStayOutOfReceipts: the log has them already, and keeps them until the receipt is read.
func TestValuesStayOutOfReceipts(t *testing.T) {
	var references []Reference
	pair := func(seq int64) *mvccpb.KeyValue {
		kv := &mvccpb.KeyValue{Key: []byte("key"), ModRevision: seq, Value: fmt.Append(nil, "value ", seq)}
		references = append(references, Reference{seq, kv})
		return kv
	}
	nested := &pb.TxnResponse{Responses: []*pb.ResponseOp{
		{Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: &pb.DeleteRangeResponse{PrevKvs: []*mvccpb.KeyValue{pair(1), pair(300)}}}},
	}}
	want := &pb.TxnResponse{Succeeded: true, Responses: []*pb.ResponseOp{
		{Response: &pb.ResponseOp_ResponsePut{ResponsePut: &pb.PutResponse{PrevKv: pair(3)}}},
		{Response: &pb.ResponseOp_ResponsePut{ResponsePut: &pb.PutResponse{}}},
		{Response: &pb.ResponseOp_ResponseRange{ResponseRange: &pb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Key: []byte("keys only")}, pair(3)}}}},
		{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: nested}},
	}}
	b := NewBook(values)
	claim := b.Issue(1)
	receipts := AppendReceipt(nil, claim.Ticket, 1, want, references)
	if bytes.Contains(receipts, []byte("value")) {
		t.Errorf("the receipt has a value: %q", receipts)
	}
	b.Deliver(1, receipts, true)
	readers, got := b.Readers(), new(pb.TxnResponse)
	if err := claim.Await(t.Context(), got); err != nil || !proto.Equal(got, want) || len(readers) != 1 {
		t.Fatalf("got %v, %v and %d readers, want %v", got, err, len(readers), want)
	}
	claim.Close()
	<-readers[0]
}

func TestHugeResponseStaysOut(t *testing.T) {
	huge := &pb.DeleteRangeResponse{PrevKvs: []*mvccpb.KeyValue{{Key: make([]byte, responseBytes+10*recordBytes)}}}
	for records, want := range map[int]error{1: ErrUnknown, 11: nil} {
		b := NewBook(values)
		claim := b.Issue(1)
		b.Deliver(1, AppendReceipt(nil, claim.Ticket, records, huge, nil), true)
		if err := claim.Await(t.Context(), new(pb.DeleteRangeResponse)); !errors.Is(err, want) {
			t.Errorf("with %d records: got %v, want %v", records, err, want)
		}
	}
}

func FuzzReceipts(f *testing.F) {
	kv := &mvccpb.KeyValue{Key: []byte("key")}
	f.Add(AppendReceipt(receiptOf(Ticket{1, 2, 3}), Ticket{1, 2, 4}, 1, &pb.PutResponse{PrevKv: kv}, []Reference{{9, kv}}))
	f.Fuzz(func(t *testing.T, receipts []byte) {
		size := 0
		_ = eachReceipt(receipts, func(r receipt) { // damage is an error, never a panic
			size += len(r.response)
			_ = r.decode(t.Context(), new(pb.PutResponse), values)
		})
		if size > len(receipts) {
			t.Errorf("%d bytes hold responses of %d bytes", len(receipts), size)
		}
	})
}
