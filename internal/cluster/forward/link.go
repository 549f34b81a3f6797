package forward

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.opentelemetry.io/otel/trace"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/tracing"
	"github.com/keelson-io/keelson/internal/cluster/ticket"
)

// errOlderLeader answers the requests for a leader that accepts no tickets. It could apply a write twice, so it gets none.
var errOlderLeader = status.Error(codes.FailedPrecondition, "keelson: the leader is an older keelson and must be upgraded")

// errLeaderFailed answers requests whose outcome is unknown.
var errLeaderFailed = rpctypes.ErrGRPCTimeoutDueToLeaderFail

// errUnanswered: the request was sent with a ticket, and only the log can tell its outcome.
var errUnanswered = errors.New("the leader has not answered")

// orUnanswered converts the result of a request that was sent with a ticket.
func orUnanswered(err error) error {
	if isUndecided(err) {
		return errUnanswered
	}
	return err
}

// orOlderLeader converts the error of a call to a service that every supported release has.
func orOlderLeader(err error) error {
	if status.Code(err) == codes.Unimplemented {
		return errOlderLeader
	}
	return err
}

// links holds the links to the leader and to nodes that led a moment ago.
type links struct {
	ctx    context.Context // of all links; ends with close
	cancel context.CancelFunc

	mu      sync.Mutex
	open    map[leaderConn]*link // mu
	running sync.WaitGroup       // Add under mu, and only while ctx has not ended
}

type leaderConn struct {
	id   uint64
	term uint64
	conn *grpc.ClientConn
}

func connOf(leader Leader) leaderConn { return leaderConn{leader.ID, leader.Term, leader.Conn} }

func newLinks() *links {
	ls := &links{open: make(map[leaderConn]*link)}
	ls.ctx, ls.cancel = context.WithCancel(context.Background())
	return ls
}

// get returns the link to leader, or nil after close.
func (ls *links) get(n *Node, leader Leader) *link {
	at := connOf(leader)
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if l := ls.open[at]; l != nil && !l.isClosed() {
		return l
	}
	if ls.ctx.Err() != nil {
		return nil
	}
	for _, other := range ls.open {
		wakeUp(other.recheckLeader)
	}
	l := newLink(n, leader)
	ls.open[at] = l
	ls.running.Go(func() {
		jobs.Do(jobs.PeerLinks, func() { l.run(ls.ctx) })
		ls.mu.Lock()
		defer ls.mu.Unlock()
		if ls.open[at] == l {
			delete(ls.open, at)
		}
	})
	return l
}

// close ends all links, and waits until they have ended.
func (ls *links) close() {
	ls.mu.Lock()
	ls.cancel()
	ls.mu.Unlock()
	ls.running.Wait()
}

// link carries requests to one leader during one term. Requests that arrive while a
// message is being sent travel together in the next one, and so do the answers. Each
// handler is woken once: when this node shows the result.
//
//	handlers ─ call ─▶ queue ── sendLoop ──▶ stream ─▶ forwardStream of the leader
//	    ▲                                      │
//	    └─ complete ◀─ applyLoop ◀─ recvLoop ◀─┘
//
// Invariant: a call is in queue until it is handed to gRPC, and it is never handed over
// twice.
type link struct {
	node          *Node
	leader        leaderConn
	recheckLeader chan struct{} // 1 buffered: another node may lead
	wake          chan struct{} // 1 buffered: there is something to send
	hasAnswers    chan struct{} // 1 buffered: answered is not empty
	ended         chan struct{} // closed when nobody waits for this leader any more
	warned        bool          // belongs to run: see warn
	loggedOlder   sync.Once

	mu              sync.Mutex
	last            uint64           // mu; number of the newest call
	open            map[uint64]*call // mu; those without an outcome
	queue           []*call          // mu; the calls of open that are not sent yet
	canceled        []uint64         // mu; the numbers of sent calls that nobody waits for any more
	answered        []*call          // mu; calls whose results this node does not show yet
	closed          bool             // mu; another node leads: the link takes no more calls
	expiryScheduled bool             // mu; expireCalls will be called
}

