package forward

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/testaid"
)

// gate holds back the answers to puts until the test lets them go.
type gate struct {
	entered chan context.Context
	leave   chan struct{}
}

func newGate() *gate {
	return &gate{entered: make(chan context.Context, 100), leave: make(chan struct{})}
}

func (g *gate) methods() map[Kind]Method {
	return map[Kind]Method{Put: {
		Request: func() proto.Message { return new(pb.PutRequest) },
		Answer: func(ctx context.Context, _ any) (proto.Message, error) {
			g.entered <- ctx
			select {
			case <-g.leave:
				return new(pb.PutResponse), nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		},
	}}
}

// fakeStream gives messages to a forwardStream, and tells the test when it asks for
// one.
type fakeStream struct {
	grpc.ServerStream
	ctx      context.Context
	messages chan []byte
	asked    chan struct{}
}

func (s *fakeStream) Context() context.Context     { return s.ctx }
func (s *fakeStream) SendHeader(metadata.MD) error { return nil }
func (s *fakeStream) SendMsg(any) error            { return nil }

func (s *fakeStream) RecvMsg(m any) error {
	s.asked <- struct{}{}
	select {
	case data, ok := <-s.messages:
		if !ok {
			return io.EOF
		}
		*m.(*frames) = data
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

func newFakeStream(t *testing.T) *fakeStream {
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(forwardedKey, nodeName(testCluster, testNode)))
	return &fakeStream{ctx: ctx, messages: make(chan []byte), asked: make(chan struct{}, 100)}
}

// TestForwardedRoom: the unanswered requests of one node are bounded.
func TestForwardedRoom(t *testing.T) {
	gate := newGate()
	stream := newFakeStream(t)
	fs := newForwardStream(&Config{ClusterID: testCluster, NodeID: testNode}, gate.methods(), stream)
	fs.inFlightBytes = semaphore.NewWeighted(5 * frameOverhead) // room for four small requests
	ended := make(chan error, 1)
	go func() { ended <- fs.serve() }()
	req, err := proto.Marshal(&pb.PutRequest{Key: []byte("slow")})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 5 {
		<-stream.asked
		stream.messages <- append(appendFrame(nil, uint64(i), Put, 0, len(req)), req...)
	}
	for range 4 {
		<-gate.entered
	}
	select {
	case <-gate.entered:
		t.Error("five requests are under way")
	case <-stream.asked:
		t.Error("a sixth request is read")
	case <-time.After(50 * time.Millisecond):
	}
	gate.leave <- struct{}{}
	<-gate.entered
	close(gate.leave)
	<-stream.asked
	close(stream.messages)
	if err := <-ended; !errors.Is(err, io.EOF) {
		t.Error(err)
	}
}

// TestForwardedDamage: a damaged message ends the stream and the requests under way on
// it.
func TestForwardedDamage(t *testing.T) {
	gate := newGate()
	stream := newFakeStream(t)
	ended := make(chan error, 1)
	go func() {
		ended <- newForwardStream(&Config{ClusterID: testCluster, NodeID: testNode}, gate.methods(), stream).serve()
	}()
	req, err := proto.Marshal(&pb.PutRequest{Key: []byte("slow")})
	if err != nil {
		t.Fatal(err)
	}
	whole := append(appendFrame(nil, 1, Put, 0, len(req)), req...)
	stream.messages <- append(whole, whole[:len(whole)-1]...)
	at := <-gate.entered
	if err := <-ended; status.Code(err) != codes.InvalidArgument {
		t.Error(err)
	}
	<-at.Done()
}

// TestForwardCaller: the leader learns the caller of each request, and never takes it
// for the caller of another one.
func TestForwardCaller(t *testing.T) {
	leader := New(Config{ClusterID: testCluster, NodeID: 9, WithCaller: withCaller})
	g := grpc.NewServer(grpc.ForceServerCodecV2(frameCodec{}))
	leader.Register(g, map[Kind]Method{Put: {
		Request: func() proto.Message { return new(pb.PutRequest) },
		Answer: func(ctx context.Context, req any) (proto.Message, error) {
			if key := req.(*pb.PutRequest).Key; !bytes.Equal(callerOf(ctx), key) {
				return nil, status.Errorf(codes.Unknown, "%q was asked by %q", key, callerOf(ctx))
			}
			return new(pb.PutResponse), nil
		},
	}})
	f := startFollower(t, &scriptedLeader{id: 9, conn: serveOn(t, g)}, time.Minute)
	var puts []<-chan result
	for i := range 20 {
		ctx, caller := testaid.Context(t), ""
		if i%3 > 0 { // the others have no caller
			caller = strings.Repeat("c", i)
			ctx = context.WithValue(ctx, testCallerKey{}, []byte(caller))
		}
		puts = append(puts, f.put(ctx, caller))
	}
	for _, put := range puts {
		if err := (<-put).err; err != nil {
			t.Error(err)
		}
	}
	ctx := context.WithValue(testaid.Context(t), testCallerKey{}, []byte("damaged"))
	wantError(t, (<-f.put(ctx, "")).err, rpctypes.ErrGRPCTimeoutDueToLeaderFail)
}

// TestForwardTrace: the leader learns the trace of each traced request, besides its caller,
// and never takes it for the trace of another one.
func TestForwardTrace(t *testing.T) {
	leader := New(Config{ClusterID: testCluster, NodeID: 9, WithCaller: withCaller})
	g := grpc.NewServer(grpc.ForceServerCodecV2(frameCodec{}))
	leader.Register(g, map[Kind]Method{Put: {
		Request: func() proto.Message { return new(pb.PutRequest) },
		Answer: func(ctx context.Context, req any) (proto.Message, error) {
			got := ""
			if span := trace.SpanContextFromContext(ctx); span.IsRemote() && span.IsSampled() {
				got = span.TraceID().String()
			}
			if want := string(req.(*pb.PutRequest).Key); got != want || want != "" && string(callerOf(ctx)) != want {
				return nil, status.Errorf(codes.Unknown, "%q was asked by %q in trace %q", want, callerOf(ctx), got)
			}
			return new(pb.PutResponse), nil
		},
	}})
	f := startFollower(t, &scriptedLeader{id: 9, conn: serveOn(t, g)}, time.Minute)
	tracer := sdktrace.NewTracerProvider().Tracer("")
	var puts []<-chan result
	for i := range 20 {
		ctx, id := testaid.Context(t), ""
		if i%3 > 0 { // the others are not traced
			var span trace.Span
			ctx, span = tracer.Start(ctx, "put")
			defer span.End()
			id = span.SpanContext().TraceID().String()
			ctx = context.WithValue(ctx, testCallerKey{}, []byte(id))
		}
		puts = append(puts, f.put(ctx, id))
	}
	for _, put := range puts {
		if err := (<-put).err; err != nil {
			t.Error(err)
		}
	}
}

// TestUnknownFrame: a node answers the request after a frame of a kind that it does not
// know.
func TestUnknownFrame(t *testing.T) {
	gate := newGate()
	stream := newFakeStream(t)
	ended := make(chan error, 1)
	go func() {
		ended <- newForwardStream(&Config{ClusterID: testCluster, NodeID: testNode}, gate.methods(), stream).serve()
	}()
	stream.messages <- appendFrame(append(appendFrame(nil, 0, 99, 0, 1), 'x'), 1, Put, 0, 0)
	<-gate.entered
	close(gate.leave)
	close(stream.messages)
	if err := <-ended; !errors.Is(err, io.EOF) {
		t.Error(err)
	}
}

// revoker records the caller who asks it to revoke a lease, and has no leases.
type revoker struct {
	pb.UnimplementedLeaseServer
	asked chan string
}

func (r revoker) LeaseRevoke(ctx context.Context, _ *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	if !IsForwarded(ctx) {
		return nil, status.Error(codes.Unknown, "the call does not say that it is forwarded")
	}
	r.asked <- string(CallerOf(ctx))
	return nil, rpctypes.ErrGRPCLeaseNotFound
}

// TestForwardCallerAlone: the same, for a request with a call of its own.
func TestForwardCallerAlone(t *testing.T) {
	leader := revoker{asked: make(chan string, 1)}
	g := grpc.NewServer()
	pb.RegisterLeaseServer(g, leader)
	New(Config{ClusterID: testCluster, NodeID: 9}).Register(g, nil)
	f := startFollower(t, &scriptedLeader{id: 9, conn: serveOn(t, g)}, time.Minute)
	ctx := context.WithValue(testaid.Context(t), testCallerKey{}, []byte("\x00ann"))
	err := f.send(ctx, &Request{
		Method: pb.Lease_LeaseRevoke_FullMethodName, Message: &pb.LeaseRevokeRequest{ID: 1}, Response: new(pb.LeaseRevokeResponse),
	})
	wantError(t, err, rpctypes.ErrGRPCLeaseNotFound)
	select {
	case caller := <-leader.asked:
		if caller != "\x00ann" {
			t.Errorf("the leader got the caller %q", caller)
		}
	default:
		t.Error("the leader did not get the request")
	}
}

// TestWire: these bytes must stay, since nodes of other versions send and read them.
func TestWire(t *testing.T) {
	var got []byte
	for _, kind := range []Kind{cancelFrame, Put, DeleteRange, Txn, responseFrame, statusFrame, callerFrame, traceFrame} {
		got = append(appendFrame(got, 300, kind, 5, 1), 'x')
	}
	want := "\xac\x02\x00\x05\x01x" + "\xac\x02\x01\x05\x01x" + "\xac\x02\x02\x05\x01x" +
		"\xac\x02\x03\x05\x01x" + "\xac\x02\x05\x05\x01x" + "\xac\x02\x06\x05\x01x" + "\xac\x02\x07\x05\x01x" +
		"\xac\x02\x08\x05\x01x"
	if string(got) != want {
		t.Errorf("the frames are %q, want %q", got, want)
	}
	if to := nodeName(0xab, 0xcd); to != "ab/cd" || forwardedKey != "keelson-forwarded" || forwardMethod != "/keelson.forward.v1.Leader/Requests" {
		t.Errorf("%s says %s to %s", forwardedKey, to, forwardMethod)
	}
}

// FuzzFrames: next returns the frame that was written, whatever follows it, and
// survives garbage.
func FuzzFrames(f *testing.F) {
	f.Add([]byte{}, uint64(1), uint64(1), uint64(0), []byte("body"))
	f.Add(appendFrame(nil, 1, Put, 0, 1<<40), uint64(1)<<63, uint64(9), uint64(1), []byte{})
	f.Fuzz(func(t *testing.T, garbage []byte, number, kind, millis uint64, body []byte) {
		m := append(append(frames(appendFrame(nil, number, Kind(kind), millis, len(body))), body...), garbage...)
		got, err := m.next()
		if err != nil || got.id != number || got.kind != Kind(kind) || got.millis != millis || !bytes.Equal(got.body, body) {
			t.Errorf("%+v, %v", got, err)
		}
		if !bytes.Equal(m, garbage) {
			t.Error("what follows is not what was written")
		}
		for len(m) > 0 {
			before := len(m)
			if _, err := m.next(); err != nil {
				break
			}
			if len(m) >= before {
				t.Fatal("nothing was read")
			}
		}
	})
}

// TestDistantDeadline: the leader's store must see that the client waits for longer than Config.Timeout.
func TestDistantDeadline(t *testing.T) {
	deadlines := make(chan time.Duration, 1)
	g := grpc.NewServer(grpc.ForceServerCodecV2(frameCodec{}))
	New(Config{ClusterID: testCluster, NodeID: 9, Timeout: time.Minute}).Register(g, map[Kind]Method{Put: {
		Request: func() proto.Message { return new(pb.PutRequest) },
		Answer: func(ctx context.Context, _ any) (proto.Message, error) {
			deadline, _ := ctx.Deadline()
			deadlines <- time.Until(deadline)
			<-ctx.Done()
			close(deadlines)
			return nil, ctx.Err()
		},
	}})
	f := startFollower(t, &scriptedLeader{id: 9, conn: serveOn(t, g)}, time.Minute)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		done <- f.send(ctx, &Request{Message: new(pb.PutRequest), Response: new(pb.PutResponse), Kind: Put, Limit: time.Hour})
	}()
	if left := <-deadlines; left < 30*time.Minute || left > time.Hour {
		t.Errorf("the leader allows %v, want the limit of an hour", left)
	}
	cancel()
	<-done
	<-deadlines // the leader learns that the client has left
}
