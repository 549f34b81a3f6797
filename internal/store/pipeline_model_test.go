package store

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

var pipelineSeeds = flag.Int("pipeline.seeds", 100, "the number of runs of TestPipelineModel")

const maxTestDepth = 4

// TestPipelineModel runs concurrent clients on up to three stores, while their database drops batches at every depth. Each
// client notes what was durable when it got its answer. Afterwards the model executes the requests in the order of their last
// evaluation, and must arrive at the same answers, events and log. A seed fixes the requests, but not the goroutines' order.
func TestPipelineModel(t *testing.T) {
	seen, runs := map[string]int{}, 0
	for seed := range *pipelineSeeds {
		ok := t.Run(fmt.Sprint(seed), func(t *testing.T) {
			calls := rapid.Custom(drawCalls).Example(seed)
			synctest.Test(t, func(t *testing.T) {
				r := newPipelineRun(t, uint64(seed))
				r.play(calls)
				r.check(calls)
				for what, n := range r.db.seen {
					seen[what] += n
				}
				runs++
			})
		})
		if !ok {
			return
		}
	}
	t.Log(seen)
	milestones := []string{
		"built on another store's provisional batch", "rebased", "rejected", "unknown, stored", "unknown, not stored",
		"Await failed", "comparison failed", "records deleted",
	}
	for depth := range maxTestDepth + 1 { // 0 is a batch of another store
		milestones = append(milestones, fmt.Sprint("dropped at depth ", depth))
	}
	for _, what := range milestones {
		if runs >= 100 && seen[what] == 0 {
			t.Errorf("no run reached %q", what)
		}
	}
}

// call is a write, and what became of it.
type call struct {
	request proto.Message

	from, to int64 // the seqs before and after its last evaluation
	response proto.Message
	err      error
}

func (c *call) evaluate(ev *evaluation) (proto.Message, error) {
	c.from = ev.state.seq
	defer func() { c.to = ev.state.seq }()
	switch r := c.request.(type) {
	case *pb.PutRequest:
		return ev.put(r)
	case *pb.DeleteRangeRequest:
		return ev.deleteRange(r)
	case *pb.TxnRequest:
		return ev.txn(r)
	case *pb.LeaseGrantRequest:
		return ev.leaseGrant(r.ID, r.TTL)
	case *pb.LeaseRevokeRequest:
		return ev.leaseRevoke(r.ID)
	case *pb.CompactionRequest:
		return &pb.CompactionResponse{Header: ev.header()}, ev.compact(r.Revision)
	}
	panic(c.request)
}

func (m *model) execute(request proto.Message) (proto.Message, error) {
	switch r := request.(type) {
	case *pb.PutRequest:
		return m.put(r)
	case *pb.DeleteRangeRequest:
		return m.begin().deleteRange(r), nil
	case *pb.TxnRequest:
		return m.txn(r)
	case *pb.LeaseGrantRequest:
		return m.grant(r.ID, r.TTL)
	case *pb.LeaseRevokeRequest:
		return m.revoke(r.ID)
	case *pb.CompactionRequest:
		return m.compact(r.Revision)
	}
	panic(request)
}

// drawCalls draws requests for a model that executes them in order. The stores get them in roughly that order.
func drawCalls(t *rapid.T) (calls []*call) {
	w := &world{T: t, model: newModel()}
	for i := range 120 {
		var request proto.Message
		switch lease := int64(1 + i%3); rapid.Uint64().Draw(t, "kind") * 0x9e3779b97f4a7c15 >> 60 { // evenly, unlike rapid's ranges
		case 0, 1, 2:
			request = &pb.PutRequest{Key: w.key(), Value: fmt.Append(nil, i), PrevKv: true}
		case 3, 4, 5, 6:
			request = w.putRequest()
		case 7, 8:
			key := string(w.key())
			last, _ := w.model.at(key, w.model.revision)
			request = swap(key, last.main, key)
		case 9:
			request = w.deleteRequest()
		case 10:
			request = &pb.LeaseGrantRequest{ID: lease, TTL: int64(2 + i)}
		case 11:
			request = &pb.LeaseRevokeRequest{ID: lease}
		case 12:
			request = &pb.CompactionRequest{Revision: w.model.revision - int64(i%8)}
		default:
			request = w.txnRequest(&scope{}, nil, 1)
		}
		_, _ = w.model.execute(request) // requests may fail
		calls = append(calls, &call{request: request})
	}
	return calls
}

// pipelineRun is one seed of TestPipelineModel.
type pipelineRun struct {
	t      *testing.T
	db     *database
	stores []*pipelinedStore
	faulty bool // batches also have unknown outcomes, or are rejected

	mu               sync.Mutex
	rnd              *rand.Rand          // mu
	seenSeq, seenRev int64               // mu; the newest that a client has seen
	reads            []*pb.RangeResponse // mu; of all keys
}

