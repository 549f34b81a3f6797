package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// deep is a depth at which a few requests each get a batch at once.
const deep = 64

// pipelined runs test with a store whose batches stay provisional until test decides.
func pipelined(t *testing.T, name string, depth int, test func(t *testing.T, db *database, s *pipelinedStore)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			db := newDatabase(t)
			test(t, db, runPipelined(t, db.connect(depth), Options{CacheBytes: 1, RequestTimeout: time.Minute}))
		})
	})
}

// pending is a request that runs in the background.
type pending[R any] struct {
	done     chan struct{}
	response R
	err      error
}

// start returns once request has got as far as it can without the database.
func start[R any](request func() (R, error)) *pending[R] {
	p := &pending[R]{done: make(chan struct{})}
	go func() {
		defer close(p.done)
		p.response, p.err = request()
	}()
	time.Sleep(100 * time.Millisecond)
	synctest.Wait()
	return p
}

func (p *pending[R]) answered() bool {
	synctest.Wait()
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

func (p *pending[R]) wait() (R, error) {
	<-p.done
	return p.response, p.err
}

func (s *pipelinedStore) startPut(key, value string) *pending[*pb.PutResponse] {
	return start(func() (*pb.PutResponse, error) {
		return s.Put(context.Background(), &pb.PutRequest{Key: []byte(key), Value: []byte(value), PrevKv: true})
	})
}

// TestDroppedRequestsKeepTheirOrder: it makes no difference whether Await or the next Send finds the drop, or whether the outcome
// of that Send is unknown.
func TestDroppedRequestsKeepTheirOrder(t *testing.T) {
	const batches = 4
	finders := map[string]func(db *database, l *pipelinedLog, kept int, next func()){
		"Await": func(db *database, _ *pipelinedLog, kept int, next func()) {
			db.drop(kept)
			db.flush(kept)
			synctest.Wait()
			next()
		},
		"Send": func(db *database, l *pipelinedLog, kept int, next func()) {
			l.set(func() { l.awaitFaults = math.MaxInt })
			db.drop(kept)
			next()
			l.set(func() { l.awaitFaults = 0 })
		},
		"unknown Send": func(db *database, l *pipelinedLog, kept int, next func()) {
			l.set(func() { l.sendFault = memlog.FailPersisted })
			next()
			db.drop(kept)
		},
	}
	for name, find := range finders {
		for kept := range batches {
			pipelined(t, fmt.Sprint(name, " keeps ", kept), deep, func(t *testing.T, db *database, s *pipelinedStore) {
				var puts []*pending[*pb.PutResponse]
				next := func() { puts = append(puts, s.startPut("k", fmt.Sprint(len(puts)))) }
				for range batches {
					next()
				}
				if n := db.provisional(); n != batches {
					t.Fatalf("%d batches are provisional, want %d", n, batches)
				}
				find(db, s.log, kept, next)
				db.flushEvery(time.Millisecond)
				for i, put := range puts {
					response, err := put.wait()
					testaid.Must(t, err)
					if response.Header.Revision != int64(i+2) || i > 0 && string(response.PrevKv.Value) != fmt.Sprint(i-1) {
						t.Errorf("put %d: %v", i, response)
					}
				}
			})
		}
	}
}

// TestDroppedCheckpointStaysOlder: a lease checkpoint that is evaluated again does not replace a newer one.
func TestDroppedCheckpointStaysOlder(t *testing.T) {
	pipelined(t, "rider", deep, func(t *testing.T, db *database, s *pipelinedStore) {
		s.OfferLeaseCheckpoint(t.Context(), []byte("old"))
		s.startPut("k", "v")
		s.log.set(func() { s.log.awaitFaults = math.MaxInt })
		db.drop(0)
		write := start(func() (any, error) { return nil, s.WriteLeaseCheckpoint(t.Context(), []byte("new")) })
		s.log.set(func() { s.log.awaitFaults = 0 })
		db.flushEvery(time.Millisecond)
		_, err := write.wait()
		testaid.Must(t, err)
		time.Sleep(time.Second)
		if got := s.LeaseCheckpoint(); string(got[:3]) != "new" {
			t.Errorf("the checkpoint is %q", got)
		}
	})
}

// TestComparisonWithDroppedValue: the comparison first fails on a provisional value, whose seq then gets another one.
func TestComparisonWithDroppedValue(t *testing.T) {
	pipelined(t, "value", deep, func(t *testing.T, db *database, s *pipelinedStore) {
		other := runPipelined(t, db.connect(deep), Options{})
		ctx, abandon := context.WithCancel(t.Context())
		start(func() (*pb.PutResponse, error) {
			return s.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: []byte("dropped")})
		})
		txn := start(func() (*pb.TxnResponse, error) {
			return s.Txn(t.Context(), &pb.TxnRequest{
				Compare: []*pb.Compare{{Key: []byte("k"), Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: []byte("kept")}}},
				Success: []*pb.RequestOp{putOp("j", "")},
			})
		})
		if txn.answered() {
			t.Fatalf("the comparison is answered from a provisional batch: %v, %v", txn.response, txn.err)
		}
		abandon()
		s.log.set(func() { s.log.awaitFaults = math.MaxInt })
		db.drop(0)
		other.startPut("k", "kept")
		db.flushEvery(time.Millisecond)
		s.log.set(func() { s.log.awaitFaults = 0 })
		if response, err := txn.wait(); err != nil || !response.Succeeded || response.Header.Revision != 3 {
			t.Errorf("Txn: %v, %v", response, err)
		}
	})
}