// call is a request for the leader.
type call struct {
	id       uint64
	kind     Kind
	caller   []byte // of Config.Caller
	req      proto.Message
	size     int       // of req, encoded
	resp     Response  // owned by recvLoop until the call is answered
	deadline time.Time // the client's; zero if it has none
	limit    limit
	done     chan error // 1 buffered: the outcome
	span     trace.Span // nil: it is not traced

	ticket   ticket.Ticket // guarded by the link's mu until it is sent; zero if it is sent without one
	sent     bool          // guarded by the link's mu, as answered is
	answered bool
	revision int64 // set before answered
}

// failure returns the outcome of c if its answer is err.
func (c *call) failure(err error) error {
	if c.ticket == (ticket.Ticket{}) {
		return err
	}
	return orUnanswered(err)
}

func newLink(n *Node, leader Leader) *link {
	return &link{
		node: n, leader: connOf(leader), open: make(map[uint64]*call),
		recheckLeader: make(chan struct{}, 1), wake: make(chan struct{}, 1), hasAnswers: make(chan struct{}, 1), ended: make(chan struct{}),
	}
}

func (l *link) isClosed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closed
}

// run carries requests until another node leads or ctx ends.
func (l *link) run(ctx context.Context) {
	carrying, stop := context.WithCancel(ctx)
	defer stop()
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() {
		l.watchLeader(carrying)
		stop()
	})
	running.Go(func() { l.applyLoop(ctx) })
	for carrying.Err() == nil {
		err := l.runStream(carrying)
		l.warn(err)
		l.failInFlight(err)
		select { // gRPC pauses between connections; this pause is for a leader that refuses the stream
		case <-time.After(retryInterval):
		case <-carrying.Done():
		}
	}
	l.close()
	close(l.ended)
}

// warn logs why a stream has ended, once until the next answer arrives. It leaves out
// lost connections, which package raftlog logs.
func (l *link) warn(err error) {
	if errors.Is(err, errOlderLeader) {
		l.logOlder()
		return
	}
	if code := status.Code(err); l.warned || code == codes.Unavailable || code == codes.Canceled {
		return
	}
	l.node.cfg.Logger.WithError(err).Warn("cannot pass requests on to the leader; trying again")
	l.warned = true
}

// logOlder logs errOlderLeader, once for each leader and term.
func (l *link) logOlder() {
	l.loggedOlder.Do(func() {
		l.node.cfg.Logger.Errorf("the leader is an older keelson and must be upgraded: this node passes no writes of keys on to member %x", l.leader.id)
	})
}

// watchLeader returns when a later term has a leader, or when ctx ends.
func (l *link) watchLeader(ctx context.Context) {
	for {
		leader, changed := l.node.cfg.Cluster.Leader()
		if leader.ID != 0 && l.leader != connOf(leader) {
			break
		}
		select {
		case <-changed:
		case <-l.recheckLeader:
		case <-ctx.Done():
			return
		}
	}
	l.close()
}

// close stops the link from accepting calls, and fails those that have not been sent.
func (l *link) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.failQueued(rpctypes.ErrGRPCNoLeader)
}

// failQueued fails the calls that have not been sent. mu is held.
func (l *link) failQueued(err error) {
	for _, c := range l.queue {
		l.complete(c, err)
	}
	l.queue = nil
}

// call lets the leader answer r. ErrGRPCNoLeader: the leader did not get the request,
// or refused it since it does not lead. ErrGRPCTimeout: the request is done, but this
// node does not show the result. errLeaderFailed: the outcome is unknown.
// errUnanswered: the outcome is that of t. errOlderLeader: the request was not sent.
func (l *link) call(ctx context.Context, r *Request, t ticket.Ticket, limit limit) error {
	c := &call{
		kind: r.Kind, caller: l.node.cfg.Caller(ctx), req: r.Message, size: proto.Size(r.Message), resp: r.Response,
		ticket: t, limit: limit, done: make(chan error, 1),
	}
	c.deadline, _ = ctx.Deadline()
	if tracing.On(ctx) {
		c.span = trace.SpanFromContext(ctx)
	}
	if !l.push(c) {
		return rpctypes.ErrGRPCNoLeader
	}
	select {
	case err := <-c.done:
		return err
	case <-ctx.Done():
		l.abandon(c)
		return ctx.Err()
	}
}