// pipelinedStore is a store, and what its OnApply was told.
type pipelinedStore struct {
	*Store
	log  *pipelinedLog
	stop func() error

	events []*mvccpb.Event // the test reads these two after stop
	leases map[int64]int64
}

func (r *pipelineRun) intN(n int) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.rnd.IntN(n)
}

func (r *pipelineRun) upTo(d time.Duration) time.Duration { return time.Duration(r.intN(int(d) + 1)) }

func newPipelineRun(t *testing.T, seed uint64) *pipelineRun {
	r := &pipelineRun{t: t, db: newDatabase(t), rnd: rand.New(rand.NewPCG(seed, 0))}
	r.faulty = r.intN(2) == 0
	cache := []int64{1, 1, 16 * 300, DefaultCacheBytes}[r.intN(4)]
	latency := []time.Duration{0, 100 * time.Microsecond, 2 * time.Millisecond}[r.intN(3)]
	depth, turns, rebases := min(1+r.intN(maxTestDepth+2), maxTestDepth), r.intN(4) > 0, r.intN(3) > 0
	for range 1 + r.intN(3) {
		l := r.db.connect(depth)
		l.latency = func() time.Duration { return r.upTo(latency) }
		opt := Options{CacheBytes: cache, Now: func() time.Time { return time.Unix(1, 0) }} // a rebase cannot pass a later time
		if turns {
			opt.AppendInTurn = l.turn
		}
		if turns && rebases {
			opt.AppendRebased = l.rebase
		}
		r.stores = append(r.stores, runPipelined(t, l, opt))
	}
	return r
}

// runPipelined runs a store on l until the test ends. The test fails if OnApply gets anything that is not durable.
func runPipelined(t *testing.T, l *pipelinedLog, opt Options) *pipelinedStore {
	opt.Pipeline, opt.Logger = l, testaid.NoLog()
	store, err := Open(t.Context(), l, opt)
	testaid.Must(t, err)
	l.store = store
	s := &pipelinedStore{Store: store, log: l, leases: map[int64]int64{}}
	onApply := func(a Applied) {
		if seq, revision := l.db.durableHead(); a.Revision > revision || store.current().seq > seq {
			t.Errorf("seq %d and revision %d are published, but only %d and %d are durable", store.current().seq, a.Revision, seq, revision)
		}
		for _, granted := range a.Granted {
			s.leases[granted.ID] = granted.TTL
		}
		for _, id := range a.Revoked {
			delete(s.leases, id)
		}
		s.events = append(s.events, a.Events...)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- store.Run(ctx, Listener{OnApply: onApply}) }()
	s.stop = sync.OnceValue(func() error {
		cancel()
		return <-done
	})
	t.Cleanup(func() {
		l.set(func() { l.failed = true }) // a test that has failed may leave batches provisional
		l.db.drop(0)
		_ = s.stop()
	})
	return s
}

// play runs the clients while the database misbehaves.
func (r *pipelineRun) play(calls []*call) {
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	var clients, background sync.WaitGroup
	var next atomic.Int64
	for range 2 + r.intN(20) {
		clients.Go(func() {
			for i := int(next.Add(1)); i <= len(calls) && ctx.Err() == nil; i = int(next.Add(1)) {
				time.Sleep(r.upTo(3 * time.Millisecond))
				r.write(ctx, r.stores[r.intN(len(r.stores))], calls[i-1])
				if r.intN(4) == 0 {
					r.read(ctx, r.stores[r.intN(len(r.stores))])
				}
			}
		})
	}
	background.Go(func() {
		for pause := time.Duration(1+r.intN(8)) * time.Millisecond; sleep(ctx, r.upTo(pause)); {
			r.disturb()
		}
	})
	clients.Wait()
	cancel()
	background.Wait()
	r.db.flushEvery(time.Millisecond)
}

// disturb lets the database take one step.
func (r *pipelineRun) disturb() {
	l, some, step := r.stores[r.intN(len(r.stores))].log, r.intN(r.db.provisional()+1), r.intN(20)
	switch {
	case step < 2:
		r.db.drop(max(0, some-1))
	case step < 4 || step < 12 && r.db.provisional() >= maxTestDepth: // a full pipeline is rare
		r.db.drop(max(0, r.db.provisional()-1-step%2))
	case step < 15 || !r.faulty:
		r.db.flush(some)
		head, _ := l.Head(context.Background())
		l.store.Notify(head)
	case step == 15:
		l.set(func() { l.sendFault = memlog.FailPersisted })
	case step == 16:
		l.set(func() { l.sendFault = memlog.FailUnpersisted })
	case step == 17:
		l.set(func() { l.awaitFaults = 1 - l.awaitFaults }) // not always 1: the store's pauses grow
	case step == 18:
		l.set(func() { l.rejects = true })
	}
}