// TestFenceOnDroppedHead: the log never reaches the position that Head has returned.
func TestFenceOnDroppedHead(t *testing.T) {
	for name, fence := range map[string]func(context.Context, *Store) error{
		"read": func(ctx context.Context, s *Store) error { return s.Fence(ctx) },
		"write without effect": func(ctx context.Context, s *Store) error {
			_, err := s.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("none")})
			return err
		},
	} {
		pipelined(t, name, deep, func(t *testing.T, db *database, s *pipelinedStore) {
			record := eventlog.Record{Seq: 1, Position: 1, Kind: eventlog.KindLeaseGrant, Lease: 1, TTL: 60}
			testaid.Must(t, db.connect(1).Send(t.Context(), &eventlog.Batch{ID: eventlog.NewBatchID(), Records: []eventlog.Record{record}}))
			fenced := start(func() (any, error) { return nil, fence(t.Context(), s.Store) })
			if fenced.answered() {
				t.Fatalf("the fence has not waited for the head: %v", fenced.err)
			}
			db.drop(0)
			_, err := fenced.wait()
			testaid.Must(t, err)
		})
	}
}

// TestStopWithProvisionalBatches: Run returns only after every request has got a true answer.
func TestStopWithProvisionalBatches(t *testing.T) {
	for name, c := range map[string]struct {
		event            func(*database, *pipelinedLog)
		wantPut, wantRun error
	}{
		"durable": {event: func(*database, *pipelinedLog) {}},
		"dropped": {event: func(db *database, _ *pipelinedLog) { db.drop(1) }},
		"no answer": {
			event:   func(_ *database, l *pipelinedLog) { l.set(func() { l.awaitFaults = math.MaxInt }) },
			wantPut: ErrUnknownOutcome,
		},
		"the log fails": {
			event:   func(_ *database, l *pipelinedLog) { l.set(func() { l.failed = true }) },
			wantPut: ErrUnknownOutcome, wantRun: eventlog.ErrFailed,
		},
	} {
		pipelined(t, name, deep, func(t *testing.T, db *database, s *pipelinedStore) {
			puts := []*pending[*pb.PutResponse]{s.startPut("a", ""), s.startPut("b", ""), s.startPut("c", "")}
			stopped := start(func() (any, error) { return nil, s.stop() })
			if stopped.answered() {
				t.Fatalf("Run has returned %v while batches are provisional", stopped.err)
			}
			c.event(db, s.log)
			db.flushEvery(time.Millisecond)
			if _, err := stopped.wait(); !errors.Is(err, c.wantRun) {
				t.Errorf("Run: %v, want %v", err, c.wantRun)
			}
			for i, put := range puts {
				if !put.answered() || !errors.Is(put.err, c.wantPut) {
					t.Errorf("put %d: %v, want %v", i, put.err, c.wantPut)
				}
			}
			if n := db.disk.Records(); c.wantPut == nil && n != len(puts) {
				t.Errorf("%d records are durable, want %d", n, len(puts))
			}
		})
	}
}

