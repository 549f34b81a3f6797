package server

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/relay"
	"github.com/keelson-io/keelson/pkg/watch"
)

// A watcher always stays in this node's hub. While the node relays, it has a twin on the leader, whose events
// are fed to it (see watch.Feed). No stream ends, so no client resumes at a revision that is compacted.

const (
	twinInterval = time.Second // between two checks of the twins and their progress

	// twinPatience is how long a watcher that the leader cannot serve waits for a node that applies nothing.
	// A disk may hang forever, and the client must then learn that it has to list again.
	twinPatience = time.Minute
)

// watchRelay relays one client's watch stream.
type watchRelay struct {
	server *Server
	stream *watch.Stream

	changed  chan struct{} // 1 buffered; the client has sent a request
	progress atomic.Bool   // one of them asks for progress
	relaying atomic.Bool   // the leader answers those
}

// relayWatch returns nil if the node answers the stream of ctx alone. The caller calls run.
func (s *Server) relayWatch(ctx context.Context, stream *watch.Stream) *watchRelay {
	if !s.followsRelay(ctx) {
		return nil
	}
	return &watchRelay{server: s, stream: stream, changed: make(chan struct{}, 1)}
}

// run follows the switch until ctx ends.
func (r *watchRelay) run(ctx context.Context) {
	for ctx.Err() == nil {
		_ = r.server.cfg.Relay.Try(ctx, func(ctx context.Context, route relay.Route) error {
			for route.Leader != nil && ctx.Err() == nil {
				r.follow(ctx, route.Leader)
				jobs.Sleep(ctx, relayPause)
			}
			<-ctx.Done()
			return nil
		})
	}
}

// noteRequest follows each request of the client.
func (r *watchRelay) noteRequest() {
	if r == nil {
		return
	}
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// takesProgress reports whether the leader answers the client's request for progress.
func (r *watchRelay) takesProgress() bool {
	if r == nil || !r.relaying.Load() {
		return false
	}
	r.progress.Store(true)
	return true
}

// verdict is what an up-to-date node says of a new watcher. The zero value leaves all to this node.
type verdict struct {
	allowed            bool
	refusal            string
	current, compacted int64 // compacted is set only if the watcher starts before it
}

// vet asks the leader about a new watcher, if the node relays.
func (r *watchRelay) vet(ctx context.Context, req *pb.WatchCreateRequest) (v verdict) {
	if r == nil {
		return v
	}
	_ = r.server.repeatRead(ctx, func(ctx context.Context, route relay.Route) (again bool, err error) {
		if route.Leader != nil {
			v, err = r.server.tryWatch(ctx, route.Leader, req)
		}
		return true, err
	})
	v.current = max(v.current, r.server.cfg.Relay.Owed())
	return v
}

// tryWatch creates a watcher on the leader, and cancels it at once.
func (s *Server) tryWatch(ctx context.Context, leader *grpc.ClientConn, req *pb.WatchCreateRequest) (verdict, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.RequestTimeout)
	defer cancel()
	to, err := pb.NewWatchClient(leader).Watch(s.onBehalf(ctx), relayCodec)
	if err != nil {
		return verdict{}, err
	}
	const id = 1
	_ = to.Send(createRequest(id, watch.Request{Key: req.Key, End: req.RangeEnd, StartRevision: req.StartRevision})) // Recv has the error
	_ = to.Send(cancelRequest(id))
	for current := int64(0); ; {
		resp, err := to.Recv()
		switch {
		case err != nil:
			return verdict{}, err
		case resp.Created && resp.Canceled:
			return verdict{refusal: resp.CancelReason}, nil
		case resp.Created:
			current = resp.Header.GetRevision()
		case resp.Canceled:
			return verdict{allowed: true, current: current, compacted: resp.CompactRevision}, nil
		}
	}
}

// deferCheck returns a check of r's permissions that passes until this node has applied the client's login, or nil if it has.
// The leader has allowed the watcher, and checks each event that it feeds.
func (r *watchRelay) deferCheck(ctx context.Context, req *pb.WatchCreateRequest) func() error {
	token, _ := tokenOf(ctx)
	_, login, isSimple := auth.ParseToken(token)
	isAhead := func() bool { return login > r.server.data.Newest().Store.Position() }
	if !isSimple || !isAhead() {
		return nil
	}
	authorize := sync.OnceValues(func() (func() error, error) {
		_, allowed, err := r.server.authorizeWatch(ctx, req)
		return allowed, err
	})
	return func() error {
		if isAhead() {
			return nil
		}
		allowed, err := authorize()
		if err != nil {
			return err
		}
		return allowed()
	}
}

// follow feeds the watchers from one stream to the leader, until that fails or ctx ends.
func (r *watchRelay) follow(ctx context.Context, leader *grpc.ClientConn) {
	feeds := r.stream.Feeds()
	for ; len(feeds) == 0; feeds = r.stream.Feeds() { // the first watcher names the user
		select {
		case <-r.changed:
		case <-ctx.Done():
			return
		}
	}
	var receiving sync.WaitGroup
	defer receiving.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	to, err := pb.NewWatchClient(leader).Watch(r.server.asUser(ctx, feeds[0].Request().User), relayCodec)
	if err != nil {
		return
	}
	r.relaying.Store(true)
	defer r.relaying.Store(false)
	t := newTwins(r.stream)
	receiving.Go(func() {
		defer cancel()
		t.receive(ctx, to)
	})
	ticks := time.NewTicker(twinInterval)
	defer ticks.Stop()
	for progress := false; ctx.Err() == nil; {
		if r.progress.Swap(false) { // first, so that it covers the watchers that the client has created before
			progress = true
			t.asked.Store(max(1, r.server.cfg.Relay.Owed()))
		}
		for _, req := range t.update(time.Now()) {
			_ = to.Send(req) // receive ends on a failure
		}
		if progress {
			_ = to.Send(progressRequest)
		}
		select {
		case <-r.changed:
			progress = false
		case <-ticks.C: // or the next leader may have compacted what a quiet watcher seems to lack
			progress = true
		case <-ctx.Done():
		}
	}
}

