package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

var errFault = errors.New("fault")

// faultyLog is a log whose calls a test can watch, or let fail. If the hook returns
// nil, the call goes through.
type faultyLog struct {
	*memlog.Log

	mu              sync.Mutex
	values, compact func() error
	append          func() error
	head            func()
}

func (l *faultyLog) hook(of *func() error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if *of == nil {
		return nil
	}
	return (*of)()
}

func (l *faultyLog) set(of *func() error, fn func() error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	*of = fn
}

func (l *faultyLog) Values(ctx context.Context, seqs []int64, loan *eventlog.Loan) ([][]byte, error) {
	if err := l.hook(&l.values); err != nil {
		return nil, err
	}
	return l.Log.Values(ctx, seqs, loan)
}

func (l *faultyLog) Compact(ctx context.Context, seqs []int64) error {
	if err := l.hook(&l.compact); err != nil {
		return err
	}
	return l.Log.Compact(ctx, seqs)
}

func (l *faultyLog) Append(ctx context.Context, b *eventlog.Batch) error {
	if err := l.hook(&l.append); err != nil {
		return err
	}
	return l.Log.Append(ctx, b)
}

func (l *faultyLog) Head(ctx context.Context) (eventlog.Position, error) {
	if l.head != nil {
		l.head()
	}
	return l.Log.Head(ctx)
}

// openFaulty returns a running store without a cache on a faultyLog. If prepare is not
// nil, it gets the log before the store does.
func openFaulty(t *testing.T, disk *memlog.Disk, prepare func(*faultyLog)) (*fixture, *faultyLog) {
	t.Helper()
	l := &faultyLog{Log: disk.Open(nil)}
	if prepare != nil {
		prepare(l)
	}
	return openOn(t, disk, l, Options{CacheBytes: 1}), l
}

// times returns a hook that returns errFault n times.
func times(n int) func() error {
	return func() error {
		if n == 0 {
			return nil
		}
		n--
		return errFault
	}
}

func TestValuesFailAfterAppend(t *testing.T) {
	for _, c := range []struct {
		name   string
		faults int
		want   error
		prevKV string
	}{
		{"for a while", 3, nil, "1"},
		{"for long", 100, ErrUnknownOutcome, "<none>"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f, l := openFaulty(t, &memlog.Disk{}, nil)
			f.put("a", "1")
			l.set(&l.values, times(c.faults))
			_, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte("a"), Value: []byte("2"), PrevKv: true})
			l.set(&l.values, nil)
			if !errors.Is(err, c.want) {
				t.Fatalf("put: %v, want %v", err, c.want)
			}
			f.mu.Lock()
			prev := f.events[1].PrevKv
			f.mu.Unlock()
			if got := "<none>"; prev != nil && string(prev.Value) != c.prevKV || prev == nil && got != c.prevKV {
				t.Fatalf("the event's previous version: %v, want %v", prev, c.prevKV)
			}
			f.wantGet("a", 0, "2 c2 m3 v2")
			f.put("a", "3")
			f.wantGet("a", 0, "3 c2 m4 v3")
		})
	}
}

// TestValuesFailBeforeAppend: the batch is refused and changes nothing.
func TestValuesFailBeforeAppend(t *testing.T) {
	f, l := openFaulty(t, &memlog.Disk{}, nil)
	f.put("a", "1")
	l.set(&l.values, times(1))
	if _, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte("a"), IgnoreValue: true}); !errors.Is(err, ErrUnavailable) {
		t.Fatalf("put: %v", err)
	}
	f.wantGet("a", 0, "1 c2 m2 v1")
	l.set(&l.values, times(1))
	if _, err := f.Range(t.Context(), &pb.RangeRequest{Key: []byte("a")}); !errors.Is(err, ErrUnavailable) {
		t.Fatalf("range: %v", err)
	}
}

// TestNeverAppended: if the log keeps losing batches, writers get an error which says
// that nothing was written.
func TestNeverAppended(t *testing.T) {
	f, l := openFaulty(t, &memlog.Disk{}, nil)
	l.set(&l.append, func() error { return eventlog.ErrUnknown })
	if _, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte("a")}); !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrUnknownOutcome) {
		t.Fatalf("put: %v", err)
	}
	l.set(&l.append, nil)
	if rev := f.put("a", "1"); rev != 2 {
		t.Fatalf("revision %d", rev)
	}
}

// TestUnknownThenTaken: a batch with an unknown outcome is not in the log, and another
// instance's batch is in its place.
func TestUnknownThenTaken(t *testing.T) {
	disk := &memlog.Disk{}
	other := open(t, disk, Options{})
	f, l := openFaulty(t, disk, nil)
	once := true
	l.set(&l.append, func() error {
		if !once {
			return nil
		}
		once = false
		other.put("a", "theirs")
		return eventlog.ErrUnknown
	})
	if rev := f.put("a", "ours"); rev != 3 {
		t.Fatalf("revision %d", rev)
	}
	other.wantGet("a", 0, "ours c2 m3 v2")
}

// TestMissedCompaction: if a compaction deletes records that a store has not read, the
// store stops with an error that says so.
func TestMissedCompaction(t *testing.T) {
	disk := &memlog.Disk{}
	behind, err := Open(t.Context(), disk.Open(nil), Options{Logger: testaid.NoLog()})
	if err != nil {
		t.Fatal(err)
	}
	ahead := open(t, disk, Options{})
	ahead.put("a", "1")
	ahead.compact(ahead.put("a", "2"))
	if err := behind.Run(t.Context(), Listener{}); !errors.Is(err, eventlog.ErrFailed) || !errors.Is(err, eventlog.ErrCompacted) {
		t.Fatalf("Run: %v", err)
	}
	if _, err := behind.Put(t.Context(), &pb.PutRequest{Key: []byte("b")}); !errors.Is(err, ErrStopped) {
		t.Fatalf("put: %v", err)
	}
	if err := behind.Fence(t.Context()); !errors.Is(err, ErrStopped) {
		t.Fatalf("Fence: %v", err)
	}
}

