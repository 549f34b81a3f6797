package sharedtest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// race lets several instances append at once: each batch must be stored once, and
// positions, seqs and revisions must have no gaps.
func (s *Suite[L]) race(t *testing.T) {
	const instances, each = 4, 25
	var wg sync.WaitGroup
	for i := range instances {
		log := s.Opened(t, t.Name())
		wg.Go(func() {
			head := eventlog.Head{}
			for n := 0; n < each; {
				b := Put(head, fmt.Sprintf("%d/%d", i, n))
				err := log.Append(context.Background(), &b)
				if err == nil {
					n++
				} else if !errors.Is(err, eventlog.ErrStale) {
					t.Errorf("Append: %v", err)
					return
				}
				tail, err := log.Tail(context.Background(), head.Position, 1000)
				if err != nil {
					t.Errorf("Tail: %v", err)
					return
				}
				records := int64(len(tail)) // each batch has one record
				head = eventlog.Head{Position: head.Position + eventlog.Position(records), Seq: head.Seq + records, Revision: head.Revision + records}
			}
		})
	}
	wg.Wait()
	log := s.OpenLog(t, t.Name())
	defer log.Close()
	head, records := Load(t, log)
	if want := int64(instances * each); head.Seq != want || int64(head.Position) != want || head.Revision != want {
		t.Fatalf("the head is %+v, want %d each", head, want)
	}
	seen := make(map[string]bool)
	for i, r := range records {
		if seen[string(r.Key)] || r.Seq != int64(i+1) {
			t.Errorf("record %d is %+v", i, r)
		}
		seen[string(r.Key)] = true
	}
}

// terminated closes the connection of an Append that is waiting.
func (s *Suite[L]) terminated(t *testing.T) {
	log := s.Opened(t, t.Name())
	head := eventlog.Head{}
	AppendPut(t, log, &head, "a")
	release := s.Server.HoldHead(t, t.Name())
	defer release()
	b := Put(head, "b")
	result := make(chan error, 1)
	go func() { result <- log.Append(context.Background(), &b) }()
	s.Server.Terminate(t, t.Name())
	if err := <-result; !errors.Is(err, eventlog.ErrUnknown) || !strings.Contains(err.Error(), s.Terminated) {
		t.Fatalf("Append that was cut off: %v, want ErrUnknown with the reason", err)
	}
	release()
	if tail, err := log.Tail(context.Background(), head.Position, 1); err != nil || len(tail) != 0 {
		t.Fatalf("Tail: %d batches, %v, want none", len(tail), err)
	}
	AppendPut(t, log, &head, "b")
}

// timeout: calls do not wait forever for a database that does not answer. After Tail has
// said whether a batch exists, this must not change.
func (s *Suite[L]) timeout(t *testing.T) {
	s.Opened(t, t.Name()) // creates the tables
	log, err := s.Open(s.URL(t, t.Name()), time.Second, Quiet())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	Load(t, log)
	release := s.Server.HoldHead(t, t.Name())
	b := Put(eventlog.Head{}, "a")
	start := time.Now()
	if err := log.Append(context.Background(), &b); !errors.Is(err, eventlog.ErrUnknown) {
		t.Fatalf("Append: %v, want ErrUnknown", err)
	}
	if _, err := log.Tail(context.Background(), 0, 1); !errors.Is(err, s.ErrUnavailable) {
		t.Fatalf("Tail, which must wait for that: %v, want ErrUnavailable", err)
	}
	testaid.TookAtMost(t, "giving up twice", start, 10*time.Second)
	release()
	tail, err := log.Tail(context.Background(), 0, 1)
	for errors.Is(err, s.ErrUnavailable) {
		tail, err = log.Tail(context.Background(), 0, 1)
	}
	if err != nil || len(tail) == 1 && tail[0].ID != b.ID || s.Finishes && len(tail) != 1 {
		t.Fatalf("Tail: %d batches, %v; the server goes on with a statement: %v", len(tail), err, s.Finishes)
	}
	if err := log.Append(context.Background(), &b); errors.Is(err, eventlog.ErrStale) != (len(tail) == 1) {
		t.Fatalf("%d batches were there, and another Append gives %v", len(tail), err)
	}
}

// lateAppend: if Tail does not return a batch, the batch must never appear, even if its
// statement reaches the server later. Other instances are not disturbed.
func (s *Suite[L]) lateAppend(t *testing.T) {
	log, other := s.Opened(t, t.Name()), s.Opened(t, t.Name())
	head := eventlog.Head{}
	late := Put(head, "late")
	deliver, err := log.DelayAppend(&late)
	if err != nil {
		t.Fatal(err)
	}
	if tail, err := log.Tail(context.Background(), 0, 1); err != nil || len(tail) != 0 {
		t.Fatalf("Tail: %d batches, %v, want none", len(tail), err)
	}
	if appended, err := deliver(); err != nil || appended {
		t.Fatalf("the late statement: %v, %v, want it to do nothing", appended, err)
	}
	AppendPut(t, other, &head, "other")
	if err := log.Append(context.Background(), &late); !errors.Is(err, eventlog.ErrStale) {
		t.Fatalf("Append behind another instance: %v, want ErrStale", err)
	}
	AppendPut(t, log, &head, "log")
}

