package forward

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/tracing"
	"github.com/keelson-io/keelson/internal/cluster/ticket"
)

const (
	forwardService = "keelson.forward.v1.Leader"
	forwardMethod  = "/" + forwardService + "/Requests"

	// maxForwardedBytes bounds the unanswered requests of one node. Further requests are
	// not read until some are answered.
	maxForwardedBytes = 64 << 20

	// batchBufferBytes is enough for most messages: the answer to a put takes 40 bytes.
	batchBufferBytes = 4 << 10

	// copiedBytes is the size up to which a response is copied, with its values.
	copiedBytes = 16 << 10

	// idleWorkers is how many goroutines of a stream wait for further requests. They have
	// grown their stacks already, which new ones would have to do again.
	idleWorkers = 256
)

var forwardStreamDesc = grpc.StreamDesc{StreamName: "Requests", ServerStreams: true, ClientStreams: true}

// Method answers the requests of one kind that other nodes pass on.
type Method struct {
	Request func() proto.Message // returns an empty request
	Answer  func(ctx context.Context, req any) (proto.Message, error)
}

// Register registers on g the service that answers requests which other nodes pass on.
// g is the server that they reach. Its codec must use the methods TakeBuffers and
// GiveBuffers of messages that have them.
func (n *Node) Register(g grpc.ServiceRegistrar, methods map[Kind]Method) {
	desc := forwardStreamDesc
	desc.Handler = func(_ any, stream grpc.ServerStream) error {
		return newForwardStream(&n.cfg, methods, stream).serve()
	}
	g.RegisterService(&grpc.ServiceDesc{ServiceName: forwardService, HandlerType: (*any)(nil), Streams: []grpc.StreamDesc{desc}}, n)
}

// forwardStream answers the requests that one node passes on. None of them waits for
// another, as if each had arrived alone.
//
//	link of the node ─▶ stream ── recvLoop ─▶ workers ─▶ Method.Answer
//	        ▲                                    │
//	        └─────── sendLoop ◀── batches ◀──────┘
type forwardStream struct {
	cfg           *Config
	methods       map[Kind]Method
	stream        grpc.ServerStream
	inFlightBytes *semaphore.Weighted

	work    chan *forwarded // to idle workers
	idle    atomic.Int32    // number of idle workers
	running sync.WaitGroup

	mu      sync.Mutex
	cancels map[uint64]context.CancelFunc // mu; of the requests in flight
	batches []*responseBatch              // mu; messages to send, in this order; the last one takes more answers
	wake    chan struct{}                 // 1 buffered: there are answers
}

// forwarded is a request that another node has passed on.
type forwarded struct {
	frame
	held   int64           // of inFlightBytes, until it is answered
	ctx    context.Context // of its handler
	cancel context.CancelFunc
}

// responseBatch is a message: parts, followed by buf.
type responseBatch struct {
	parts mem.BufferSlice
	buf   []byte
	size  int
	held  int64 // of inFlightBytes, by its requests
}

func newForwardStream(cfg *Config, methods map[Kind]Method, stream grpc.ServerStream) *forwardStream {
	return &forwardStream{
		cfg: cfg, methods: methods, stream: stream, inFlightBytes: semaphore.NewWeighted(maxForwardedBytes),
		work: make(chan *forwarded), cancels: make(map[uint64]context.CancelFunc), wake: make(chan struct{}, 1),
	}
}

// serve answers requests until the stream ends.
func (fs *forwardStream) serve() error {
	// The stream may be meant for another node that had this address before.
	self := nodeName(fs.cfg.ClusterID, fs.cfg.NodeID)
	if to := metadata.ValueFromIncomingContext(fs.stream.Context(), forwardedKey); len(to) != 1 || to[0] != self {
		return status.Errorf(codes.PermissionDenied, "keelson: the requests are for another node: this is %s", self)
	}
	// The other node sends nothing before it has the header.
	if err := fs.stream.SendHeader(metadata.Pairs(ticketsKey, "")); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(fs.stream.Context())
	fs.running.Go(func() { jobs.Do(jobs.PeerLinks, func() { fs.sendLoop(ctx) }) })
	err := fs.recvLoop(ctx)
	cancel()
	close(fs.work)
	fs.running.Wait()
	return err
}

// recvLoop hands requests to workers.
func (fs *forwardStream) recvLoop(ctx context.Context) error {
	for {
		var message frames
		if err := fs.stream.RecvMsg(&message); err != nil {
			return err
		}
		asking := ctx
		for len(message) > 0 {
			f, err := message.next()
			if err == nil && describesNext(f.kind) {
				asking, err = fs.describe(asking, f)
			}
			if err != nil {
				return status.Error(codes.InvalidArgument, err.Error())
			}
			if describesNext(f.kind) {
				continue
			}
			if f.kind == cancelFrame {
				fs.cancel(f.id)
				continue
			}
			held := min(frameOverhead+int64(len(f.body)), maxForwardedBytes)
			if err := fs.inFlightBytes.Acquire(ctx, held); err != nil {
				return err
			}
			fs.dispatch(asking, f, held)
			asking = ctx
		}
	}
}

// describesNext reports whether frames of this kind belong to the request that follows them.
func describesNext(kind Kind) bool {
	return kind == traceFrame || kind == callerFrame || kind == ticketFrame
}

