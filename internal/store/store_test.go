package store

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// fixture is a store on a memlog that runs until the test ends.
type fixture struct {
	*Store
	t    testing.TB
	disk *memlog.Disk
	log  *memlog.Log
	stop func() error // ends Run and returns its error

	mu     sync.Mutex
	events []*mvccpb.Event
	noPrev bool // of the last batch
}

func open(t testing.TB, disk *memlog.Disk, opt Options) *fixture {
	t.Helper()
	l := disk.Open(nil)
	f := openOn(t, disk, l, opt)
	f.log = l
	return f
}

// openOn is open on a given log.
func openOn(t testing.TB, disk *memlog.Disk, l eventlog.Log, opt Options) *fixture {
	t.Helper()
	return openFor(t, disk, l, opt, nil)
}

// openFor is openOn for watchers that need previous values when wantsPrev returns true.
func openFor(t testing.TB, disk *memlog.Disk, l eventlog.Log, opt Options, wantsPrev func() bool) *fixture {
	t.Helper()
	f := &fixture{t: t, disk: disk}
	opt.Logger = testaid.NoLog()
	listener := Listener{WantsPrev: wantsPrev, OnApply: func(a Applied) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.events = append(f.events, a.Events...)
		f.noPrev = a.NoPrev
	}}
	store, err := Open(t.Context(), l, opt)
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	f.Store = store
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- store.Run(ctx, listener) }()
	var once sync.Once
	var runErr error
	f.stop = func() error {
		once.Do(func() {
			cancel()
			runErr = <-done
		})
		return runErr
	}
	t.Cleanup(func() { _ = f.stop() })
	return f
}

func (f *fixture) put(key, value string) int64 {
	f.t.Helper()
	resp, err := f.Put(f.t.Context(), &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
	if err != nil {
		f.t.Fatalf("put %s: %v", key, err)
	}
	return resp.Header.Revision
}

func (f *fixture) delete(key, end string) *pb.DeleteRangeResponse {
	f.t.Helper()
	resp, err := f.DeleteRange(f.t.Context(), &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end), PrevKv: true})
	if err != nil {
		f.t.Fatalf("delete %s: %v", key, err)
	}
	return resp
}

func (f *fixture) list(r *pb.RangeRequest) *pb.RangeResponse {
	f.t.Helper()
	resp, err := f.Range(f.t.Context(), r)
	if err != nil {
		f.t.Fatalf("range %v: %v", r, err)
	}
	return resp
}

func (f *fixture) get(key string, rev int64) string {
	f.t.Helper()
	resp := f.list(&pb.RangeRequest{Key: []byte(key), Revision: rev})
	if len(resp.Kvs) == 0 {
		return "<none>"
	}
	kv := resp.Kvs[0]
	return fmt.Sprintf("%s c%d m%d v%d", kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version)
}

func (f *fixture) wantGet(key string, rev int64, want string) {
	f.t.Helper()
	if got := f.get(key, rev); got != want {
		f.t.Fatalf("get %s at %d: got %q, want %q", key, rev, got, want)
	}
}

func (f *fixture) compact(rev int64) {
	f.t.Helper()
	if _, err := f.Compact(f.t.Context(), &pb.CompactionRequest{Revision: rev, Physical: true}); err != nil {
		f.t.Fatalf("compact %d: %v", rev, err)
	}
}

func TestPutGetDelete(t *testing.T) {
	f := open(t, &memlog.Disk{}, Options{})
	if rev, compacted := f.Revision(); rev != 1 || compacted != -1 {
		t.Fatalf("an empty store is at %d, compacted %d", rev, compacted)
	}
	f.put("a", "1") // 2
	f.put("a", "2") // 3
	if resp := f.delete("x", ""); resp.Deleted != 0 || resp.Header.Revision != 3 {
		t.Fatalf("a delete of nothing: %v", resp)
	}
	if resp := f.delete("a", ""); resp.Deleted != 1 || resp.Header.Revision != 4 || string(resp.PrevKvs[0].Value) != "2" {
		t.Fatalf("a delete: %v", resp)
	}
	f.put("a", "3") // 5
	for rev, want := range map[int64]string{1: "<none>", 2: "1 c2 m2 v1", 3: "2 c2 m3 v2", 4: "<none>", 5: "3 c5 m5 v1", 0: "3 c5 m5 v1"} {
		f.wantGet("a", rev, want)
	}
	if _, err := f.Range(t.Context(), &pb.RangeRequest{Key: []byte("a"), Revision: 6}); !errors.Is(err, ErrFutureRev) {
		t.Fatalf("a future revision: %v", err)
	}
}