// inTimeAppend: a batch that arrives before the question of Tail is stored.
func (s *Suite[L]) inTimeAppend(t *testing.T) {
	log := s.Opened(t, t.Name())
	b := Put(eventlog.Head{}, "a")
	deliver, err := log.DelayAppend(&b)
	if err != nil {
		t.Fatal(err)
	}
	if appended, err := deliver(); err != nil || !appended {
		t.Fatalf("the statement: %v, %v, want it to append", appended, err)
	}
	tail, err := log.Tail(context.Background(), 0, 1)
	if err != nil || len(tail) != 1 || tail[0].ID != b.ID {
		t.Fatalf("Tail: %d batches, %v, want the one", len(tail), err)
	}
}

// guardLost: a failover may lose nothing but the last increase of the guard. Instances
// that have seen it must keep working.
func (s *Suite[L]) guardLost(t *testing.T) {
	log, other := s.Opened(t, t.Name()), s.Opened(t, t.Name())
	head := eventlog.Head{}
	if _, err := log.DelayAppend(new(Put(head, "late"))); err != nil {
		t.Fatal(err)
	}
	if _, err := log.Tail(context.Background(), 0, 1); err != nil { // raises the guard
		t.Fatal(err)
	}
	if _, err := other.Head(context.Background()); err != nil {
		t.Fatal(err)
	}
	s.Server.LowerGuard(t, t.Name())
	AppendPut(t, other, &head, "a")
	AppendPut(t, other, &head, "b")
}

// restart: a call waits for a stopped server. If this takes too long, the call fails, and
// a later one must reach the server again.
func (s *Suite[L]) restart(t *testing.T) {
	s.Opened(t, t.Name())
	log := s.Impatient(t)
	head := eventlog.Head{}
	AppendPut(t, log, &head, "a")
	if err := s.Server.Kill(); err != nil {
		t.Fatal(err)
	}
	b := Put(head, "b")
	if _, err := log.Head(context.Background()); !errors.Is(err, s.ErrUnavailable) {
		t.Errorf("Head: %v, want ErrUnavailable", err)
	}
	if err := log.Append(context.Background(), &b); !errors.Is(err, s.ErrUnavailable) || errors.Is(err, eventlog.ErrUnknown) {
		t.Errorf("Append that could not be sent: %v, want ErrUnavailable and nothing of ErrUnknown", err)
	}
	if err := s.Server.Start(); err != nil {
		t.Fatal(err)
	}
	got, err := log.Head(context.Background())
	for errors.Is(err, s.ErrUnavailable) {
		got, err = log.Head(context.Background())
	}
	if err != nil || got != 1 {
		t.Fatalf("Head after the start: %d, %v", got, err)
	}
	AppendPut(t, log, &head, "b")
}

// readOnly: while a primary is read-only, keelson neither reads nor writes there, but
// keeps trying.
func (s *Suite[L]) readOnly(t *testing.T) {
	s.Opened(t, t.Name())
	log := s.Impatient(t)
	head := eventlog.Head{}
	AppendPut(t, log, &head, "a")
	s.Server.SetReadOnly(t, true)
	b := Put(head, "b")
	if _, err := log.Head(context.Background()); !errors.Is(err, s.ErrUnavailable) {
		t.Errorf("Head: %v, want ErrUnavailable", err)
	}
	if err := log.Append(context.Background(), &b); !errors.Is(err, s.ErrUnavailable) {
		t.Errorf("Append: %v, want ErrUnavailable", err)
	}
	s.Server.SetReadOnly(t, false)
	AppendPut(t, log, &head, "b")
}

// follow: an instance is notified of each append of others, and when the database stops
// answering and answers again.
func (s *Suite[L]) follow(t *testing.T) {
	s.Opened(t, t.Name())
	log, other := s.Opened(t, t.Name()), s.Impatient(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	told, done := make(chan eventlog.Position, 100_000), make(chan error, 1)
	go func() { done <- other.Follow(ctx, func(p eventlog.Position) { told <- p }) }()
	head := eventlog.Head{}
	for range 5 {
		AppendPut(t, log, &head, "a")
		for p := range told {
			if p == head.Position {
				break
			}
		}
	}
	lost, ok := other.Answers()
	if !ok {
		t.Error("the database answers, and is said not to")
	}
	s.Server.SetReadOnly(t, true)
	<-lost
	s.Server.SetReadOnly(t, false)
	for ok = false; !ok && ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		_, ok = other.Answers()
	}
	cancel()
	if err := <-done; err != nil || !ok {
		t.Errorf("Follow: %v; the database answers: %v", err, ok)
	}
}
