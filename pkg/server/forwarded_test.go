package server

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"

	"github.com/keelson-io/keelson/internal/testaid"
)

// gatedStore holds back a put of the key "slow" until the test lets it go.
type gatedStore struct {
	Store
	entered chan context.Context // gets the context of such a put
	leave   chan struct{}
}

func newGatedStore() *gatedStore {
	return &gatedStore{entered: make(chan context.Context, 100), leave: make(chan struct{})}
}

func (s *gatedStore) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	if string(r.Key) == "slow" {
		s.entered <- ctx
		select {
		case <-s.leave:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return s.Store.Put(ctx, r)
}

// startGatedPair returns a pair whose first member leads, with a gate before its store.
func startGatedPair(t *testing.T) (*pair, *gatedStore) {
	t.Helper()
	gate := newGatedStore()
	p := startPair(t, func(at int, opt *memberOptions) {
		if wrap := opt.wrap; at == 0 {
			opt.wrap = func(s Store) Store {
				gate.Store = wrap(s)
				return gate
			}
		}
	})
	return p, gate
}

// TestForwardSlow: a slow request does not hold up others.
func TestForwardSlow(t *testing.T) {
	p, gate := startGatedPair(t)
	ctx := testaid.Context(t)
	slow := make(chan error, 1)
	go func() {
		_, err := p[1].kv.Put(ctx, &pb.PutRequest{Key: []byte("slow")})
		slow <- err
	}()
	<-gate.entered
	for i := range 20 {
		if _, err := p[1].kv.Put(ctx, &pb.PutRequest{Key: fmt.Append(nil, "fast", i)}); err != nil {
			t.Fatal(err)
		}
	}
	close(gate.leave)
	if err := <-slow; err != nil {
		t.Error(err)
	}
}

// TestForwardGone: the leader stops working for a client that has gone.
func TestForwardGone(t *testing.T) {
	for name, leave := range map[string]func() (context.Context, context.CancelFunc){
		"canceled": func() (context.Context, context.CancelFunc) { return context.WithCancel(t.Context()) },
		"late":     func() (context.Context, context.CancelFunc) { return context.WithTimeout(t.Context(), 2*time.Second) },
	} {
		p, gate := startGatedPair(t)
		ctx, cancel := leave()
		done := make(chan error, 1)
		go func() {
			_, err := p[1].kv.Put(ctx, &pb.PutRequest{Key: []byte("slow")})
			done <- err
		}()
		select {
		case at := <-gate.entered:
			if name == "canceled" {
				cancel()
			}
			testaid.Eventually(t, name+": the leader hears of it", func() bool { return at.Err() != nil })
		case <-ctx.Done(): // on a busy machine, the deadline can pass on the way
		}
		switch err := <-done; codeOf(err) {
		case codes.Canceled, codes.DeadlineExceeded:
		default: // the servers may notice the deadline before the client
			if name != "late" || codeOf(err) != codes.Unavailable {
				t.Errorf("%s: %v", name, err)
			}
		}
		cancel()
	}
}

// TestForwardLarge: large requests and answers arrive complete, together with small
// ones.
func TestForwardLarge(t *testing.T) {
	p := startPair(t, nil)
	ctx := testaid.Context(t)
	var clients sync.WaitGroup
	for i := range 8 {
		clients.Go(func() {
			key := fmt.Append(nil, i)
			for _, size := range []int{1, largeRequest - 100, largeRequest, DefaultMaxRequestBytes - 1000} {
				value := bytes.Repeat([]byte{byte(i)}, size)
				if _, err := p[1].kv.Put(ctx, &pb.PutRequest{Key: key, Value: value}); err != nil {
					t.Errorf("put of %d bytes: %v", size, err)
				}
				put, err := p[1].kv.Put(ctx, &pb.PutRequest{Key: key, Value: value, PrevKv: true})
				if err != nil || !bytes.Equal(put.PrevKv.GetValue(), value) {
					t.Errorf("the value before, of %d bytes: %d, %v", size, len(put.GetPrevKv().GetValue()), err)
				}
				txn, err := p[1].kv.Txn(ctx, &pb.TxnRequest{
					Compare: createdAt(key, 0), Success: []*pb.RequestOp{put1(key)},
					Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}},
				})
				if err != nil || !bytes.Equal(txn.Responses[0].GetResponseRange().GetKvs()[0].Value, value) {
					t.Errorf("txn that reads %d bytes: %v", size, err)
				}
			}
		})
	}
	clients.Wait()
	_, err := p[1].kv.Put(ctx, &pb.PutRequest{Key: []byte("a"), Value: make([]byte, DefaultMaxRequestBytes)})
	wantError(t, err, rpctypes.ErrGRPCRequestTooLarge)
}

func put1(key []byte) *pb.RequestOp { return put(key, []byte("1"), 0) }

// TestForwardedCounts: the leader counts forwarded requests too.
func TestForwardedCounts(t *testing.T) {
	p := startPair(t, nil)
	if _, err := p[1].kv.Put(testaid.Context(t), &pb.PutRequest{Key: []byte("a")}); err != nil {
		t.Fatal(err)
	}
	_, err := p[1].kv.Put(testaid.Context(t), &pb.PutRequest{})
	wantError(t, err, rpctypes.ErrGRPCEmptyKey)
	for _, m := range p {
		r := m.server.rpcs.method(pb.KV_Put_FullMethodName)
		if r.started.Load() != 2 || r.handled[codes.OK].Load() != 1 || r.handled[codes.InvalidArgument].Load() != 1 {
			t.Errorf("%d requests are counted, %d and %d answered", r.started.Load(), r.handled[codes.OK].Load(), r.handled[codes.InvalidArgument].Load())
		}
	}
}

// TestForwardOnce: while the leadership moves, each request is executed once or not at
// all. Its client learns which, unless the outcome is unknown.
func TestForwardOnce(t *testing.T) {
	p := startPair(t, nil)
	ctx := testaid.Context(t)
	stop := make(chan struct{})
	var running sync.WaitGroup
	done := make([]map[string]bool, 8) // by key: whether the client was told that the write is done
	for i := range done {
		done[i] = map[string]bool{}
		running.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-stop:
					return
				default:
				}
				key := fmt.Sprintf("%d/%d", i, n)
				_, err := p[i%2].kv.Put(ctx, &pb.PutRequest{Key: []byte(key)})
				if err != nil && codeOf(err) != codes.Unavailable {
					t.Errorf("put: %v", err)
				}
				done[i][key] = err == nil
			}
		})
	}
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 50 {
		p.lead(rnd.IntN(3) - 1)
		time.Sleep(time.Duration(rnd.IntN(5)) * time.Millisecond)
	}
	p.lead(0)
	close(stop)
	running.Wait()
	total := 0
	for i := range done {
		for key, told := range done[i] {
			resp, err := p[1].kv.Range(ctx, &pb.RangeRequest{Key: []byte(key)})
			switch {
			case err != nil:
				t.Fatal(err)
			case len(resp.Kvs) > 0 && resp.Kvs[0].Version > 1:
				t.Errorf("%s was put %d times", key, resp.Kvs[0].Version)
			case told && len(resp.Kvs) == 0:
				t.Errorf("%s was acknowledged and is not there", key)
			}
			if told {
				total++
			}
		}
	}
	if total == 0 {
		t.Error("nothing was done")
	}
}