func TestLeaseKeys(t *testing.T) {
	f := open(t, &memlog.Disk{}, Options{})
	want := map[int64]int{-1: 1, 1: 3, 2: 0, 1<<63 - 1: 2}
	for id, keys := range want {
		if _, err := f.LeaseGrant(t.Context(), id, 60); err != nil {
			t.Fatal(err)
		}
		for i := range keys {
			if _, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte{byte(keys), byte(i)}, Lease: id}); err != nil {
				t.Fatal(err)
			}
		}
	}
	for id, keys := range want {
		if got := f.LeaseKeys(id); got != keys {
			t.Errorf("lease %d has %d keys, want %d", id, got, keys)
		}
	}
}

// TestReopen: after any history, a new store on the same log gives the same answers.
func TestReopen(t *testing.T) {
	disk := &memlog.Disk{}
	f := open(t, disk, Options{})
	f.put("a", "1")
	f.put("b", "1")
	f.put("a", "2")
	f.delete("b", "")
	f.put("b", "2")
	lease, err := f.LeaseGrant(t.Context(), 0, 60)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte("l"), Lease: lease.ID}); err != nil {
		t.Fatal(err)
	}
	f.compact(5)
	before, err := f.HashKV(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.stop(); err != nil {
		t.Fatal(err)
	}
	g := open(t, disk, Options{})
	after, err := g.HashKV(t.Context(), 0)
	if err != nil || after != before {
		t.Fatalf("HashKV after reopening: %+v, %v; before: %+v", after, err, before)
	}
	left := g.LeaseTimeToLive(&pb.LeaseTimeToLiveRequest{ID: lease.ID, Keys: true})
	if left.GrantedTTL != 60 || len(left.Keys) != 1 || string(left.Keys[0]) != "l" || left.Header.Revision != before.Revision {
		t.Fatalf("the lease: %v", left)
	}
	if got := g.Leases(); len(got) != 1 || got[0] != (Lease{ID: lease.ID, TTL: 60, Seq: got[0].Seq}) || got[0].Seq == 0 {
		t.Fatalf("leases: %v", got)
	}
	if resp, err := g.LeaseRevoke(t.Context(), lease.ID); err != nil || resp.Header.Revision != before.Revision+1 {
		t.Fatalf("LeaseRevoke: %v, %v; the revision before: %d", resp, err, before.Revision)
	}
	if _, err := g.LeaseRevoke(t.Context(), lease.ID); !errors.Is(err, ErrLeaseNotFound) {
		t.Fatal(err)
	}
	g.wantGet("l", 0, "<none>")
	if rev := g.put("z", ""); rev != before.Revision+2 {
		t.Fatalf("the revision after reopening, a revoke and a put is %d, was %d", rev, before.Revision)
	}
	if _, err := g.Range(t.Context(), &pb.RangeRequest{Key: []byte("a"), Revision: 4}); !errors.Is(err, ErrCompacted) {
		t.Fatalf("a compacted revision: %v", err)
	}
}

