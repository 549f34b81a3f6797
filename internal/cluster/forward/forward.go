// Package forward passes clients' requests on to the leader of a cluster. It waits for
// a leader, sends the request there, and waits until reads on this node show the
// result.
//
//	AtLeader ─▶ try ─┬─ this node leads: the caller answers
//	                 └─ Send ─┬─ small ─▶ link ─ frames ─▶ forwardStream of the leader
//	                          └─ slow or large ─▶ a gRPC call of its own
//
// Small requests travel together (link.go, serve.go, wire.go). Renewals of leases have
// one stream for each client (renew.go). The caller decides which requests go to the
// leader, and which of these ways they take.
//
// Invariant: a write is sent again only if the leader or the Raft log has said that it was
// not applied. If the answer is lost, package ticket asks the log. If the log cannot tell,
// as after a snapshot, the client is told that the outcome is unknown. A leader that is too old
// for tickets gets no write that could be sent again.
package forward

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/sirupsen/logrus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/base/tracing"
	"github.com/keelson-io/keelson/internal/cluster/ticket"
)

// Leader is the leader of a cluster as a node knows it.
type Leader struct {
	ID   uint64           // 0: there is no leader
	Here bool             // it is this node
	Conn *grpc.ClientConn // to the leader; nil if there is none
	Seen uint64           // how many leaders this node has seen

	// These are for keelson's own use. Without Tickets, the outcome of an unanswered write is unknown.
	Term    uint64
	Tickets *ticket.Book
}

// Cluster is the part of the cluster that this package needs.
type Cluster interface {
	// Leader returns the current leader, and a channel that is closed when that may have
	// changed.
	Leader() (Leader, <-chan struct{})

	// Reach returns once local reads show revision.
	Reach(ctx context.Context, revision int64) error
}

// Config describes this node. All fields are needed, except that a single node has no
// Cluster: it passes nothing on.
type Config struct {
	Cluster   Cluster
	ClusterID uint64
	NodeID    uint64

	// Fence returns once local reads show every write that was acknowledged before.
	Fence func(context.Context) error

	// Caller encodes the caller of a request for the leader. It returns nil if the caller
	// does not matter. WithCaller returns ctx with a caller that another node has encoded.
	Caller     func(ctx context.Context) []byte
	WithCaller func(ctx context.Context, caller []byte) (context.Context, error)

	// Timeout is the longest time that a request may take, unless it has its own Limit.
	Timeout time.Duration

	// Codec encodes large responses without copying their values.
	Codec encoding.CodecV2

	// Stopping is closed when requests must stop waiting for a leader.
	Stopping <-chan struct{}

	Logger *logrus.Entry
}

// Node passes on the requests of this node's clients, and answers those that other
// nodes pass on.
type Node struct {
	cfg   Config
	links *links
}

// New returns a node. Close ends it.
func New(cfg Config) *Node { return &Node{cfg: cfg, links: newLinks()} }

// Close ends the links to present and former leaders, and waits until they have ended.
// No request may be in flight.
func (n *Node) Close() { n.links.close() }

// forwardedKey marks a request that a node has passed on. A receiver that does not lead
// refuses it and does not pass it on again.
const forwardedKey = "keelson-forwarded"

// callerKey is the metadata that names the caller of a request with a call of its own.
const callerKey = "keelson-caller-bin"

// IsForwarded reports whether another node has passed on the request of ctx. A client
// can claim this too.
func IsForwarded(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, forwardedKey)) > 0
}

// CallerOf returns the caller of a request with a call of its own, as encoded by the
// node that passed the request on, or nil. It can be trusted only on a server that only
// nodes can reach.
func CallerOf(ctx context.Context) []byte {
	if values := metadata.ValueFromIncomingContext(ctx, callerKey); len(values) > 0 {
		return []byte(values[0])
	}
	return nil
}

// Outgoing returns ctx for a call that passes its request on to another node.
func (n *Node) Outgoing(ctx context.Context) context.Context {
	caller := n.cfg.Caller(ctx)
	ctx = metadata.AppendToOutgoingContext(ctx, forwardedKey, "")
	if caller != nil {
		ctx = metadata.AppendToOutgoingContext(ctx, callerKey, string(caller))
	}
	if span := trace.SpanContextFromContext(ctx); span.IsValid() {
		ctx = metadata.AppendToOutgoingContext(ctx, tracing.ParentKey, tracing.Parent(span))
	}
	return ctx
}

// answeredEvent is in the trace of a forwarded request. It marks the moment when the leader
// has answered, and this node still has to apply the result.
const answeredEvent = "answered by the leader"

// retryInterval is how long a request without a leader waits before it retries, unless a
// leader is elected sooner.
const retryInterval = 100 * time.Millisecond

