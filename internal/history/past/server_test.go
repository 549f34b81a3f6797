package past

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/testaid"
)

// earlyProgress reports progress before a watch's first event, and never again.
type earlyProgress struct {
	grpc.ClientStream
	created *pb.ResponseHeader
}

func (s *earlyProgress) SendMsg(m any) error {
	if req, ok := m.(*pb.WatchRequest); ok && req.GetProgressRequest() != nil {
		return nil
	}
	return s.ClientStream.SendMsg(m)
}

func (s *earlyProgress) RecvMsg(m any) error {
	resp, ok := m.(*pb.WatchResponse)
	if ok && s.created != nil {
		resp.Header, s.created = s.created, nil
		return nil
	}
	err := s.ClientStream.RecvMsg(m)
	if ok && resp.Created {
		s.created = resp.Header
	}
	return err
}

// TestOldEtcd: its progress notifications can overtake the events of a watch.
func TestOldEtcd(t *testing.T) {
	c := startServer(t)()
	t.Cleanup(func() { _ = c.Close() })
	expect := func(version string, wantCompacted int64, want string) {
		t.Helper()
		client, err := clientv3.New(clientv3.Config{Endpoints: c.Endpoints(), DialOptions: []grpc.DialOption{
			grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
				err := invoke(ctx, method, req, reply, cc, opts...)
				if status, ok := reply.(*pb.StatusResponse); ok {
					status.Version = version
				}
				return err
			}),
			grpc.WithChainStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
				stream, err := open(ctx, desc, cc, method, opts...)
				return &earlyProgress{ClientStream: stream}, err
			}),
		}})
		testaid.Must(t, err)
		r := &server{client: client}
		testaid.Must(t, r.open(t.Context(), remote.ReadOptions{}))
		got := found(t, versions(In(Prefix("/a/")))(r))
		if _, compacted := r.Revisions(); compacted != wantCompacted || got != want {
			t.Errorf("%s: compacted at %d, want %d; versions:\n%s\nwant:\n%s", version, compacted, wantCompacted, got, want)
		}
		testaid.Must(t, r.Close())
	}
	expect("3.4.23", 0, "")
	put(t, c, "/a/x", "1") // 2
	put(t, c, "/a/x", "2")
	_, err := c.Delete(t.Context(), "/a/x")
	testaid.Must(t, err)
	put(t, c, "/b/x", "3") // 5
	const deleted = "\n4 /a/x deleted before 2"
	expect("3.4.23", 0, "2 /a/x=1 created 2 before \n3 /a/x=2 created 2 before 1"+deleted)
	_, err = c.Compact(t.Context(), 3)
	testaid.Must(t, err)
	expect("3.5.12", 3, "3 /a/x=2 created 2 before "+deleted)
	_, err = c.Compact(t.Context(), 5)
	testaid.Must(t, err)
	expect("3.5.0", 5, "")
}

// TestRunsFromLaggingServer: runs of keys are read without a fence, and again with one if the server lags behind.
func TestRunsFromLaggingServer(t *testing.T) {
	c := startServer(t)()
	t.Cleanup(func() { _ = c.Close() })
	for _, key := range []string{"/a", "/b", "/c"} {
		put(t, c, key, key)
	}
	unfenced := 0
	lag := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if r, ok := req.(*pb.RangeRequest); ok && r.Serializable && r.Revision > 0 {
			unfenced++
			if unfenced == 1 {
				return rpctypes.ErrGRPCFutureRev
			}
		}
		if r, ok := req.(*pb.TxnRequest); ok && r.Success[0].GetRequestRange().Serializable {
			return rpctypes.ErrGRPCFutureRev
		}
		return invoke(ctx, method, req, reply, cc, opts...)
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: c.Endpoints(), DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(lag)}})
	testaid.Must(t, err)
	r, err := OpenServer(t.Context(), client, remote.ReadOptions{})
	testaid.Must(t, err)
	got, sel := "", Selection{Ranges: []Range{Prefix("/")}, Match: func(key []byte) bool { return string(key) != "/b" }}
	testaid.Must(t, r.Live(t.Context(), sel, 0, func(v *Version) error {
		got += string(v.Value)
		return nil
	}))
	if got != "/a/c" || unfenced != 3 { // the listing, and two runs after their batch has failed
		t.Errorf("read %q, with %d requests without a fence", got, unfenced)
	}
	testaid.Must(t, r.Close())
}