// TestCompactionFreesRecords: after a compaction, the log has only records that still
// have an effect.
func TestCompactionFreesRecords(t *testing.T) {
	disk := &memlog.Disk{}
	f := open(t, disk, Options{})
	for i := range 2000 {
		f.put(fmt.Sprintf("k%d", i%10), "v")
	}
	f.delete("k0", "k9") // all but k9
	lease, err := f.LeaseGrant(t.Context(), 7, 60)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.LeaseRevoke(t.Context(), lease.ID); err != nil {
		t.Fatal(err)
	}
	rev := f.put("k9", "last")
	f.compact(rev)
	if n := disk.Records(); n != 2 { // k9 and the compaction record
		t.Fatalf("%d records are left", n)
	}
	if n := f.current().keys.Len(); n != 1 {
		t.Fatalf("%d keys are left in the index", n)
	}
	f.wantGet("k9", 0, fmt.Sprintf("last c11 m%d v%d", rev, 201))
}

// TestUnknownOutcome: after a write fault the client learns what really happened,
// whether the batch was stored or not.
func TestUnknownOutcome(t *testing.T) {
	for name, fault := range map[string]memlog.Fault{"not persisted": memlog.FailUnpersisted, "persisted": memlog.FailPersisted} {
		t.Run(name, func(t *testing.T) {
			f := open(t, &memlog.Disk{}, Options{})
			f.put("a", "1")
			f.log.InjectFault(fault)
			if rev := f.put("a", "2"); rev != 3 {
				t.Fatalf("revision %d", rev)
			}
			f.wantGet("a", 0, "2 c2 m3 v2")
		})
	}
	t.Run("final", func(t *testing.T) {
		f := open(t, &memlog.Disk{}, Options{})
		f.put("a", "1")
		f.log.InjectFault(memlog.FailFinal)
		if _, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte("a")}); !errors.Is(err, ErrStopped) {
			t.Fatalf("put on a failed log: %v", err)
		}
		if err := f.stop(); err == nil {
			t.Fatal("Run returned nil on a failed log")
		}
		if _, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte("a")}); !errors.Is(err, ErrStopped) {
			t.Fatalf("put after the end: %v", err)
		}
	})
}

// TestTwoStores: two stores on one log write in turns. Each sees the other's writes at
// its next linearizable read, and a failed compare is never answered from an old state.
func TestTwoStores(t *testing.T) {
	disk := &memlog.Disk{}
	stores := []*fixture{open(t, disk, Options{}), open(t, disk, Options{})}
	const clients, rounds = 4, 100
	var wg sync.WaitGroup
	for i, f := range stores {
		for range clients {
			wg.Add(1)
			go func() {
				defer wg.Done()
				for range rounds {
					increment(t, f)
				}
				_ = i
			}()
		}
	}
	wg.Wait()
	want := fmt.Sprintf("%d", len(stores)*clients*rounds)
	for _, f := range stores {
		resp := f.list(&pb.RangeRequest{Key: []byte("n")})
		if got := string(resp.Kvs[0].Value); got != want {
			t.Errorf("the counter is %s, want %s", got, want)
		}
	}
	a, _ := stores[0].HashKV(t.Context(), 0)
	b, _ := stores[1].HashKV(t.Context(), 0)
	if a != b {
		t.Errorf("hashes differ: %+v, %+v", a, b)
	}
	for i, f := range stores {
		f.mu.Lock()
		for j, event := range f.events {
			if want := int64(j + 2); event.Kv.ModRevision != want {
				t.Fatalf("store %d: event %d has revision %d", i, j, event.Kv.ModRevision)
			}
			if j > 0 && string(event.PrevKv.Value) != string(f.events[j-1].Kv.Value) {
				t.Fatalf("store %d: the previous value of event %d is %s", i, j, event.PrevKv.Value)
			}
		}
		f.mu.Unlock()
	}
}

// increment adds one to the counter n with a compare and swap.
func increment(t *testing.T, f *fixture) {
	for {
		resp, err := f.Range(t.Context(), &pb.RangeRequest{Key: []byte("n")})
		if err != nil {
			t.Error(err)
			return
		}
		n, mod := 0, int64(0)
		if len(resp.Kvs) > 0 {
			mod = resp.Kvs[0].ModRevision
			_, _ = fmt.Sscan(string(resp.Kvs[0].Value), &n)
		}
		txn, err := f.Txn(t.Context(), &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: []byte("n"), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: mod}}},
			Success: []*pb.RequestOp{putOp("n", fmt.Sprint(n+1))},
			Failure: []*pb.RequestOp{rangeOp(&pb.RangeRequest{Key: []byte("n")})},
		})
		if err != nil {
			t.Error(err)
			return
		}
		if txn.Succeeded {
			return
		}
		if seen := txn.Responses[0].GetResponseRange().Kvs; len(seen) == 0 || seen[0].ModRevision <= mod {
			t.Errorf("a compare with revision %d failed against %v", mod, seen)
			return
		}
	}
}