func (l *link) push(c *call) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	l.last++
	c.id = l.last
	l.open[c.id] = c
	l.queue = append(l.queue, c)
	if len(l.queue) == 1 {
		wakeUp(l.wake)
	}
	if !l.expiryScheduled {
		l.expiryScheduled = true
		time.AfterFunc(l.node.cfg.Timeout/limitChecks, l.expireCalls)
	}
	return true
}

// complete delivers the outcome of c, unless it already has one. mu is held.
func (l *link) complete(c *call, outcome error) {
	if l.open[c.id] == c {
		delete(l.open, c.id)
		c.done <- outcome
	}
}

// abandon drops c, for which nobody waits any more.
func (l *link) abandon(c *call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open[c.id] == c {
		delete(l.open, c.id)
		l.withdraw(c)
	}
}

// withdraw keeps c from being sent. If c was sent already, it tells the leader that
// nobody waits for the answer. mu is held.
func (l *link) withdraw(c *call) {
	switch {
	case !c.sent:
		l.queue = slices.DeleteFunc(l.queue, func(queued *call) bool { return queued == c })
	case !c.answered:
		l.canceled = append(l.canceled, c.id)
		wakeUp(l.wake)
	}
}

// expireCalls fails the calls that have exceeded their limit. One timer for all
// calls is cheaper than one each.
func (l *link) expireCalls() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.open {
		if !l.node.exceeded(c.limit) {
			continue
		}
		l.withdraw(c)
		switch {
		case !c.sent:
			l.complete(c, rpctypes.ErrGRPCNoLeader)
		case c.answered:
			l.complete(c, rpctypes.ErrGRPCTimeout)
		default:
			l.complete(c, errLeaderFailed)
		}
	}
	l.answered = slices.DeleteFunc(l.answered, func(c *call) bool { return l.open[c.id] != c }) // nobody waits for their results
	if l.expiryScheduled = len(l.open) > 0; l.expiryScheduled {
		time.AfterFunc(l.node.cfg.Timeout/limitChecks, l.expireCalls)
	}
}

// failInFlight fails the calls that were sent but not answered before their stream ended with err. The
// others wait for the next stream, unless the leader is too old.
func (l *link) failInFlight(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.canceled = nil
	for _, c := range l.open {
		if c.sent && !c.answered {
			l.complete(c, c.failure(errLeaderFailed))
		}
	}
	if errors.Is(err, errOlderLeader) {
		l.failQueued(err)
	}
}

// runStream sends and receives on one stream until that ends.
func (l *link) runStream(ctx context.Context) error {
	ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(ctx,
		forwardedKey, nodeName(l.node.cfg.ClusterID, l.leader.id)))
	defer cancel()
	stream, err := l.leader.conn.NewStream(ctx, &forwardStreamDesc, forwardMethod, grpc.ForceCodecV2(frameCodec{}))
	if err != nil {
		return err
	}
	header, err := stream.Header()
	if err != nil || header == nil { // refused: nothing was sent
		return orOlderLeader(stream.RecvMsg(new(frames)))
	}
	if len(header.Get(ticketsKey)) == 0 {
		return errOlderLeader
	}
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() {
		defer cancel()
		l.sendLoop(stream)
	})
	defer cancel() // before sending.Wait
	return l.recvLoop(stream)
}

// sendLoop sends queued calls until the stream fails. recvLoop gets the error.
func (l *link) sendLoop(stream grpc.ClientStream) {
	var calls []*call
	var canceled []uint64
	for {
		if calls, canceled = l.take(calls[:0], canceled[:0]); len(calls)+len(canceled) > 0 {
			if stream.SendMsg(l.encode(calls, canceled)) != nil {
				return
			}
			clear(calls)
			continue
		}
		select {
		case <-l.wake:
			runtime.Gosched() // let handlers that are about to call join the message
		case <-stream.Context().Done():
			return
		}
	}
}

// take removes the calls of the next message from the queue, marks them as sent, and
// appends them to calls. It also appends the numbers of canceled calls.
func (l *link) take(calls []*call, canceled []uint64) ([]*call, []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	canceled = append(canceled, l.canceled...)
	l.canceled = l.canceled[:0]
	size := 0
	for _, c := range l.queue {
		if size >= messageBytes {
			break
		}
		size += sizeFrame(c.size)
		c.sent = true
		calls = append(calls, c)
	}
	l.queue = slices.Delete(l.queue, 0, len(calls))
	return calls, canceled
}