// observe notes that a client has seen seq and revision, and returns the newest ones that any has seen.
func (r *pipelineRun) observe(seq, revision int64) (int64, int64) {
	if durableSeq, durableRev := r.db.durableHead(); seq > durableSeq || revision > durableRev {
		r.t.Errorf("a client sees seq %d and revision %d, but only %d and %d are durable", seq, revision, durableSeq, durableRev)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.seenSeq, r.seenRev = max(r.seenSeq, seq), max(r.seenRev, revision)
	return r.seenSeq, r.seenRev
}

func (r *pipelineRun) write(ctx context.Context, s *pipelinedStore, c *call) {
	floor, _ := r.observe(0, 0)
	c.response, c.err = submitFor(ctx, s.Store, 0, c.evaluate)
	if ctx.Err() != nil {
		r.t.Errorf("%v is never answered", c.request)
		return
	}
	if c.from < floor {
		r.t.Errorf("%v is evaluated at seq %d, but a client had seen %d before", c.request, c.from, floor)
	}
	var revision int64
	if response, ok := c.response.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		revision = response.GetHeader().GetRevision()
	}
	r.observe(c.to, revision)
}

func (r *pipelineRun) read(ctx context.Context, s *pipelinedStore) {
	request := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Serializable: r.intN(2) == 0}
	_, floor := r.observe(0, 0)
	response, err := s.Range(ctx, request)
	if err != nil {
		r.t.Errorf("Range: %v", err)
		return
	}
	if !request.Serializable && response.Header.Revision < floor {
		r.t.Errorf("a read returns revision %d, but a client had seen %d before", response.Header.Revision, floor)
	}
	r.observe(0, response.Header.Revision)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reads = append(r.reads, response)
}

// check stops the stores, and compares everything with the model.
func (r *pipelineRun) check(calls []*call) {
	t := r.t
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, s := range r.stores {
		testaid.Must(t, s.Fence(ctx))
		_, compacted := s.Revision()
		testaid.Must(t, s.Deleted(ctx, compacted))
	}
	for _, s := range r.stores {
		testaid.Must(t, s.stop())
	}
	if t.Failed() {
		return
	}
	m := r.replay(calls)
	for _, got := range r.reads {
		var want []*mvccpb.KeyValue
		for _, c := range m.living("\x00", "\x00", got.Header.Revision) {
			want = append(want, c.kv())
		}
		if !slices.EqualFunc(got.Kvs, want, func(a, b *mvccpb.KeyValue) bool { return proto.Equal(a, b) }) {
			t.Fatalf("a read at revision %d:\n got %v\nwant %v", got.Header.Revision, got.Kvs, want)
		}
	}
	for i, s := range r.stores {
		if !slices.EqualFunc(s.events, m.events, func(a, b *mvccpb.Event) bool { return proto.Equal(a, b) }) {
			t.Fatalf("the events of store %d:\n got %v\nwant %v", i, s.events, m.events)
		}
		if !maps.Equal(s.leases, m.leases) {
			t.Fatalf("the leases of store %d are %v, want %v", i, s.leases, m.leases)
		}
		if !r.faulty && s.log.deepest > s.log.depth { // only bisecting may exceed it
			t.Fatalf("store %d had %d batches in a pipeline of %d", i, s.log.deepest, s.log.depth)
		}
	}
	var left []int64
	head, err := r.db.disk.Open(nil).Load(ctx, func(record *eventlog.Record) error {
		left = append(left, record.Seq)
		return nil
	})
	testaid.Must(t, err)
	if want := slices.Sorted(maps.Keys(m.alive())); head.Seq != int64(len(m.records)) || !slices.Equal(left, want) {
		t.Fatalf("the log has %v of %d records, want %v of %d", left, head.Seq, want, len(m.records))
	}
}

// replay returns the model after calls. It checks their answers, and that each deletion follows from what was durable then.
func (r *pipelineRun) replay(calls []*call) *model {
	slices.SortFunc(calls, func(a, b *call) int { return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.to, b.to)) })
	m := newModel()
	for _, c := range calls {
		if c.from != int64(len(m.records)) {
			r.t.Fatalf("%v is evaluated at seq %d, but the requests before it end at %d (%v)", c.request, c.from, len(m.records), c.err)
		}
		want, wantErr := m.execute(c.request)
		if !errors.Is(c.err, wantErr) || wantErr == nil && !proto.Equal(c.response, want) {
			r.t.Fatalf("%v:\n got %v, %v\nwant %v, %v", c.request, c.response, c.err, want, wantErr)
		}
		if txn, ok := c.response.(*pb.TxnResponse); ok && !txn.Succeeded {
			r.db.seen["comparison failed"]++
		}
		for _, d := range r.db.deletions {
			if d.durable != c.to {
				continue
			}
			alive := m.alive()
			for _, seq := range d.seqs {
				if _, needed := alive[seq]; needed || seq > d.durable {
					r.t.Fatalf("record %d is deleted, but no compaction up to the durable seq %d frees it", seq, d.durable)
				}
				r.db.seen["records deleted"]++
			}
		}
	}
	return m
}