func putOp(key, value string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte(value)}}}
}

func rangeOp(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

// TestQuota: when the quota is used up, puts fail and raise the alarm, and deletes go
// on. Once there is room and the alarm is disarmed, puts work again.
func TestQuota(t *testing.T) {
	f := open(t, &memlog.Disk{}, Options{QuotaBytes: 4096, MemberID: 9})
	var err error
	n := 0
	for ; err == nil && n < 100; n++ {
		_, err = f.Put(t.Context(), &pb.PutRequest{Key: fmt.Appendf(nil, "k%d", n), Value: make([]byte, 500)})
	}
	if !errors.Is(err, ErrNoSpace) || n < 5 {
		t.Fatalf("put %d: %v", n, err)
	}
	if alarms := f.Alarms(); len(alarms) != 1 || alarms[0].Alarm != pb.AlarmType_NOSPACE || alarms[0].MemberID != 9 {
		t.Fatalf("alarms: %v", alarms)
	}
	if f.OverQuota() {
		t.Error("refused requests count against the quota") // they would have exceeded it
	}
	f.opt.QuotaBytes = f.Size().InUse
	if !f.OverQuota() {
		t.Error("OverQuota does not report that the quota is used up")
	}
	f.opt.QuotaBytes = 4096
	rev := f.delete("k", "l").Header.Revision
	f.compact(rev)
	if _, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}); !errors.Is(err, ErrNoSpace) {
		t.Fatalf("put while the alarm is raised: %v", err)
	}
	resp, err := f.Alarm(t.Context(), &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: 9, Alarm: pb.AlarmType_NOSPACE}, 0)
	if err != nil || len(resp.Alarms) != 1 {
		t.Fatalf("disarm: %v, %v", resp, err)
	}
	f.put("k", "again")
}

// TestDiskFull: while the disk is full, NOSPACE is raised, and only free space ends it.
// A kube-apiserver can compact meanwhile.
func TestDiskFull(t *testing.T) {
	var full atomic.Bool
	f := open(t, &memlog.Disk{}, Options{MemberID: 9, DiskFull: full.Load})
	rev := f.put("k", "v")
	noSpace := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, ErrNoSpace) {
			t.Errorf("%s while the disk is full: %v", what, err)
		}
	}
	full.Store(true)
	_, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
	noSpace("a put", err)
	_, err = f.LeaseGrant(t.Context(), 1, 10)
	noSpace("a grant", err)
	if alarms := f.Alarms(); len(alarms) != 1 || alarms[0].Alarm != pb.AlarmType_NOSPACE || alarms[0].MemberID != 9 {
		t.Errorf("alarms: %v", alarms)
	}
	for _, action := range []pb.AlarmRequest_AlarmAction{pb.AlarmRequest_DEACTIVATE, pb.AlarmRequest_ACTIVATE, pb.AlarmRequest_DEACTIVATE} {
		if _, err := f.Alarm(t.Context(), &pb.AlarmRequest{Action: action, MemberID: 9, Alarm: pb.AlarmType_NOSPACE}, 0); err != nil || len(f.Alarms()) != 1 {
			t.Errorf("%v: %v, alarms %v", action, err, f.Alarms())
		}
	}
	compacting := []*pb.RequestOp{putOp("compact_rev_key", "9223372036854775807")}
	if _, err := f.Txn(t.Context(), &pb.TxnRequest{Success: compacting}); err != nil {
		t.Errorf("the transaction with which a kube-apiserver begins a compaction: %v", err)
	}
	_, err = f.Txn(t.Context(), &pb.TxnRequest{Success: append(compacting, putOp("k", ""))})
	noSpace("the same with another put", err)
	f.compact(rev)
	f.delete("k", "")
	full.Store(false)
	f.put("k", "again")
	if alarms := f.Alarms(); len(alarms) != 0 {
		t.Errorf("the disk has room, but these alarms are raised: %v", alarms)
	}
}

