package sharedtest

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// compactWaits: Compact does not delete what another running instance has not read.
func (s *Suite[L]) compactWaits(t *testing.T) {
	log, other := s.Opened(t, t.Name()), s.Opened(t, t.Name())
	head := eventlog.Head{}
	AppendPut(t, log, &head, "a")
	AppendPut(t, log, &head, "a")
	b := Put(head, "")
	b.Records[0] = eventlog.Record{Seq: 3, Position: 3, Kind: eventlog.KindCompact, Revision: eventlog.Revision{Main: 2}}
	if err := log.Append(context.Background(), &b); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
	defer cancel()
	if err := log.Compact(ctx, []int64{1}); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("Compact of what another has not read: %v, want it to wait", err)
	}
	if tail, err := other.Tail(context.Background(), 0, 10); err != nil || len(tail) != 3 {
		t.Fatalf("Tail: %d batches, %v, want 3", len(tail), err)
	}
	if err := other.Report(); err != nil {
		t.Fatal(err)
	}
	if read, err := log.Behind(true); err != nil || read != 3 { // so Compact need not wait for the report to expire
		t.Fatalf("the other instance has reported %d, want 3: %v", read, err)
	}
	if err := log.Compact(testaid.Context(t), []int64{1}); err != nil {
		t.Fatalf("Compact: %v", err)
	}
	if _, err := log.Values(context.Background(), []int64{1}, nil); !errors.Is(err, eventlog.ErrCompacted) {
		t.Errorf("Values: %v, want ErrCompacted", err)
	}
}

// manyLargeValues: values that are too large for one answer come in several.
func (s *Suite[L]) manyLargeValues(t *testing.T) {
	const n, size = 25, 1 << 20
	log := s.Opened(t, t.Name())
	head, seqs := eventlog.Head{}, []int64(nil)
	for i := range n {
		b := Put(head, "k")
		b.Records[0].Value = []byte(strings.Repeat(string(rune('a'+i)), size))
		if err := log.Append(context.Background(), &b); err != nil {
			t.Fatal(err)
		}
		head = after(head, 1)
		seqs = append([]int64{head.Seq}, seqs...)
	}
	values, err := log.Values(context.Background(), seqs, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i, value := range values {
		if want := byte('a' + n - 1 - i); len(value) != size || value[0] != want {
			t.Errorf("value %d has %d bytes and begins with %q, want %d and %q", i, len(value), value[:1], size, want)
		}
	}
	if _, err := log.Values(context.Background(), append(seqs, head.Seq+1), nil); !errors.Is(err, eventlog.ErrCompacted) {
		t.Errorf("Values with one that is not there: %v, want ErrCompacted", err)
	}
	var got int
	for after := eventlog.Position(0); after < head.Position; after = eventlog.Position(got) {
		tail, err := log.Tail(context.Background(), after, 1000)
		if err != nil || len(tail) == 0 {
			t.Fatalf("Tail(%d): %d batches, %v", after, len(tail), err)
		}
		got += len(tail)
	}
}
