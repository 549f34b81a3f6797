package raftlog

import (
	"bytes"
	"context"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/keelson-io/keelson/internal/cluster/ticket"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// This file connects the log to package ticket, which has the rules for forwarded writes.

// receiptsField is the protobuf field of an entry that has the receipts of its batch. Raft does not define it, so
// older releases ignore it, whereas they would reject further bytes in the entry's data.
const receiptsField protowire.Number = 1000

// Tickets is for keelson's own use.
func (l *Log) Tickets() *ticket.Book { return l.tickets }

// entryOf returns the entry for a batch.
func entryOf(batch *eventlog.Batch) *raftpb.Entry {
	e := &raftpb.Entry{Data: eventlog.AppendBatch(nil, batch)}
	field := make([]byte, 0, protowire.SizeTag(receiptsField)+protowire.SizeBytes(len(batch.Receipts)))
	field = protowire.AppendTag(field, receiptsField, protowire.BytesType)
	e.ProtoReflect().SetUnknown(protowire.AppendBytes(field, batch.Receipts))
	return e
}

// receiptsOf returns the receipts in e, and whether it has the field.
func receiptsOf(e *raftpb.Entry) (receipts []byte, listed bool) {
	fields := e.ProtoReflect().GetUnknown()
	number, kind, n := protowire.ConsumeTag(fields)
	if n < 0 || number != receiptsField || kind != protowire.BytesType {
		return nil, false
	}
	receipts, n = protowire.ConsumeBytes(fields[n:])
	return receipts, n >= 0
}

// entryBytes returns the size of the unpacked batch and the receipts in e.
func entryBytes(e *raftpb.Entry) uint64 {
	receipts, _ := receiptsOf(e)
	return uint64(eventlog.UnpackedLen(e.Data) + len(receipts))
}

// valuesPerRead bounds one read of the values that a receipt refers to.
const valuesPerRead = 1000

func (l *Log) referencedValues(ctx context.Context, seqs []int64) (values [][]byte, err error) {
	for part := range slices.Chunk(seqs, valuesPerRead) {
		read, err := l.Values(ctx, part, nil)
		if err != nil {
			return nil, err
		}
		values = append(values, read...)
	}
	return values, nil
}

// awaitReaders waits until records that a compaction has freed may be deleted. Only the receipts up to that compaction
// can refer to them.
func (l *Log) awaitReaders(ctx context.Context) error {
	l.applied.mu.Lock() // the store can see a batch before its receipts are delivered
	readers := l.tickets.Readers()
	l.applied.mu.Unlock()
	for _, done := range readers {
		select {
		case <-done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// A withdrawal travels like a question for the commit index (read.go). Its context is this prefix and the ticket.
var withdrawalPrefix = []byte("withdraw ")

func withdrawalOf(m *raftpb.Message) (t ticket.Ticket, ok bool) {
	encoded, ok := bytes.CutPrefix(m.GetContext(), withdrawalPrefix)
	if !ok {
		return t, false
	}
	t, _, err := ticket.Parse(encoded)
	return t, err == nil
}

// askWithdrawal asks the leader to withdraw the tickets whose answers are lost. The loop calls it once in a tick.
func (l *Log) askWithdrawal() {
	s := l.node.status.Load()
	if s.Leader == raft.None || s.Leads {
		return
	}
	if t, ok := l.tickets.Withdrawal(s.Term); ok {
		l.node.transport.Send([]*raftpb.Message{{
			Type: raftpb.MsgReadIndex.Enum(), From: &s.ID, To: &s.Leader, Context: t.Append(bytes.Clone(withdrawalPrefix)),
		}})
	}
}

// stepWithdrawal takes a request to withdraw t, or the leader's answer.
func (l *Log) stepWithdrawal(m *raftpb.Message, t ticket.Ticket) {
	if m.GetType() == raftpb.MsgReadIndexResp {
		l.tickets.Withdrawn(t, m.GetIndex())
		return
	}
	l.node.inputs.put(func(raw *raft.RawNode) {
		s := raw.BasicStatus()
		if s.RaftState != raft.StateLeader || s.GetTerm() != t.Term {
			return // the next term decides
		}
		if !l.proposals.withdraw(t) {
			return // the sender asks again
		}
		l.node.transport.Send([]*raftpb.Message{{
			Type: raftpb.MsgReadIndexResp.Enum(), From: &s.ID, To: m.From, Context: m.Context, Index: s.Commit,
		}})
	})
}