// TestNoSpaceForBatch: a batch that finds no space is evaluated once more, since there
// may be enough for its deletes.
func TestNoSpaceForBatch(t *testing.T) {
	var asked atomic.Int64 // below 0: the disk is not full yet
	f := open(t, &memlog.Disk{}, Options{DiskFull: func() bool { return asked.Add(1) > 0 }})
	asked.Store(-1000)
	f.put("k", "v")
	f.log.InjectFault(memlog.FailFull)
	if _, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}); !errors.Is(err, ErrNoSpace) {
		t.Errorf("a put for which there is no space: %v", err)
	}
	f.log.InjectFault(memlog.FailFull)
	asked.Store(-1)
	if resp := f.delete("k", ""); resp.Deleted != 1 {
		t.Errorf("%d keys were deleted", resp.Deleted)
	}
	asked.Store(-1000)
	f.put("k", "again")
}

// TestHistory reads the past in pages, with previous versions.
func TestHistory(t *testing.T) {
	f := open(t, &memlog.Disk{}, Options{CacheBytes: 1})
	for i := range 250 {
		f.put(fmt.Sprintf("k%d", i%3), fmt.Sprint(i))
	}
	f.delete("k", "l") // one revision, three events
	var got []*mvccpb.Event
	for from := int64(2); from <= 252; {
		events, next, err := f.History(t.Context(), []byte("k"), []byte("l"), from, 100, true)
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, events...)
		from = next
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(got) != 253 || len(got) != len(f.events) {
		t.Fatalf("%d events from the past, %d live", len(got), len(f.events))
	}
	for i, event := range got {
		if live := f.events[i]; event.String() != live.String() {
			t.Fatalf("event %d: past %v, live %v", i, event, live)
		}
	}
}

// TestStopDrains: a write submitted before the end is either committed or refused.
func TestStopDrains(t *testing.T) {
	disk := &memlog.Disk{}
	f := open(t, disk, Options{})
	results := make(chan error, 100)
	for i := range cap(results) {
		go func() {
			_, err := f.Put(context.Background(), &pb.PutRequest{Key: fmt.Appendf(nil, "k%d", i)})
			results <- err
		}()
	}
	f.put("first", "")
	if err := f.stop(); err != nil {
		t.Fatal(err)
	}
	acknowledged := 0
	for range cap(results) {
		switch err := <-results; {
		case err == nil:
			acknowledged++
		case !errors.Is(err, ErrStopped):
			t.Errorf("a put at the end: %v", err)
		}
	}
	g := open(t, disk, Options{})
	if resp := g.list(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true}); resp.Count != int64(acknowledged) {
		t.Fatalf("%d puts were acknowledged, %d are there", acknowledged, resp.Count)
	}
}

// TestPutTakesFromDeleted: if a transaction deletes a key and then puts it with
// ignore_value or ignore_lease, the whole transaction is refused.
func TestPutTakesFromDeleted(t *testing.T) {
	f := open(t, &memlog.Disk{}, Options{})
	f.put("a", "1")
	for _, put := range []*pb.PutRequest{{Key: []byte("a"), IgnoreValue: true}, {Key: []byte("a"), Value: []byte("2"), IgnoreLease: true}} {
		_, err := f.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("A"), RangeEnd: []byte{0}}}},
			{Request: &pb.RequestOp_RequestPut{RequestPut: put}},
		}})
		if !errors.Is(err, ErrKeyNotFound) {
			t.Errorf("%v: %v", put, err)
		}
	}
	f.wantGet("a", 0, "1 c2 m2 v1")
}
