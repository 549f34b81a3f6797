package store

import (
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

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
)

// distantLog counts its calls, each of which takes a millisecond.
type distantLog struct {
	*memlog.Log
	appends, turns atomic.Int64
	before         func()                      // if set, is called before each append and turn
	commit         func(*eventlog.Batch) error // if set, is called before the append of a turn
}

func (l *distantLog) Append(ctx context.Context, b *eventlog.Batch) error {
	l.appends.Add(1)
	if l.before != nil {
		l.before()
	}
	time.Sleep(time.Millisecond)
	return l.Log.Append(ctx, b)
}

func (l *distantLog) turn(ctx context.Context, after eventlog.Position, build func([]eventlog.Batch) (*eventlog.Batch, error)) error {
	l.turns.Add(1)
	if l.before != nil {
		l.before()
	}
	time.Sleep(time.Millisecond)
	missed, err := l.Tail(ctx, after, math.MaxInt)
	if err != nil {
		return err
	}
	b, err := build(missed)
	if err == nil && l.commit != nil {
		err = l.commit(b)
	}
	if err != nil || len(b.Records) == 0 {
		return err
	}
	return l.Log.Append(ctx, b)
}

// behind runs test with a store that has missed two writes of another one.
func behind(t *testing.T, test func(t *testing.T, f, other *fixture, l *distantLog)) {
	synctest.Test(t, func(t *testing.T) {
		disk := &memlog.Disk{}
		l := &distantLog{Log: disk.Open(nil)}
		f, other := openOn(t, disk, l, Options{AppendInTurn: l.turn, CacheBytes: 1}), open(t, disk, Options{})
		synctest.Wait()
		other.put("a", "1")
		other.put("a", "2")
		test(t, f, other, l)
	})
}

// TestTurnFaults: the missed batches are not shown before the commit. They and the own batch
// are applied once, whatever happens to the answer.
func TestTurnFaults(t *testing.T) {
	for _, fault := range []memlog.Fault{memlog.NoFault, memlog.FailUnpersisted, memlog.FailPersisted} {
		behind(t, func(t *testing.T, f, _ *fixture, l *distantLog) {
			l.commit = func(*eventlog.Batch) error {
				if l.InjectFault(fault); f.Position() != 0 {
					t.Error("batches that may not be durable were published")
				}
				return nil
			}
			f.put("a", "3")
			f.wantGet("a", 0, "3 c2 m4 v3")
			var got []string
			for _, e := range f.events {
				got = append(got, fmt.Sprintf("%s>%s", e.GetPrevKv().GetValue(), e.Kv.Value))
			}
			if !slices.Equal(got, []string{">1", "1>2", "2>3"}) || l.turns.Load() != 1 {
				t.Errorf("fault %d: events %v after %d turns", fault, got, l.turns.Load())
			}
		})
	}
}

// TestTurnsOnlyUnderContention: one lost append starts the turns, and they end with the competition.
func TestTurnsOnlyUnderContention(t *testing.T) {
	behind(t, func(t *testing.T, f, other *fixture, l *distantLog) {
		for _, c := range []struct {
			contended      bool
			appends, turns int64
		}{{true, 1, 10}, {false, 9, 1}} {
			for range 10 {
				if c.contended {
					other.put("a", "3")
				}
				f.put("b", "1")
				synctest.Wait()
			}
			if appends, turns := l.appends.Swap(0), l.turns.Swap(0); appends != c.appends || turns != c.turns {
				t.Errorf("%+v: %d appends and %d turns", c, appends, turns)
			}
		}
	})
}

// TestTurnTakesLateRequests: requests that arrive during the wait share the turn.
func TestTurnTakesLateRequests(t *testing.T) {
	behind(t, func(t *testing.T, f, _ *fixture, _ *distantLog) {
		go f.put("b", "1")
		time.Sleep(1500 * time.Microsecond)
		if f.put("c", "1"); f.Position() != 3 {
			t.Errorf("the log has %d batches, want 3", f.Position())
		}
	})
}

// TestBulkyBatchOnThinLink: a turn takes a second to send values ahead, and carries only one large one. New requests
// keep arriving, but do not keep a batch from getting through.
func TestBulkyBatchOnThinLink(t *testing.T) {
	behind(t, func(t *testing.T, f, other *fixture, l *distantLog) {
		refused := 0
		l.before = func() {
			time.Sleep(time.Second)
			other.put("a", "3")
		}
		l.commit = func(b *eventlog.Batch) error {
			if len(b.Records) > 1 {
				refused++
				return eventlog.ErrStale
			}
			return nil
		}
		var clients sync.WaitGroup
		for i := range 3 {
			clients.Go(func() {
				if _, err := f.Put(t.Context(), &pb.PutRequest{Key: fmt.Append(nil, i), Value: make([]byte, 2*bulkyBytes)}); err != nil {
					t.Errorf("put %d: %v", i, err)
				}
			})
			time.Sleep(300 * time.Millisecond)
		}
		clients.Wait()
		if f.Keys() != 4 || refused > 2 {
			t.Errorf("%d keys after %d refused turns", f.Keys(), refused)
		}
	})
}

// poisonedLog loses every batch with the key "poison", without saying why.
type poisonedLog struct{ *memlog.Log }

func (l poisonedLog) Append(ctx context.Context, b *eventlog.Batch) error {
	time.Sleep(time.Millisecond)
	if slices.ContainsFunc(b.Records, func(r eventlog.Record) bool { return string(r.Key) == "poison" }) {
		return eventlog.ErrUnknown
	}
	return l.Log.Append(ctx, b)
}

// TestLostBatchIsBisected: a request that keeps breaking the connection fails alone.
func TestLostBatchIsBisected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &memlog.Disk{}
		f := openOn(t, disk, poisonedLog{disk.Open(nil)}, Options{})
		for _, key := range []string{"first", "a", "poison", "b", "c"} {
			go func() {
				if _, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte(key)}); errors.Is(err, ErrUnavailable) != (key == "poison") {
					t.Errorf("put %s: %v", key, err)
				}
			}()
			synctest.Wait()
		}
		if time.Sleep(time.Second); f.Keys() != 4 {
			t.Errorf("%d keys, want 4", f.Keys())
		}
	})
}
