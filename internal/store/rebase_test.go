package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/auth/rolemark"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/eventlog/rebase"
	"github.com/keelson-io/keelson/internal/testaid"
)

// rebasingLog checks the terms that a store states. Package sqllog tests the real database.
type rebasingLog struct {
	distantLog
	tried, moved atomic.Int64
}

func (l *rebasingLog) rebase(ctx context.Context, b *eventlog.Batch, terms rebase.Terms) ([]eventlog.Batch, error) {
	l.tried.Add(1)
	time.Sleep(time.Millisecond)
	missed, err := l.Tail(ctx, b.Base, math.MaxInt)
	if err != nil {
		return nil, err
	}
	records, ok := passes(terms, missed)
	if !ok {
		return nil, eventlog.ErrStale
	}
	moved := rebase.Move(b, len(missed), records)
	if l.commit != nil {
		_ = l.commit(&moved)
	}
	if err := l.Log.Append(ctx, &moved); err != nil {
		return nil, err
	}
	l.moved.Add(int64(min(records, 1)))
	return append(missed, moved), nil
}

// passes reports whether a batch with these terms may follow missed, and counts their records.
func passes(terms rebase.Terms, missed []eventlog.Batch) (records int, ok bool) {
	for _, other := range missed {
		for _, r := range other.Records {
			records++
			terms.Headroom -= rebase.Overhead + int64(len(r.Key)+len(r.Value))
			conflicts := slices.ContainsFunc(terms.Keys, func(k []byte) bool { return bytes.Equal(k, r.Key) })
			if r.Kind > eventlog.KindDelete || r.Revision.Sub > 0 || terms.Headroom <= 0 || conflicts {
				return 0, false
			}
		}
	}
	return records, len(missed) < rebase.MaxPositions
}

// sharing runs test with a store that has read another one's put of a at revision 2.
func sharing(t *testing.T, opt Options, test func(t *testing.T, f, other *fixture, l *rebasingLog)) {
	synctest.Test(t, func(t *testing.T) {
		disk := &memlog.Disk{}
		other, l := open(t, disk, opt), &rebasingLog{distantLog: distantLog{Log: disk.Open(nil)}}
		opt.AppendInTurn, opt.AppendRebased, opt.CacheBytes = l.turn, l.rebase, 1
		f := openOn(t, disk, l, opt)
		other.put("a", "1")
		testaid.Must(t, f.Fence(t.Context()))
		synctest.Wait()
		test(t, f, other, l)
	})
}

// swap is Kubernetes' update of key, if compared has this revision.
func swap(compared string, revision int64, key string) *pb.TxnRequest {
	return &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: []byte(compared), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: revision}}},
		Success: []*pb.RequestOp{putOp(key, "new")}, Failure: []*pb.RequestOp{rangeOp(&pb.RangeRequest{Key: []byte(key)})},
	}
}

// TestRebasedBatch: one batch of transactions misses a put of x at revision 3.
func TestRebasedBatch(t *testing.T) {
	ranged := swap("w", 0, "w")
	ranged.Compare[0].RangeEnd = []byte("z")
	for name, c := range map[string]struct {
		txns  []*pb.TxnRequest
		want  string
		moved int64
	}{
		"update and create":       {[]*pb.TxnRequest{swap("a", 2, "a"), swap("b", 0, "b")}, "[true 4 true 5]", 1},
		"one fails":               {[]*pb.TxnRequest{swap("a", 1, "a"), swap("b", 0, "b")}, "[false 3 true 4]", 1},
		"conflict":                {[]*pb.TxnRequest{swap("x", 0, "x")}, "[false 3]", 0},
		"one fails on old data":   {[]*pb.TxnRequest{swap("x", 3, "x"), swap("b", 0, "b")}, "[true 4 true 5]", 0},
		"compares another key":    {[]*pb.TxnRequest{swap("x", 0, "b")}, "[false 3]", 0},
		"writes another key":      {[]*pb.TxnRequest{swap("b", 0, "x")}, "[true 4]", 0},
		"compares a range":        {[]*pb.TxnRequest{ranged}, "[false 3]", 0},
		"compares a new revision": {[]*pb.TxnRequest{swap("b", 0, "b"), swap("b", 3, "b")}, "[true 4 false 4]", 0},
	} {
		sharing(t, Options{}, func(t *testing.T, f, other *fixture, l *rebasingLog) {
			other.put("x", "1")
			got := make([]any, 2*len(c.txns))
			var requests []*request
			for i, txn := range c.txns {
				requests = append(requests, &request{done: make(chan struct{}), eval: func(ev *evaluation) error {
					resp, err := ev.txn(txn)
					got[2*i], got[2*i+1] = resp.GetSucceeded(), resp.GetHeader().GetRevision()
					return err
				}})
			}
			testaid.Must(t, f.commit(t.Context(), &group{requests: requests})) // the committer is idle
			if fmt.Sprint(got) != c.want || l.moved.Load() != c.moved {
				t.Errorf("%s: %v with %d moves, want %s with %d", name, got, l.moved.Load(), c.want, c.moved)
			}
		})
	}
}

