package store

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// stall stops the committer of s until the returned function is called.
func stall(s *Store) (release func()) {
	entered, gate, done := make(chan struct{}), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		_ = s.submit(auth.Internal(context.Background()), 0, func(*evaluation) error { // it may time out
			close(entered)
			<-gate
			return nil
		})
	}()
	<-entered
	return func() {
		close(gate)
		<-done
	}
}

// TestRequestTimeout: a write that has waited too long in the queue returns an error and
// is dropped, unless it is the server's own.
func TestRequestTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := open(t, &memlog.Disk{}, Options{RequestTimeout: 20 * time.Millisecond})
		release := stall(f.Store)
		_, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Value: []byte("v")})
		if !errors.Is(err, ErrTimeout) {
			t.Errorf("the put: %v, want ErrTimeout", err)
		}
		if _, err := f.Put(auth.Internal(t.Context()), &pb.PutRequest{Key: []byte("k-own")}); !errors.Is(err, ErrTimeout) {
			t.Errorf("the server's put: %v, want ErrTimeout", err)
		}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := f.Put(canceled, &pb.PutRequest{Key: []byte("l")}); !errors.Is(err, context.Canceled) {
			t.Errorf("the canceled put: %v", err)
		}
		release()
		if _, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte("m")}); err != nil {
			t.Errorf("a put once the log answers: %v", err)
		}
		resp, err := f.Range(t.Context(), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
		if err != nil || len(resp.Kvs) != 1 || string(resp.Kvs[0].Key) != "k-own" {
			t.Errorf("the puts that timed out: %v, %v", resp, err)
		}
	})
}

// TestFullQueue: a request that finds the queue full waits for room, but not for ever.
func TestFullQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := open(t, &memlog.Disk{}, Options{RequestTimeout: 20 * time.Millisecond})
		release := stall(f.Store)
		if !f.queue.bytes.TryTake("", maxQueuedBytes-2000) {
			t.Fatal("the queue is not empty")
		}
		for range 2 {
			_, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 100)})
			if !errors.Is(err, ErrTimeout) {
				t.Errorf("the put: %v, want ErrTimeout", err)
			}
		}
		release()
		f.queue.bytes.Free("", maxQueuedBytes-2000)
		if _, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}); err != nil {
			t.Errorf("a put once there is room: %v", err)
		}
	})
}

// TestUserTakesHalfOfQueue: whatever one user sends while the committer is busy, others
// find room in the queue.
func TestUserTakesHalfOfQueue(t *testing.T) {
	f := open(t, &memlog.Disk{}, Options{QueueBytes: 64 << 10})
	f.withUsers()
	for i := range 2500 { // each goes through as many keys as half of the queue is for
		if _, err := f.Put(f.as("root", "", true), &pb.PutRequest{Key: fmt.Appendf(nil, "a%04d", i)}); err != nil {
			t.Fatal(err)
		}
	}
	all := &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b")}
	for name, greedy := range map[string]func(context.Context) error{
		"bytes": func(ctx context.Context) error {
			_, err := f.Put(ctx, &pb.PutRequest{Key: []byte("a"), Value: make([]byte, 31<<10)})
			return err
		},
		"keys compared": func(ctx context.Context) error {
			put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("a")}}}
			_, err := f.Txn(ctx, &pb.TxnRequest{Compare: []*pb.Compare{{Key: all.Key, RangeEnd: all.RangeEnd, Target: pb.Compare_LEASE}}, Success: []*pb.RequestOp{put}})
			return err
		},
		"keys read": func(ctx context.Context) error {
			nested := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: all}}}}
			_, err := f.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: nested}}}})
			return err
		},
		"keys deleted": func(ctx context.Context) error {
			_, err := f.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("a0"), RangeEnd: []byte("b")})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			release := sync.OnceFunc(stall(f.Store))
			defer release()
			const requests = 5
			done := make(chan error, requests+1)
			for range requests {
				go func() { done <- greedy(f.as("u", "a", true)) }()
			}
			testaid.Eventually(t, "the user's first request", func() bool { return f.queue.length() == 1 })
			go func() {
				_, err := f.Put(f.as("root", "b", true), &pb.PutRequest{Key: []byte("b"), Value: make([]byte, 20<<10)})
				done <- err
			}()
			testaid.Eventually(t, "the other user's request", func() bool { return f.queue.length() == 2 })
			release()
			for range requests + 1 {
				if err := <-done; err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// length returns how many requests wait for the committer.
func (q *queue) length() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.requests)
}

// TestPatience: requests that begin at about the same time share a timer, and none
// waits less than the limit.
func TestPatience(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var forever sharedTimeout
		if forever.expired() != nil {
			t.Error("requests without a limit time out")
		}
		p := sharedTimeout{limit: time.Second}
		first := p.expired()
		time.Sleep(p.limit / 8)
		if p.expired() != first {
			t.Error("two requests at once have a timer each")
		}
		time.Sleep(time.Nanosecond) // after the time in which requests share the first timer
		begun := time.Now()
		second := p.expired()
		if second == first {
			t.Error("a late request shares an early timer")
		}
		<-first
		<-second
		if waited := time.Since(begun); waited < p.limit || waited > p.limit+p.limit/8 {
			t.Errorf("over after %v, not at the limit of %v", waited, p.limit)
		}
	})
}

// farLog is a log whose head is always ahead of the store.
type farLog struct{ *memlog.Log }

func (farLog) Head(context.Context) (eventlog.Position, error) { return 1 << 40, nil }

// TestFenceTimeout: a fence has one limit for its whole wait, however often the state
// changes.
func TestFenceTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := new(memlog.Disk)
		f := openOn(t, disk, farLog{disk.Open(nil)}, Options{RequestTimeout: 100 * time.Millisecond})
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		fenced := make(chan error, 1)
		go func() { fenced <- f.Fence(ctx) }() // with a new limit for each state it would never end: each put takes less than the limit
		for {
			select {
			case err := <-fenced:
				if !errors.Is(err, ErrTimeout) {
					t.Errorf("the fence: %v, want ErrTimeout", err)
				}
				return
			default:
				if _, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Millisecond)
			}
		}
	})
}

// refusingLog appends nothing, and does not say so.
type refusingLog struct{ *memlog.Log }

func (refusingLog) Append(context.Context, *eventlog.Batch) error {
	return fmt.Errorf("%w: too many rows", eventlog.ErrUnknown)
}

// TestRefusalNamesCause: the error of a batch that never arrives is the log's own.
func TestRefusalNamesCause(t *testing.T) {
	disk := new(memlog.Disk)
	f := openOn(t, disk, refusingLog{disk.Open(nil)}, Options{})
	_, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
	want := fmt.Sprintf("%v: nothing of the batch was appended: a lookup did not find it after this error: %v: too many rows", ErrUnavailable, eventlog.ErrUnknown)
	if !errors.Is(err, ErrUnavailable) || errors.Is(err, eventlog.ErrUnknown) || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
