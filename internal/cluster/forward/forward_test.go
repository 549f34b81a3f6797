package forward

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	encodingproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/cluster/ticket"
	"github.com/keelson-io/keelson/internal/testaid"
)

const (
	testCluster = 0xc1
	testNode    = 1
)

// follower is a node that passes requests on.
type follower struct {
	*Node

	mu      sync.Mutex
	leader  Leader        // mu
	changed chan struct{} // mu
	tickets *ticket.Book  // mu; nil unless the test has called useTickets
	reach   func(ctx context.Context, revision int64) error
}

func (f *follower) Leader() (Leader, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.leader, f.changed
}

func (f *follower) Reach(ctx context.Context, revision int64) error { return f.reach(ctx, revision) }

// follow makes the node that conn leads to the leader.
func (f *follower) follow(id uint64, conn *grpc.ClientConn) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leader = Leader{ID: id, Conn: conn, Term: f.leader.Term + 1, Tickets: f.tickets}
	close(f.changed)
	f.changed = make(chan struct{})
}

func startFollower(t *testing.T, l *scriptedLeader, timeout time.Duration) *follower {
	t.Helper()
	logger := logrus.New()
	logger.SetOutput(io.Discard)
	return startFollowerThatLogs(t, l, timeout, logger)
}

func startFollowerThatLogs(t *testing.T, l *scriptedLeader, timeout time.Duration, logger *logrus.Logger) *follower {
	t.Helper()
	f := &follower{changed: make(chan struct{}), reach: func(context.Context, int64) error { return nil }}
	f.follow(l.id, l.conn)
	f.Node = New(Config{
		Cluster: f, ClusterID: testCluster, NodeID: testNode, Timeout: timeout, Logger: logrus.NewEntry(logger),
		Caller: callerOf, Fence: func(context.Context) error { return nil }, Codec: encoding.GetCodecV2(encodingproto.Name),
	})
	t.Cleanup(f.Close)
	return f
}

// testCallerKey is the key of the caller in the contexts of these tests.
type testCallerKey struct{}

func callerOf(ctx context.Context) []byte {
	caller, _ := ctx.Value(testCallerKey{}).([]byte)
	return caller
}

func withCaller(ctx context.Context, caller []byte) (context.Context, error) {
	if string(caller) == "damaged" {
		return nil, errors.New("a damaged caller")
	}
	return context.WithValue(ctx, testCallerKey{}, caller), nil
}

// wantError checks that err has the code and the message of want.
func wantError(t *testing.T, err, want error) {
	t.Helper()
	if got, want := status.Convert(err), status.Convert(want); got.Code() != want.Code() || got.Message() != want.Message() {
		t.Errorf("got %v, want %v", got, want)
	}
}

// scriptedLeader is a leader whose answers on each stream come from the test.
type scriptedLeader struct {
	id      uint64
	conn    *grpc.ClientConn
	streams chan *scriptedStream
	others  chan struct{} // gets a token for each gRPC call of its own, which the leader does not answer

	refuses  atomic.Bool // whether it refuses streams
	refusals atomic.Int32
	older    atomic.Bool // whether it is of a release without tickets
}

// scriptedStream is a stream that the leader has accepted.
type scriptedStream struct {
	t      *testing.T
	stream grpc.ServerStream
	end    chan error
}