// describe adds such a frame to the context of its request.
func (fs *forwardStream) describe(ctx context.Context, f frame) (context.Context, error) {
	switch f.kind {
	case traceFrame:
		return tracing.WithParent(ctx, string(f.body)), nil
	case callerFrame:
		return fs.cfg.WithCaller(ctx, f.body)
	default:
		t, _, err := ticket.Parse(f.body)
		return ticket.With(ctx, t), err
	}
}

// dispatch hands a request to an idle worker, or starts one.
func (fs *forwardStream) dispatch(ctx context.Context, f frame, held int64) {
	var cancel context.CancelFunc
	switch left := time.Duration(f.millis) * time.Millisecond; {
	case left == 0:
		ctx, cancel = context.WithCancel(ctx)
	case left <= fs.cfg.Timeout:
		ctx, cancel = context.WithTimeout(ctx, left)
	default:
		ctx, cancel = context.WithCancel(distantDeadline{ctx, time.Now().Add(left)})
	}
	fs.mu.Lock()
	fs.cancels[f.id] = cancel
	fs.mu.Unlock()
	request := &forwarded{f, held, ctx, cancel}
	select {
	case fs.work <- request:
	default:
		fs.running.Go(func() { jobs.Do(jobs.Serve, func() { fs.worker(request) }) })
	}
}

// distantDeadline tells the store that the client is patient. A timer for each write would cost 2 % of a cluster's CPU
// time, so the other node enforces the deadline with a cancelFrame.
type distantDeadline struct {
	context.Context
	at time.Time
}

// Deadline implements context.Context.
func (d distantDeadline) Deadline() (time.Time, bool) { return d.at, true }

// worker answers f, and then further requests, unless enough workers are idle already.
func (fs *forwardStream) worker(f *forwarded) {
	for f != nil {
		fs.answer(f)
		if fs.idle.Add(1) > idleWorkers {
			f = nil
		} else {
			f = <-fs.work // nil when the stream has ended
		}
		fs.idle.Add(-1)
	}
}

func (fs *forwardStream) cancel(number uint64) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if cancel := fs.cancels[number]; cancel != nil {
		cancel()
	}
}

// answer answers one request, as gRPC does for a call of its own.
func (fs *forwardStream) answer(f *forwarded) {
	resp, err := fs.handle(f)
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f.cancel()
	delete(fs.cancels, f.id)
	if len(fs.batches) == 0 {
		wakeUp(fs.wake)
	}
	if n := len(fs.batches); n == 0 || fs.batches[n-1].size >= messageBytes {
		fs.batches = append(fs.batches, &responseBatch{buf: make([]byte, 0, batchBufferBytes)})
	}
	to := fs.batches[len(fs.batches)-1]
	to.held += f.held
	if err != nil {
		to.status(f.id, err)
	} else {
		to.response(f.id, resp, fs.cfg.Codec)
	}
}

func (fs *forwardStream) handle(f *forwarded) (proto.Message, error) {
	m, ok := fs.methods[f.kind]
	if !ok {
		return nil, status.Errorf(codes.Unimplemented, "keelson: this node does not know forwarded requests of kind %d", f.kind)
	}
	req := m.Request()
	if err := proto.Unmarshal(f.body, req); err != nil {
		return nil, status.Error(codes.Internal, fmt.Sprintf("keelson: a forwarded request cannot be decoded: %v", err))
	}
	f.body = nil // f.body keeps the whole message in memory
	return m.Answer(f.ctx, req)
}

// response adds the response to a request.
func (a *responseBatch) response(number uint64, resp proto.Message, codec encoding.CodecV2) {
	size := proto.Size(resp)
	var shared mem.BufferSlice
	if size > copiedBytes {
		var err error
		if shared, err = codec.Marshal(resp); err != nil {
			a.status(number, err)
			return
		}
		size = shared.Len()
	}
	a.buf = appendFrame(a.buf, number, responseFrame, 0, size)
	a.size += sizeFrame(size)
	if shared != nil {
		a.flush()
		a.parts = append(a.parts, shared...)
		return
	}
	a.buf, _ = proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(a.buf, resp) // only strings can be invalid, and resp has none
}

// status adds the error of a request.
func (a *responseBatch) status(number uint64, err error) {
	st, ok := status.FromError(err)
	if !ok {
		st = status.FromContextError(err)
	}
	body, err := proto.Marshal(st.Proto())
	if err != nil { // the error's text is not valid UTF-8
		body, _ = proto.Marshal(status.New(st.Code(), "keelson: "+err.Error()).Proto())
	}
	a.buf = append(appendFrame(a.buf, number, statusFrame, 0, len(body)), body...)
	a.size += sizeFrame(len(body))
}

// flush moves buf to parts.
func (a *responseBatch) flush() {
	if len(a.buf) > 0 {
		a.parts = append(a.parts, mem.SliceBuffer(a.buf))
		a.buf = nil
	}
}

// sendLoop sends answers until ctx ends.
func (fs *forwardStream) sendLoop(ctx context.Context) {
	for {
		message := fs.take()
		if message == nil {
			select {
			case <-fs.wake:
				runtime.Gosched() // let handlers that are about to answer join the message
				continue
			case <-ctx.Done():
				return
			}
		}
		message.flush()
		if fs.stream.SendMsg(encodedMessage(message.parts)) != nil {
			return // recvLoop gets the error
		}
		fs.inFlightBytes.Release(message.held)
	}
}

// take removes the first message from the queue and returns it, or nil.
func (fs *forwardStream) take() *responseBatch {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if len(fs.batches) == 0 {
		return nil
	}
	first := fs.batches[0]
	fs.batches[0] = nil
	fs.batches = fs.batches[1:]
	return first
}