var requestBuffers = mem.NewTieredBufferPool(4<<10, 16<<10, 64<<10, 128<<10)

// encode makes a message. The requests do not change meanwhile.
func (l *link) encode(calls []*call, canceled []uint64) encodedMessage {
	size := len(canceled) * sizeFrame(0)
	for _, c := range calls {
		size += sizeFrame(c.size) + sizeFrame(len(c.caller)) + sizeFrame(ticket.MaxBytes)
		if c.span != nil {
			size += sizeFrame(traceBytes)
		}
	}
	buf := requestBuffers.Get(size)
	data := (*buf)[:0]
	for _, number := range canceled {
		data = appendFrame(data, number, cancelFrame, 0, 0)
	}
	marshal := proto.MarshalOptions{UseCachedSize: true}
	for _, c := range calls {
		var millis uint64
		if !c.deadline.IsZero() {
			left := max(time.Until(c.deadline), 0) + time.Millisecond // rounded up: the leader must not give up first
			millis = uint64(min(left, c.limit.longest) / time.Millisecond)
		}
		if c.span != nil {
			parent := tracing.Parent(c.span.SpanContext())
			data = append(appendFrame(data, 0, traceFrame, 0, len(parent)), parent...)
		}
		if c.caller != nil {
			data = append(appendFrame(data, c.id, callerFrame, 0, len(c.caller)), c.caller...)
		}
		if c.ticket != (ticket.Ticket{}) {
			body := c.ticket.Append(make([]byte, 0, ticket.MaxBytes))
			data = append(appendFrame(data, c.id, ticketFrame, 0, len(body)), body...)
		}
		data = appendFrame(data, c.id, c.kind, millis, c.size)
		data, _ = marshal.MarshalAppend(data, c.req) // only strings can be invalid, and requests have none
	}
	*buf = data
	return encodedMessage{mem.NewBuffer(buf, requestBuffers)}
}

// recvLoop reads answers until the stream ends.
func (l *link) recvLoop(stream grpc.ClientStream) error {
	for {
		var message frames
		if err := stream.RecvMsg(&message); err != nil {
			return err
		}
		if l.warned {
			l.node.cfg.Logger.Info("requests are passed on to the leader again")
			l.warned = false
		}
		for len(message) > 0 {
			f, err := message.next()
			if err != nil {
				return err
			}
			if err := l.handleResponse(f); err != nil {
				return err
			}
		}
		wakeUp(l.hasAnswers)
	}
}

// handleResponse processes the leader's response to one call.
func (l *link) handleResponse(f frame) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.open[f.id]
	if c == nil || !c.sent || c.answered {
		return nil // nobody waits for it
	}
	if f.kind != responseFrame {
		var st spb.Status
		if err := proto.Unmarshal(f.body, &st); err != nil {
			return err
		}
		l.complete(c, c.failure(status.FromProto(&st).Err()))
		return nil
	}
	if err := proto.Unmarshal(f.body, c.resp); err != nil {
		return err
	}
	c.revision = c.resp.GetHeader().GetRevision()
	c.answered = true
	if c.span != nil {
		c.span.AddEvent(answeredEvent)
	}
	l.answered = append(l.answered, c)
	return nil
}

// applyLoop waits until this node has applied the results of answered calls, then completes
// them. One wait that wakes many callers is cheaper than one wait each.
func (l *link) applyLoop(ctx context.Context) {
	var calls []*call
	for ended := false; ; {
		l.mu.Lock()
		calls, l.answered = l.answered, calls[:0]
		l.mu.Unlock()
		for i, c := range calls {
			var outcome error
			if l.node.cfg.Cluster.Reach(ctx, c.revision) != nil {
				outcome = rpctypes.ErrGRPCTimeout // it is done: another error could make the client repeat it
			}
			l.mu.Lock()
			l.complete(c, outcome)
			l.mu.Unlock()
			calls[i] = nil
		}
		switch {
		case len(calls) > 0:
			continue
		case ended:
			return
		}
		select {
		case <-l.hasAnswers:
		case <-l.ended:
			ended = true
		}
	}
}

// wakeUp puts a token into a channel with room for one.
func wakeUp(wake chan struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}
