package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/internal/testaid"
)

// lateFence is a store whose next fence waits for a range, and then brings news.
type lateFence struct {
	Store
	read chan struct{} // 1 buffered
	news atomic.Pointer[func() error]
}

func (s *lateFence) RangePairs(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, store.Pairs, error) {
	resp, pairs, err := s.Store.RangePairs(ctx, r)
	select {
	case s.read <- struct{}{}:
	default:
	}
	return resp, pairs, err
}

func (s *lateFence) Fence(ctx context.Context) error {
	news := s.news.Swap(nil)
	if news == nil {
		return s.Store.Fence(ctx)
	}
	select {
	case <-s.read:
		return (*news)()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// replaceable is Data whose generation a test replaces.
type replaceable struct{ atomic.Pointer[Generation] }

func (d *replaceable) Serving(context.Context) (Generation, error) { return d.Newest(), nil }

func (d *replaceable) Newest() Generation { return *d.Load() }

// TestPageDuringFence: a page at a given revision is read before its fence has ended, and
// gets the answer that it would get afterwards.
func TestPageDuringFence(t *testing.T) {
	fresh := startMember(t, memberOptions{})
	put := func(root context.Context, m *member) error {
		_, err := m.kv.Put(root, &pb.PutRequest{Key: []byte("a")})
		return err
	}
	for name, c := range map[string]struct {
		revision int64 // the store has 3
		news     func(root context.Context, m *member) error
		want     error
	}{
		"a write":            {3, put, nil},
		"the revision comes": {4, put, nil},
		"a future revision":  {5, put, rpctypes.ErrGRPCFutureRev},
		"a compaction": {2, func(root context.Context, m *member) error {
			_, err := m.kv.Compact(root, &pb.CompactionRequest{Revision: 3})
			return err
		}, rpctypes.ErrGRPCCompacted},
		"a lost right": {3, func(root context.Context, m *member) error {
			_, err := m.auth.UserRevokeRole(root, &pb.AuthUserRevokeRoleRequest{Name: "u", Role: "r"})
			return err
		}, rpctypes.ErrGRPCPermissionDenied},
		"other data": {3, func(_ context.Context, m *member) error {
			m.server.data.(*replaceable).Store(new(fresh.server.data.Newest()))
			return nil
		}, rpctypes.ErrGRPCFutureRev},
		"no answer": {3, func(context.Context, *member) error { return store.ErrTimeout }, rpctypes.ErrGRPCTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			late := &lateFence{read: make(chan struct{}, 1)}
			m := startMember(t, memberOptions{config: func(cfg *Config) {
				g, data := cfg.Data.Newest(), new(replaceable)
				late.Store, g.Store = g.Store, late
				data.Store(&g)
				cfg.Data = data
			}})
			root, user := m.withUsers(t)
			if err := put(root, m); err != nil {
				t.Fatal(err)
			}
			late.news.Store(new(func() error { return c.news(root, m) }))
			resp, err := m.kv.Range(user, &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b"), Revision: c.revision})
			if !errors.Is(err, c.want) {
				t.Fatalf("%v, %v; want error %v", resp, err, c.want)
			}
			if err == nil && (resp.Header.Revision != 4 || len(resp.Kvs) != 1 || resp.Kvs[0].ModRevision != c.revision) {
				t.Errorf("%v, want the key of revision %d in an answer of revision 4", resp, c.revision)
			}
		})
	}
}

// TestLentValues: lists of values that are not cached use the same memory in turn. A client
// that reads its list late, even after its hold has ended, still gets its own values. So
// do readers of the values that the cache has taken from these lists.
func TestLentValues(t *testing.T) {
	for _, size := range []int{copiedPair / 2, 2 * copiedPair} {
		const keys = 300
		budget := NewResponseBudget(0)
		budget.ttl = time.Millisecond
		m := startMember(t, memberOptions{responses: budget, cacheBytes: int64(keys * size / 2)})
		valueOf := func(key []byte) []byte { return bytes.Repeat(key, size/len(key)) }
		for i := range 3 * keys {
			key := fmt.Appendf(nil, "%d%03d", i%3, i)
			if _, err := m.store.Put(t.Context(), &pb.PutRequest{Key: key, Value: valueOf(key)}); err != nil {
				t.Fatal(err)
			}
		}
		list := func(n int) *pb.RangeRequest {
			return &pb.RangeRequest{Key: fmt.Append(nil, n), RangeEnd: fmt.Append(nil, n+1)}
		}
		check := func(resp *pb.RangeResponse, err error) {
			t.Helper()
			if err != nil || len(resp.Kvs) != keys {
				t.Fatalf("%d keys, %v", len(resp.GetKvs()), err)
			}
			for _, kv := range resp.Kvs {
				if !bytes.Equal(kv.Value, valueOf(kv.Key)) {
					t.Fatalf("%s has the value %.8s…", kv.Key, kv.Value)
				}
			}
		}
		slow := *m // with a window that does not grow
		var err error
		slow.conn, err = grpc.NewClient("passthrough:///slow", grpc.WithContextDialer(m.dialer),
			grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStaticStreamWindowSize(64<<10))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = slow.conn.Close() })
		late := stall(testaid.Context(t), t, &slow, pb.KV_Range_FullMethodName, list(0))
		wantSoon(t, "held", budget.held.Load, 0)
		for i := range 12 {
			check(m.kv.Range(testaid.Context(t), list(1+i%2)))
		}
		resp := new(pb.RangeResponse)
		check(resp, late.RecvMsg(resp))
	}
}

// TestLentGets: gets of values that are not cached use the same memory in turn. Neither
// their answers nor the cache may refer to it. The sizes pass the limits for lending a
// value and for copying it.
func TestLentGets(t *testing.T) {
	t.Parallel()
	const keys = 100
	m := startMember(t, memberOptions{cacheBytes: 256 << 10})
	pair := func(i int) (key, value []byte) {
		key = fmt.Appendf(nil, "%02d", i)
		return key, bytes.Repeat(key, 100*i)
	}
	for i := range keys {
		key, value := pair(i)
		if _, err := m.store.Put(t.Context(), &pb.PutRequest{Key: key, Value: value}); err != nil {
			t.Fatal(err)
		}
	}
	var clients sync.WaitGroup
	for client := range 16 {
		clients.Go(func() {
			for i := range 2 * keys {
				key, value := pair((client + 7*i) % keys)
				resp, err := m.kv.Range(t.Context(), &pb.RangeRequest{Key: key})
				if err != nil || resp.Count != 1 || len(resp.Kvs) != 1 || !bytes.Equal(resp.Kvs[0].Value, value) {
					t.Errorf("get %s: %.200s, %v", key, resp, err)
					return
				}
			}
		})
	}
	clients.Wait()
}
