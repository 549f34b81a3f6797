package server

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/pkg/watch"
)

const (
	defaultProgressInterval = 10 * time.Minute
	minProgressInterval     = 100 * time.Millisecond

	// defaultFragmentBytes is the size from which a response is split for watchers that ask
	// for it: etcd's limit for requests, plus its overhead.
	defaultFragmentBytes = 1536*1024 + 512*1024
)

// watchOptions are the settings of the watch service. Zero values mean the defaults.
type watchOptions struct {
	// ProgressInterval is the time between progress notifications: 10 minutes, and at least
	// 100 ms. Each stream adds up to a tenth.
	ProgressInterval time.Duration

	// FragmentBytes is the size from which responses are split: 2 MiB.
	FragmentBytes int

	// MayWatch returns the user who creates a watch, or why the client of ctx must not
	// create it: see Server.authorizeWatch. If MayWatch itself is nil, every client may.
	MayWatch func(ctx context.Context, r *pb.WatchCreateRequest, also ...auth.Access) (user string, allowed func() error, err error)

	// Oldest, unless nil, returns the oldest revision that a user may watch.
	Oldest func(user string) int64

	// Relay, unless nil, is Server.relayWatch.
	Relay func(context.Context, *watch.Stream) *watchRelay
}

// watchServer is the gRPC watch service.
type watchServer struct {
	pb.UnimplementedWatchServer
	newStream func() *watch.Stream
	header    func(revision int64) *pb.ResponseHeader
	opts      watchOptions
}

// newWatchServer returns the watch service. newStream returns a stream of the hub, and
// header a response header with the given revision. When the hub has stopped, all
// streams end with Unavailable, so that clients reconnect elsewhere. A graceful stop of
// the gRPC server waits for these streams, so the hub must stop first.
func newWatchServer(newStream func() *watch.Stream, header func(revision int64) *pb.ResponseHeader, opts watchOptions) pb.WatchServer {
	if opts.ProgressInterval <= 0 {
		opts.ProgressInterval = defaultProgressInterval
	}
	opts.ProgressInterval = max(opts.ProgressInterval, minProgressInterval)
	if opts.FragmentBytes <= 0 {
		opts.FragmentBytes = defaultFragmentBytes
	}
	return &watchServer{newStream: newStream, header: header, opts: opts}
}

// sendsPerPoll is how many responses are sent before the loop checks for other work.
const sendsPerPoll = 64

// Watch serves one stream of watchers. This goroutine sends, and another one receives.
func (s *watchServer) Watch(rpc pb.Watch_WatchServer) error {
	ctx := rpc.Context()
	stream := s.newStream()
	defer stream.Close()
	relay, stop := s.startRelay(ctx, stream)
	defer stop()

	// All other work rouses the stream, so that the loop waits on one channel. Waiting on
	// six would take several times as long.
	defer context.AfterFunc(ctx, stream.Rouse)()
	// The goroutine is not waited for: Recv returns only after gRPC has seen Watch return.
	// The stream is closed by then, and receive cannot change anything.
	received := make(chan error, 1)
	go func() {
		received <- s.receive(rpc, stream, relay)
		stream.Rouse()
	}()
	interval := s.opts.ProgressInterval
	interval += rand.N(interval/10 + 1)
	var due atomic.Bool
	timer := time.AfterFunc(interval, func() {
		due.Store(true)
		stream.Rouse()
	})
	defer timer.Stop()

	for sent := 1; ; sent++ {
		resp, ok := stream.Pop()
		if ok {
			if err := s.send(rpc, resp); err != nil {
				return streamError(ctx, err)
			}
			if sent%sendsPerPoll != 0 {
				continue
			}
		}
		if due.Load() {
			due.Store(false)
			timer.Reset(interval)
			stream.NotifyProgress()
		}
		if end := streamEnded(ctx, received, stream.Done()); end != nil {
			return end
		}
		if !ok {
			<-stream.Wake()
		}
	}
}

// startRelay returns nil for a stream that is never relayed.
func (s *watchServer) startRelay(ctx context.Context, stream *watch.Stream) (relay *watchRelay, stop func()) {
	if s.opts.Relay != nil {
		relay = s.opts.Relay(ctx, stream)
	}
	if relay == nil {
		return nil, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { relay.run(ctx) })
	return relay, func() {
		cancel()
		running.Wait()
	}
}

// streamEnded returns why a stream must end, or nil. It does not block, and a select on a
// single channel that is not ready takes no lock.
func streamEnded(ctx context.Context, received <-chan error, stopped <-chan struct{}) error {
	select {
	case <-ctx.Done():
		return streamError(ctx, ctx.Err())
	default:
	}
	select {
	case err := <-received:
		return streamError(ctx, err)
	default:
	}
	select {
	case <-stopped:
		return rpctypes.ErrGRPCStopped
	default:
	}
	return nil
}