// AtLeader calls try with the leader, and returns the result. The leader is this node,
// or one that this node has a connection to. While there is no leader, or while it is
// changing, AtLeader waits and tries again. So try may return ErrGRPCNoLeader only if
// nothing was done.
func (n *Node) AtLeader(ctx context.Context, try func(Leader) (any, error)) (any, error) {
	var waiting time.Time // since when; a leader may have had the request for long before it was replaced
	for {
		leader, changed := n.cfg.Cluster.Leader()
		resp, err := any(nil), rpctypes.ErrGRPCNoLeader
		if leader.Here || leader.Conn != nil && !IsForwarded(ctx) {
			resp, err = try(leader)
		}
		if !errors.Is(err, rpctypes.ErrGRPCNoLeader) || IsForwarded(ctx) {
			return resp, err
		}
		if waiting.IsZero() {
			waiting = time.Now()
			trace.SpanFromContext(ctx).AddEvent("waiting for a leader")
		}
		left := n.cfg.Timeout - time.Since(waiting)
		if left <= 0 {
			return nil, err
		}
		select {
		case <-changed:
		case <-time.After(min(left, retryInterval)):
		case <-ctx.Done():
			return nil, status.FromContextError(ctx.Err()).Err()
		case <-n.cfg.Stopping:
			return nil, rpctypes.ErrGRPCStopped
		}
	}
}

// Request is a request for the leader.
type Request struct {
	Method   string // the full name
	Message  proto.Message
	Response Response // to be filled
	Kind     Kind     // 0: a gRPC call of its own
	Patient  bool     // the request may take as long as its client likes; only for a call of its own
	Fence    bool     // wait with Config.Fence, since the change may not move the revision; only for a call of its own

	// Limit replaces Config.Timeout while there is a leader, unless it is 0.
	Limit time.Duration

	// These say what happens if the answer is lost. With neither, the outcome is unknown.
	Once     bool // the request is a write that gets a ticket; the leader must have registered its service with Ticketed
	ReadOnly bool // the request changes nothing, and is sent again
}

// Response is a response of etcd's API.
type Response interface {
	proto.Message
	GetHeader() *pb.ResponseHeader
}

// Send lets another node, the leader, answer r, and waits until reads on this node show
// the result. So clients read their own writes even with serializable reads. The error
// is a gRPC status. ErrGRPCNoLeader means that nothing was done.
func (n *Node) Send(ctx context.Context, leader Leader, r *Request) error {
	ctx, span := tracing.Start(ctx, "forward")
	defer span.End()
	if leader.Conn.GetState() != connectivity.Ready {
		leader.Conn.Connect()
		return rpctypes.ErrGRPCNoLeader // nothing was sent
	}
	l := n.links.get(n, leader)
	if l == nil {
		return rpctypes.ErrGRPCStopped
	}
	err := n.exchange(ctx, l, leader, r)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return status.FromContextError(ctx.Err()).Err()
	case r.ReadOnly && isUndecided(err):
		return rpctypes.ErrGRPCNoLeader
	case isLeaderError(err):
		return err
	default:
		return errLeaderFailed
	}
}

// exchange gets the response to r from the leader or else from the log, and waits until this node shows the result.
func (n *Node) exchange(ctx context.Context, l *link, leader Leader, r *Request) error {
	var claim *ticket.Claim
	var t ticket.Ticket
	if r.Once && leader.Tickets != nil {
		claim = leader.Tickets.Issue(leader.Term)
		defer claim.Close()
		t = claim.Ticket
	}
	limit := n.limitOf(r)
	var err error
	if r.Kind != 0 {
		// The link enforces the limit and waits for the result, with one timer and one wait for all calls.
		if err = l.call(ctx, r, t, limit); !errors.Is(err, errUnanswered) {
			return err
		}
	}
	ctx, cancel := n.withLimit(ctx, limit)
	defer cancel()
	if r.Kind == 0 {
		err = l.invoke(ctx, r, t)
	}
	if errors.Is(err, errUnanswered) {
		err = askLog(ctx, claim, r.Response)
	}
	if err != nil {
		return err
	}
	return n.awaitResult(ctx, r)
}

// askLog returns what the leader would have answered, once this node's log shows it.
func askLog(ctx context.Context, claim *ticket.Claim, resp Response) error {
	trace.SpanFromContext(ctx).AddEvent("waiting for the log to show the outcome")
	switch err := claim.Await(ctx, resp); {
	case err == nil:
		return nil
	case errors.Is(err, ticket.ErrLost):
		return rpctypes.ErrGRPCNoLeader
	default:
		return errLeaderFailed
	}
}

// awaitResult waits until this node shows the result of r, which is done.
func (n *Node) awaitResult(ctx context.Context, r *Request) error {
	h := r.Response.GetHeader()
	if h == nil {
		return nil
	}
	var err error
	if r.Fence {
		err = n.cfg.Fence(ctx)
	}
	if err == nil { // also after the fence: a node that is excused from both notes the revision
		err = n.cfg.Cluster.Reach(ctx, h.Revision)
	}
	if err != nil {
		return rpctypes.ErrGRPCTimeout // it is done: another error could make the client repeat it
	}
	return nil
}

// isUndecided reports whether err leaves open what became of a request: the transport has failed, or the leader has
// stopped or given up.
func isUndecided(err error) bool {
	if err == nil || errors.Is(err, rpctypes.ErrGRPCNoLeader) {
		return false
	}
	return !isLeaderError(err) || status.Code(err) == codes.Unavailable || status.Code(err) == codes.Canceled
}

// isLeaderError reports whether err came from the leader, and not from the transport.
func isLeaderError(err error) bool {
	var known rpctypes.EtcdError
	if errors.As(rpctypes.Error(err), &known) {
		return true
	}
	switch status.Code(err) {
	case codes.Unavailable, codes.Internal, codes.Canceled, codes.Aborted, codes.DeadlineExceeded:
		return false
	case codes.ResourceExhausted:
		return strings.Contains(err.Error(), "keelson: ")
	}
	return true
}