// TestRebaseFaults: the missed batches and the own one are applied once, whatever happens to the
// answer, and although the clock has advanced, the disk has filled up and the value is not cached.
func TestRebaseFaults(t *testing.T) {
	for _, fault := range []memlog.Fault{memlog.NoFault, memlog.FailUnpersisted, memlog.FailPersisted} {
		var full atomic.Bool
		sharing(t, Options{DiskFull: full.Load}, func(t *testing.T, f, other *fixture, l *rebasingLog) {
			other.put("x", "1")
			other.put("x", "2")
			l.commit = func(*eventlog.Batch) error {
				l.commit = nil
				l.InjectFault(fault)
				full.Store(fault != memlog.FailUnpersisted)
				time.Sleep(2 * time.Second)
				return nil
			}
			resp, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte("a"), IgnoreValue: true, PrevKv: true})
			testaid.Must(t, err)
			f.wantGet("a", 0, "1 c2 m5 v2")
			var got []string
			for _, e := range f.events {
				got = append(got, fmt.Sprintf("%s>%s", e.GetPrevKv().GetValue(), e.Kv.Value))
			}
			if !slices.Equal(got, []string{">1", ">1", "1>2", "1>1"}) || resp.Header.Revision != 5 || string(resp.PrevKv.Value) != "1" {
				t.Errorf("fault %d: events %v, response %v", fault, got, resp)
			}
		})
	}
}

// TestRebaseKeepsQuotas: each write fits, but not both.
func TestRebaseKeepsQuotas(t *testing.T) {
	for _, opt := range []Options{{UserQuotaBytes: 16 << 10}, {QuotaBytes: 16 << 10, CompactEarly: true}} {
		sharing(t, opt, func(t *testing.T, f, other *fixture, l *rebasingLog) {
			f.withUsers()
			testaid.Must(t, other.Fence(t.Context()))
			testaid.Must(t, errors.Join(other.putAs("u", "a1", 1), f.putAs("u", "a2", 1), other.putAs("u", "a3", 9000)))
			if err := f.putAs("u", "a4", 9000); !errors.Is(err, ErrNoSpace) || l.moved.Load() != 1 {
				t.Errorf("got %v after %d moves", err, l.moved.Load())
			}
		})
	}
}

// TestRebaseKeepsLeaseRights: a user may not use a lease to which a foreign key has just been attached.
func TestRebaseKeepsLeaseRights(t *testing.T) {
	sharing(t, Options{}, func(t *testing.T, f, other *fixture, _ *rebasingLog) {
		_, err := f.LeaseGrant(t.Context(), 7, 60)
		testaid.Must(t, err)
		f.withUsers()
		_, err = other.Put(f.as("root", "x", true), &pb.PutRequest{Key: []byte("x"), Lease: 7})
		testaid.Must(t, err)
		ctx := f.as("u", "a", true)
		auth.RequestOf(ctx).Leases = []int64{7}
		if _, err := f.Put(ctx, &pb.PutRequest{Key: []byte("a"), Lease: 7}); !errors.Is(err, auth.ErrPermissionDenied) {
			t.Errorf("got %v", err)
		}
	})
}

// TestRebaseSkipsWiderRequests: a range, or a request for a certain revision, depends on other keys.
func TestRebaseSkipsWiderRequests(t *testing.T) {
	sharing(t, Options{}, func(t *testing.T, f, other *fixture, _ *rebasingLog) {
		other.put("x", "1")
		deleted := f.delete("a", "z").Deleted
		other.put("x", "1")
		if revision := f.put(rolemark.RaiseKey, "100"); deleted != 2 || revision != 100 {
			t.Errorf("%d keys were deleted, and the revision was raised to %d", deleted, revision)
		}
	})
}

// TestLoneWriterDoesNotRebase: a plain append is cheaper for it.
func TestLoneWriterDoesNotRebase(t *testing.T) {
	sharing(t, Options{}, func(t *testing.T, f, other *fixture, l *rebasingLog) {
		other.put("a", "1")
		f.put("b", "1")
		beside := l.tried.Load()
		time.Sleep(time.Minute)
		f.put("b", "2")
		if alone := l.tried.Load() - beside; beside == 0 || alone != 0 {
			t.Errorf("%d attempts beside another writer, and %d alone", beside, alone)
		}
	})
}

// TestBusyClientsShareBatches: clients that start at different times do not keep alternating.
func TestBusyClientsShareBatches(t *testing.T) {
	sharing(t, Options{}, func(t *testing.T, f, _ *fixture, l *rebasingLog) {
		var clients sync.WaitGroup
		for i := range 6 {
			clients.Go(func() {
				for range 20 {
					time.Sleep(time.Duration(i+1) * 10 * time.Microsecond)
					f.put(fmt.Sprint(i), "1")
				}
			})
		}
		clients.Wait()
		if batches := l.tried.Load(); batches != 21 {
			t.Errorf("%d batches for 20 writes of each client", batches)
		}
	})
}