// TestFailedCompaction: if the log fails while it deletes records, the store stops, and
// so does waiting for the deletion.
func TestFailedCompaction(t *testing.T) {
	f, l := openFaulty(t, &memlog.Disk{}, nil)
	f.put("a", "1")
	rev := f.put("a", "2")
	l.set(&l.compact, func() error { return eventlog.ErrFailed })
	if _, err := f.Compact(t.Context(), &pb.CompactionRequest{Revision: rev, Physical: true}); !errors.Is(err, ErrStopped) {
		t.Fatalf("compact: %v", err)
	}
	if err := f.stop(); !errors.Is(err, eventlog.ErrFailed) {
		t.Fatalf("Run: %v", err)
	}
}

// TestFenceUnderWrites: a batch that changes nothing is answered although another
// instance writes whenever the store asks for the head. The answer is not from an old
// state.
func TestFenceUnderWrites(t *testing.T) {
	disk := &memlog.Disk{}
	other := open(t, disk, Options{})
	other.put("a", "0")
	var writing atomic.Bool
	f, _ := openFaulty(t, disk, func(l *faultyLog) {
		l.head = func() {
			if writing.Load() {
				other.put("a", "more")
			}
		}
	})
	writing.Store(true)
	before := other.get("a", 0)
	resp, err := f.Txn(t.Context(), &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: []byte("a"), Target: pb.Compare_VERSION, Result: pb.Compare_EQUAL, TargetUnion: &pb.Compare_Version{Version: 0}}},
		Success: []*pb.RequestOp{putOp("b", "")},
		Failure: []*pb.RequestOp{rangeOp(&pb.RangeRequest{Key: []byte("a")})},
	})
	writing.Store(false)
	if err := f.stop(); err != nil { // also ends a call of Head that is under way
		t.Fatal(err)
	}
	if err != nil || resp.Succeeded {
		t.Fatalf("txn: %v, %v", resp, err)
	}
	kv := resp.Responses[0].GetResponseRange().Kvs[0]
	if got := fmt.Sprintf("%s c%d m%d v%d", kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version); got == before {
		t.Fatalf("the answer is from before the request: %s", got)
	}
}

// TestNotify: a store told by Notify reads another store's writes without any request.
func TestNotify(t *testing.T) {
	disk := &memlog.Disk{}
	seen := make(chan string, 1)
	l := disk.Open(nil)
	follower, err := Open(t.Context(), l, Options{Logger: testaid.NoLog()})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		done <- follower.Run(ctx, Listener{OnApply: func(a Applied) {
			for _, e := range a.Events {
				seen <- string(e.Kv.Key)
			}
		}})
	}()
	disk.Open(follower.Notify)
	other := open(t, disk, Options{})
	other.put("a", "1")
	if key := <-seen; key != "a" {
		t.Fatalf("event of %s", key)
	}
	cancel()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// TestListenerMissesNothing: what other instances write between Open and Run is not in
// the state from which a listener starts, and the listener is told of it.
func TestListenerMissesNothing(t *testing.T) {
	disk := &memlog.Disk{}
	other := open(t, disk, Options{})
	other.put("a", "1")
	s, err := Open(t.Context(), disk.Open(nil), Options{Logger: testaid.NoLog()})
	if err != nil {
		t.Fatal(err)
	}
	last := other.put("b", "2")
	if _, err := other.LeaseGrant(t.Context(), 7, 60); err != nil {
		t.Fatal(err)
	}
	if revision, _ := s.Revision(); revision != last-1 || len(s.Leases()) != 0 {
		t.Fatalf("before Run: revision %d, leases %v", revision, s.Leases())
	}
	var heard []string
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		done <- s.Run(ctx, Listener{OnApply: func(a Applied) {
			for _, e := range a.Events {
				heard = append(heard, string(e.Kv.Key))
			}
			for _, l := range a.Granted {
				heard = append(heard, fmt.Sprint("lease ", l.ID))
			}
		}})
	}()
	if err := s.Fence(ctx); err != nil {
		t.Fatal(err)
	}
	cancel()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if want := []string{"b", "lease 7"}; !slices.Equal(heard, want) {
		t.Errorf("heard %q, want %q", heard, want)
	}
}

// TestQuotaOfWhatIsPut: only the puts of a batch count against the quota, and each
// counts once, however often its request is evaluated.
func TestQuotaOfWhatIsPut(t *testing.T) {
	st := newState()
	ev := newEvaluation(&st, func(int64) ([]byte, bool) { return nil, false }, quota{limit: 10_000}, time.Now())
	never := &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: []byte("x"), Target: pb.Compare_VERSION, TargetUnion: &pb.Compare_Version{Version: 1}}},
		Success: []*pb.RequestOp{putOp("x", string(make([]byte, 5000)))},
	}
	for range 10 {
		ev.begin()
		if _, err := ev.txn(never); err != nil {
			t.Fatal(err)
		}
	}
	ev.begin()
	if _, err := ev.put(&pb.PutRequest{Key: []byte("a"), Value: make([]byte, 5000)}); err != nil {
		t.Fatal(err)
	}
	ev.begin()
	if _, err := ev.txn(never); !errors.Is(err, ErrNoSpace) {
		t.Fatalf("a transaction that may not fit: %v", err)
	}
}