// asUser is onBehalf for a watcher that this node has allowed, and that outlives its token. user is empty if this node knows none.
func (s *Server) asUser(ctx context.Context, user string) context.Context {
	if user == "" {
		return s.onBehalf(ctx)
	}
	ctx, _ = auth.Ask(ctx, auth.Caller{Known: true, User: user, Revision: s.data.Newest().Store.Auth().Revision()})
	return s.node.Outgoing(ctx)
}

// twins are a stream's watchers on one stream to the leader.
type twins struct {
	stream *watch.Stream
	asked  atomic.Int64 // the least revision that answers the client's request for progress; 0 without one

	mu        sync.Mutex
	byFeed    map[watch.Feed]*twin // mu
	byID      map[int64]*twin      // mu; those that the leader serves
	pending   []*twin              // mu; requested, in the order of the leader's answers
	lastID    int64                // mu
	compacted int64                // mu; on the leader, as far as it has told
}

func newTwins(stream *watch.Stream) *twins {
	return &twins{stream: stream, byID: map[int64]*twin{}, compacted: 1} // a start of 0 would mean now
}

// twin is a watcher on the leader. Guarded by twins.mu.
type twin struct {
	watch.Feed
	id           int64
	start, lacks int64 // its first revision, and the first that the watcher lacked then

	denial   *pb.WatchResponse // with which the leader has refused or canceled it
	deniedAt time.Time
}

// update returns the requests that give each watcher a twin, and cancel all other twins.
func (t *twins) update(now time.Time) (requests []*pb.WatchRequest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.byFeed
	t.byFeed = make(map[watch.Feed]*twin, len(old))
	for _, feed := range t.stream.Feeds() {
		tw := old[feed]
		if tw != nil && (tw.denial == nil || t.awaitsNode(tw, now)) {
			t.byFeed[feed] = tw
			delete(old, feed)
			continue
		}
		req := feed.Request()
		t.lastID++
		tw = &twin{Feed: feed, id: t.lastID, start: t.startFor(req.StartRevision), lacks: req.StartRevision}
		t.byFeed[feed], t.pending = tw, append(t.pending, tw)
		req.StartRevision = tw.start
		requests = append(requests, createRequest(tw.id, req))
	}
	for _, tw := range old {
		requests = append(requests, cancelRequest(tw.id))
	}
	return requests
}

// startFor goes back one revision if it can, because the leader reports no progress before a watcher's start.
func (t *twins) startFor(lacks int64) int64 {
	if lacks > t.compacted {
		return lacks - 1
	}
	return lacks
}

// awaitsNode reports whether another attempt would be denied like tw. It cancels a watcher that has waited for too long.
func (t *twins) awaitsNode(tw *twin, now time.Time) bool {
	lacks := tw.Request().StartRevision
	if lacks != tw.lacks || t.startFor(lacks) != tw.start {
		return false
	}
	if d := tw.denial; now.Sub(tw.deniedAt) > twinPatience {
		tw.Cancel(watch.Response{Revision: d.Header.GetRevision(), CompactRevision: d.CompactRevision, CancelReason: d.CancelReason})
	}
	return true
}

// receive passes on what the leader sends, until its stream ends.
func (t *twins) receive(ctx context.Context, from pb.Watch_WatchClient) {
	for {
		resp, err := from.Recv()
		if err != nil {
			return
		}
		for !t.take(resp, time.Now()) {
			if !jobs.Sleep(ctx, relayPause) { // the client reads slowly
				return
			}
		}
	}
}

// take applies a response of the leader, or reports false if the client's queue has no space for it.
func (t *twins) take(resp *pb.WatchResponse, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	tw, revision := t.byID[resp.WatchId], resp.Header.GetRevision()
	if resp.Created && len(t.pending) > 0 {
		tw, t.pending = t.pending[0], t.pending[1:]
		t.byID[tw.id] = tw
	}
	switch {
	case resp.WatchId == watch.NoWatch && !resp.Created:
		for _, served := range t.byID {
			served.Reach(revision, false)
		}
		if least := t.asked.Load(); least > 0 && revision >= least && t.asked.CompareAndSwap(least, 0) {
			t.stream.ReportProgress(revision)
		}
	case tw == nil:
	case resp.Canceled:
		delete(t.byID, tw.id)
		tw.denial, tw.deniedAt = resp, now
		t.compacted = max(t.compacted, resp.CompactRevision)
	case len(resp.Events) > 0:
		return tw.Push(resp.Events, revision)
	case !resp.Created:
		tw.Reach(revision, true)
	}
	return true
}

var progressRequest = &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}

func createRequest(id int64, req watch.Request) *pb.WatchRequest {
	create := &pb.WatchCreateRequest{
		WatchId: id, Key: req.Key, RangeEnd: req.End, StartRevision: req.StartRevision, PrevKv: req.PrevKV, ProgressNotify: req.ProgressNotify,
	}
	if req.NoPut {
		create.Filters = append(create.Filters, pb.WatchCreateRequest_NOPUT)
	}
	if req.NoDelete {
		create.Filters = append(create.Filters, pb.WatchCreateRequest_NODELETE)
	}
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}
}

func cancelRequest(id int64) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}}
}