func startLeader(t *testing.T, id uint64) *scriptedLeader {
	t.Helper()
	l := &scriptedLeader{id: id, streams: make(chan *scriptedStream, 10), others: make(chan struct{}, 10)}
	g := grpc.NewServer(grpc.ForceServerCodecV2(frameCodec{}), grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		if method, _ := grpc.MethodFromServerStream(s); l.older.Load() && method != PlainMethod(method) {
			return status.Error(codes.Unimplemented, "unknown service")
		}
		l.others <- struct{}{}
		<-s.Context().Done()
		return s.Context().Err()
	}))
	desc := forwardStreamDesc
	desc.Handler = func(_ any, stream grpc.ServerStream) error {
		if l.refuses.Load() {
			l.refusals.Add(1)
			return status.Error(codes.PermissionDenied, "the test refuses it")
		}
		header := metadata.Pairs(ticketsKey, "")
		if l.older.Load() {
			header = nil
		}
		if err := stream.SendHeader(header); err != nil {
			return err
		}
		s := &scriptedStream{t: t, stream: stream, end: make(chan error, 1)}
		l.streams <- s
		select {
		case err := <-s.end:
			return err
		case <-stream.Context().Done():
			return stream.Context().Err()
		}
	}
	g.RegisterService(&grpc.ServiceDesc{ServiceName: forwardService, HandlerType: (*any)(nil), Streams: []grpc.StreamDesc{desc}}, nil)
	l.conn = serveOn(t, g)
	return l
}

// serveOn runs g until the test ends, and returns a connection to it that is ready.
func serveOn(t *testing.T, g *grpc.Server) *grpc.ClientConn {
	t.Helper()
	listener := bufconn.Listen(1 << 20)
	done := make(chan error, 1)
	go func() { done <- g.Serve(listener) }()
	conn, err := grpc.NewClient("passthrough:///leader", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = conn.Close()
		g.Stop()
		if err := <-done; err != nil {
			t.Errorf("the leader: %v", err)
		}
	})
	conn.Connect()
	ctx := testaid.Context(t)
	for state := conn.GetState(); state != connectivity.Ready; state = conn.GetState() {
		if !conn.WaitForStateChange(ctx, state) {
			t.Fatal("no connection")
		}
	}
	return conn
}

func (l *scriptedLeader) next(t *testing.T) *scriptedStream {
	t.Helper()
	select {
	case s := <-l.streams:
		return s
	case <-testaid.Context(t).Done():
		t.Fatal("no stream was opened")
		return nil
	}
}

// message returns the frames of the next message.
func (s *scriptedStream) message() (all []frame) {
	s.t.Helper()
	var m frames
	if err := s.stream.RecvMsg(&m); err != nil {
		s.t.Errorf("receiving requests: %v", err)
	}
	for len(m) > 0 {
		f, err := m.next()
		if err != nil {
			s.t.Error(err)
			return nil
		}
		all = append(all, f)
	}
	return all
}

func (s *scriptedStream) send(data []byte) {
	s.t.Helper()
	if err := s.stream.SendMsg(encodedMessage{mem.SliceBuffer(data)}); err != nil {
		s.t.Errorf("sending answers: %v", err)
	}
}

// respond answers a request with resp.
func (s *scriptedStream) respond(number uint64, resp proto.Message) {
	s.t.Helper()
	s.send(answerFrame(s.t, number, responseFrame, resp))
}

func answerFrame(t *testing.T, number uint64, kind Kind, body proto.Message) []byte {
	t.Helper()
	data, err := proto.Marshal(body)
	if err != nil {
		t.Fatal(err)
	}
	return append(appendFrame(nil, number, kind, 0, len(data)), data...)
}

func answerOf(revision int64) *pb.PutResponse {
	return &pb.PutResponse{Header: &pb.ResponseHeader{ClusterId: 1, MemberId: 2, RaftTerm: 3, Revision: revision}}
}

// put puts key in the background.
func (f *follower) put(ctx context.Context, key string) <-chan result {
	done := make(chan result, 1)
	go func() {
		resp := new(pb.PutResponse)
		err := f.send(ctx, &Request{Method: pb.KV_Put_FullMethodName, Message: &pb.PutRequest{Key: []byte(key)}, Response: resp, Kind: Put, Once: true})
		done <- result{resp, err}
	}()
	return done
}

// send lets the current leader answer r.
func (f *follower) send(ctx context.Context, r *Request) error {
	_, err := f.AtLeader(ctx, func(leader Leader) (any, error) { return nil, f.Send(ctx, leader, r) })
	return err
}

type result struct {
	resp *pb.PutResponse
	err  error
}