// streamError returns the error with which a stream ends after err.
func streamError(ctx context.Context, err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(ctx.Err(), context.Canceled) {
		return rpctypes.ErrGRPCWatchCanceled
	}
	return err
}

// receive handles the client's requests until the stream fails. A client that has
// closed only its sending side still receives: then receive waits for the end of the
// stream.
func (s *watchServer) receive(rpc pb.Watch_WatchServer, stream *watch.Stream, relay *watchRelay) error {
	ctx := rpc.Context()
	for {
		req, err := rpc.Recv()
		if errors.Is(err, io.EOF) {
			<-ctx.Done()
			return ctx.Err()
		}
		if err != nil {
			return err
		}
		if err := stream.Admit(ctx); err != nil {
			<-ctx.Done() // the sending side ends the stream with the reason
			return ctx.Err()
		}
		switch r := req.RequestUnion.(type) {
		case *pb.WatchRequest_CreateRequest:
			if r.CreateRequest != nil {
				s.create(ctx, stream, relay, r.CreateRequest)
			}
		case *pb.WatchRequest_CancelRequest:
			if r.CancelRequest != nil {
				stream.Cancel(r.CancelRequest.WatchId)
			}
		case *pb.WatchRequest_ProgressRequest:
			if r.ProgressRequest != nil && !relay.takesProgress() {
				stream.RequestProgress()
			}
		default:
			// An unknown request is ignored, as in etcd.
		}
		relay.noteRequest()
	}
}

func (s *watchServer) create(ctx context.Context, stream *watch.Stream, relay *watchRelay, r *pb.WatchCreateRequest) {
	ctx, span := traceRequest(ctx, r)
	defer span.End()
	if r.StartRevision < 0 {
		stream.Refuse(rpctypes.ErrCompacted.Error())
		return
	}
	if len(r.Key) == 0 { // before the permissions are checked, as in etcd
		r = proto.CloneOf(r) // the request belongs to the caller
		r.Key = []byte{0}
	}
	leader := relay.vet(ctx, r)
	if leader.refusal != "" {
		stream.Refuse(leader.refusal)
		return
	}
	var user string
	var allowed func() error
	if leader.allowed {
		allowed = relay.deferCheck(ctx, r)
	}
	if s.opts.MayWatch != nil && allowed == nil {
		var err error
		if user, allowed, err = s.opts.MayWatch(ctx, r); err != nil {
			if ctx.Err() == nil { // else the stream is ending, and the client may create the watcher again
				stream.Refuse(err.Error())
			}
			return
		}
	}
	req := watch.Request{
		User:           user,
		Allowed:        allowed,
		ID:             r.WatchId,
		Key:            r.Key,
		End:            r.RangeEnd,
		StartRevision:  r.StartRevision,
		PrevKV:         r.PrevKv,
		Fragment:       r.Fragment,
		ProgressNotify: r.ProgressNotify,
		Current:        leader.current,
		Oldest:         leader.compacted,
	}
	if s.opts.Oldest != nil {
		req.Oldest = max(req.Oldest, s.opts.Oldest(user))
	}
	for _, f := range r.Filters {
		switch f {
		case pb.WatchCreateRequest_NOPUT:
			req.NoPut = true
		case pb.WatchCreateRequest_NODELETE:
			req.NoDelete = true
		}
	}
	stream.Create(req)
}

// send sends one response, in fragments if its watcher asked for that.
func (s *watchServer) send(rpc pb.Watch_WatchServer, resp watch.Response) error {
	wr := &pb.WatchResponse{
		Header:          s.header(resp.Revision),
		WatchId:         resp.WatchID,
		Created:         resp.Created,
		Canceled:        resp.Canceled,
		CancelReason:    resp.CancelReason,
		CompactRevision: resp.CompactRevision,
		Events:          resp.Events,
	}
	if !resp.Fragment || len(wr.Events) < 2 || proto.Size(wr) < s.opts.FragmentBytes {
		return rpc.Send(wr)
	}
	for _, part := range fragments(wr, s.opts.FragmentBytes) {
		if err := rpc.Send(part); err != nil {
			return err
		}
	}
	return nil
}

// fragments splits a response with events. Each part is smaller than limit bytes or has
// a single event. All parts except the last are marked as fragments.
func fragments(wr *pb.WatchResponse, limit int) []*pb.WatchResponse {
	empty := proto.Size(&pb.WatchResponse{Header: wr.Header, WatchId: wr.WatchId, Fragment: true})
	var parts []*pb.WatchResponse
	for events := wr.Events; len(events) > 0; {
		n, size := 0, empty
		for n < len(events) {
			size += sizeNested(sizeEvent(events[n]))
			if n > 0 && size >= limit {
				break
			}
			n++
		}
		parts = append(parts, &pb.WatchResponse{
			Header: wr.Header, WatchId: wr.WatchId, Fragment: n < len(events), Events: events[:n:n],
		})
		events = events[n:]
	}
	return parts
}