// load keeps clients busy until the returned function is called.
func (s *pipelinedStore) load(t *testing.T, clients int) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for i := range clients {
		running.Go(func() {
			for sleep(ctx, time.Duration(i+1)*700*time.Microsecond) {
				if _, err := s.Put(t.Context(), &pb.PutRequest{Key: fmt.Append(nil, "load", i)}); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// TestPhysicalCompactionUnderLoad: the index takes several trims, and the pipeline is never empty meanwhile.
func TestPhysicalCompactionUnderLoad(t *testing.T) {
	for _, clients := range []int{0, 20} {
		pipelined(t, fmt.Sprint(clients, " clients"), 4, func(t *testing.T, db *database, s *pipelinedStore) {
			db.commitIn(10 * time.Millisecond)
			var puts []*pb.RequestOp
			for i := range 100 {
				puts = append(puts, putOp(fmt.Sprint(i), ""))
			}
			for range 4 * trimSlice / len(puts) {
				_, err := s.Txn(t.Context(), &pb.TxnRequest{Success: puts})
				testaid.Must(t, err)
			}
			revision, _ := s.Revision()
			lastFreed := s.current().seq - int64(len(puts))
			defer s.load(t, clients)()
			time.Sleep(20 * time.Millisecond)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := s.Compact(ctx, &pb.CompactionRequest{Revision: revision, Physical: true})
			testaid.Must(t, err)
			_, err = db.disk.Open(nil).Load(ctx, func(r *eventlog.Record) error {
				if r.Seq <= lastFreed {
					return fmt.Errorf("record %d is still in the log", r.Seq)
				}
				return nil
			})
			testaid.Must(t, err)
		})
	}
}

// TestPipelineDepth: busy clients use the pipeline, but never exceed it.
func TestPipelineDepth(t *testing.T) {
	for _, depth := range []int{1, 2, 5} {
		pipelined(t, fmt.Sprint(depth), depth, func(t *testing.T, db *database, s *pipelinedStore) {
			db.commitIn(30 * time.Millisecond)
			stop := s.load(t, 40)
			time.Sleep(300 * time.Millisecond)
			stop()
			testaid.Must(t, s.stop())
			if got := s.log.deepest; got > depth || got < min(depth, 2) {
				t.Errorf("up to %d batches were provisional", got)
			}
		})
	}
}

// TestWriteTakesOneCommit: a write that arrives during another's commit does not wait for it.
func TestWriteTakesOneCommit(t *testing.T) {
	const commit = 10 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		db := newDatabase(t)
		db.commitIn(commit)
		l := db.connect(4)
		l.latency = func() time.Duration { return 250 * time.Microsecond }
		s := runPipelined(t, l, Options{AppendInTurn: l.turn, AppendRebased: l.rebase})
		put := func() time.Duration {
			began := time.Now()
			if _, err := s.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}); err != nil {
				t.Error(err)
			}
			return time.Since(began)
		}
		for range 10 { // the store learns how long a commit takes
			put()
		}
		for delay := time.Millisecond; delay < commit; delay += time.Millisecond {
			first := make(chan time.Duration)
			go func() { first <- put() }()
			time.Sleep(delay)
			if took := []time.Duration{put(), <-first}; slices.Max(took) > commit+commit/10 {
				t.Errorf("two writes that are %v apart take %v", delay, took)
			}
		}
	})
}
