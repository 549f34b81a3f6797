package raftpeer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"
	"go.etcd.io/etcd/pkg/v3/contention"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/net/lookup"
)

// Peers holds the connections to the other nodes.
type Peers struct {
	opt          Options
	stored       func(to uint64) (origin string, known Incarnations)
	stallTimeout time.Duration
	lookup       lookupFunc

	node       atomic.Pointer[Node]     // set by Attach
	advertised atomic.Pointer[[]string] // set by Advertise
	serving    atomic.Bool              // set by Register

	mu      sync.Mutex
	peers   map[uint64]*peer    // mu
	traffic map[uint64]*traffic // mu; by node
	streams map[uint64]incoming // mu; of messages, from each node
	closed  bool                // mu
	closing sync.WaitGroup      // peers that were replaced or removed

	heartbeats heartbeats
}

// Options configures the transport.
type Options struct {
	// Cluster and ID identify this node. Calls meant for another cluster or node are rejected.
	Cluster, ID uint64

	// Dir is the data directory. Until a log is served, the handshake is read from it.
	Dir string

	// Credentials secure connections to other nodes. Nil means plaintext.
	Credentials credentials.TransportCredentials

	// OnRoundTrip, if not nil, periodically receives the round-trip time to each peer. It
	// must not block.
	OnRoundTrip func(id uint64, took time.Duration)

	// OnDamage, if not nil, is called when a snapshot from this node turns out to be damaged. It
	// must not block.
	OnDamage func()

	// HeartbeatInterval is Raft's heartbeat interval.
	HeartbeatInterval time.Duration

	// Actions can forbid, and records, the handover after a damaged snapshot. If it is nil, that is allowed.
	Actions *jobs.Actions

	// Host is the machine from which to connect. The zero value is this one.
	Host system.Host

	Logger *logrus.Entry
}

const (
	serviceName    = "keelson.raft.v1.Peers"
	messagesMethod = "/" + serviceName + "/Messages"
	snapshotMethod = "/" + serviceName + "/Snapshot"
	clusterMethod  = "/" + serviceName + "/Cluster"
	publishMethod  = "/" + serviceName + "/Publish"
	pingMethod     = "/" + serviceName + "/Ping"

	// The flow control windows hold whole Raft messages, so the sender does not stall
	// within one.
	streamWindow, connWindow = 8 << 20, 32 << 20

	// answerWindow is the window for responses. A fixed size stops gRPC from estimating the
	// bandwidth with pings.
	answerWindow = 4 << 20

	// queued is how many messages wait for a stream before further ones are dropped. It
	// matches Raft's limit of messages in flight.
	queued = 512

	// sendTimeout is how long a connection may be unable to send before it is closed:
	// after a partition TCP would be slow to try again.
	sendTimeout = 2 * time.Second

	// settleTime is how long a node keeps a stream before it counts as connected: it may
	// accept the stream and refuse the first message.
	settleTime = 200 * time.Millisecond

	// keepaliveInterval is the silence after which each side of a connection checks
	// that the other one is there.
	keepaliveInterval = 10 * time.Second

	// removedCode answers the messages of a node that was removed.
	removedCode = codes.FailedPrecondition

	headerCluster, headerFrom, headerTo = "keelson-cluster", "keelson-from", "keelson-to"

	// headerOrigin tells apart clusters that have the same ID; see Membership.
	headerOrigin = "keelson-origin"

	// headerSender and headerReceiver carry Incarnations. Older versions ignore them.
	headerSender, headerReceiver = "keelson-from-incarnation", "keelson-to-incarnation"

	// headerCredit asks the receiver to grant credit; see messageStream.
	headerCredit = "keelson-leave"

	// creditBytes is how far the sender may run ahead of the receiver: half of what gRPC
	// buffers on a stream before it blocks the sender.
	creditBytes = 32 << 10
)

var (
	oneWay = &grpc.StreamDesc{ClientStreams: true}
	twoWay = &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
)

// New returns a transport without peers. stored stands in for Membership's Origin and
// Incarnations until a Node is attached.
func New(opt Options, stored func(to uint64) (string, Incarnations)) *Peers {
	if opt.OnRoundTrip == nil {
		opt.OnRoundTrip = func(uint64, time.Duration) {}
	}
	return &Peers{
		opt: opt, stored: stored, stallTimeout: stallTimeout, lookup: lookup.Host,
		peers: make(map[uint64]*peer), traffic: make(map[uint64]*traffic), streams: make(map[uint64]incoming),
		heartbeats: heartbeats{detector: contention.NewTimeoutDetector(2 * opt.HeartbeatInterval)},
	}
}

// Set replaces the addresses of node id. Each is host:port or unix:path, and the first that
// answers is used. Set does not block.
func (ps *Peers) Set(id uint64, addresses ...string) error {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	old := ps.peers[id]
	if old != nil && slices.Equal(old.addresses, addresses) {
		return nil
	}
	p, err := ps.dial(id, addresses)
	if err != nil {
		return fmt.Errorf("node %x at %v: %w", id, addresses, err)
	}
	ps.peers[id] = p
	ps.retire(old)
	return nil
}

// retire closes p in the background, because it may be sending a snapshot.
func (ps *Peers) retire(p *peer) {
	if p != nil {
		p.cancel()
		ps.closing.Go(func() { _ = p.close() })
	}
}

// Remove forgets node id. It does not block.
func (ps *Peers) Remove(id uint64) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.retire(ps.peers[id])
	delete(ps.peers, id)
	delete(ps.traffic, id)
}

// Close ends all connections.
func (ps *Peers) Close() error {
	ps.mu.Lock()
	peers := ps.peers
	ps.peers, ps.closed = make(map[uint64]*peer), true
	ps.mu.Unlock()
	var errs []error
	for _, p := range peers {
		errs = append(errs, p.close())
	}
	ps.closing.Wait()
	return errors.Join(errs...)
}

// Send queues messages, and drops those that do not fit. It does not block.
func (ps *Peers) Send(messages []*raftpb.Message) {
	for _, m := range messages {
		ps.heartbeats.observe(m)
		if !ps.put(m) {
			ps.lost(m.GetTo())
		}
	}
}

// put queues m, and reports false if it was dropped.
func (ps *Peers) put(m *raftpb.Message) bool {
	ps.mu.Lock() // held, so that p is not closed
	defer ps.mu.Unlock()
	p := ps.peers[m.GetTo()]
	if p == nil {
		return false
	}
	if m.GetType() == raftpb.MsgSnap {
		p.done.Go(func() { ps.sendSnapshot(p) })
		return true
	}
	return p.put(m)
}

// lost tells raft that a message to node id was dropped.
func (ps *Peers) lost(id uint64) {
	ps.failed(id)
	if node := ps.local(); node != nil {
		node.Unreachable(id)
	}
}

// ServerOptions configures the gRPC server for peers. Client limits do not apply: peers are
// trusted, and open a stream for each request that they forward.
func ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.MaxRecvMsgSize(math.MaxInt32),
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.InitialWindowSize(streamWindow),
		grpc.InitialConnWindowSize(connWindow),
		grpc.MaxConcurrentStreams(math.MaxUint32),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: keepaliveInterval / 2}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: keepaliveInterval, Timeout: sendTimeout}),
	}
}

// Register adds the peer service to s. A Node must be attached before s serves.
func Register(s grpc.ServiceRegistrar, ps *Peers) {
	ps.serving.Store(true)
	s.RegisterService(&grpc.ServiceDesc{
		ServiceName: serviceName,
		HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{
			Unary("Cluster", ps.answerCluster),
			Unary("Publish", ps.answerPublish),
			Unary("Ping", ps.answerPing),
		},
		Streams: []grpc.StreamDesc{
			{StreamName: "Messages", ClientStreams: true, ServerStreams: true, Handler: func(_ any, s grpc.ServerStream) error { return ps.receive(s) }},
			{StreamName: "Snapshot", ClientStreams: true, Handler: func(_ any, s grpc.ServerStream) error { return ps.receiveSnapshot(s) }},
		},
	}, ps)
}

// Unary returns a method that bypasses the server's interceptors, which count requests.
func Unary(name string, answer func(ctx context.Context, decode func(any) error) (any, error)) grpc.MethodDesc {
	handler := func(_ any, ctx context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		return answer(ctx, decode)
	}
	return grpc.MethodDesc{MethodName: name, Handler: handler}
}

// Attach makes node the receiver of all calls. It may replace an earlier one, or be nil.
func Attach(ps *Peers, node Node) { ps.node.Store(&node) }

// local returns the attached Node, or nil.
func (ps *Peers) local() Node {
	if node := ps.node.Load(); node != nil {
		return *node
	}
	return nil
}

// Conn returns the connection to node id, for calls of other services there,
// or nil if the node is not known.
func (ps *Peers) Conn(id uint64) *grpc.ClientConn {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p := ps.peers[id]; p != nil {
		return p.entries.conn
	}
	return nil
}

// outgoing is ctx with headers that name the cluster, this node and the node that it
// asks.
func (ps *Peers) outgoing(ctx context.Context, to uint64) context.Context {
	return metadata.AppendToOutgoingContext(ctx,
		headerCluster, formatID(ps.opt.Cluster), headerFrom, formatID(ps.opt.ID), headerTo, formatID(to))
}

// receive serves one stream of messages for as long as its sender is admitted.
func (ps *Peers) receive(s grpc.ServerStream) error {
	from, err := ps.check(s.Context())
	if err != nil {
		return status.Error(codes.PermissionDenied, err.Error())
	}
	md, _ := metadata.FromIncomingContext(s.Context())
	origin := md.Get(headerOrigin)
	if err := admit(ps.local(), from, origin); err != nil { // a learner may never send a message
		return err
	}
	sent := Incarnations{Sender: strings.Join(md.Get(headerSender), ""), Receiver: strings.Join(md.Get(headerReceiver), "")}
	if err := ps.local().CheckIncarnations(from, sent); err != nil {
		return streamError(codes.PermissionDenied, err)
	}
	ps.heard(from, 1)
	defer func() {
		if ps.heard(from, -1) == 0 {
			ps.checkGone(context.WithoutCancel(s.Context()), from)
		}
	}()
	// Only the return of this handler interrupts a read, so it cannot always wait for relay.
	ended := make(chan error, 1)
	go jobs.Do(jobs.PeerLinks, func() { ended <- ps.relay(s, from, md) })
	for {
		select {
		case err := <-ended:
			return err
		case <-time.After(admitInterval):
			if err := admit(ps.local(), from, origin); err != nil {
				return err
			}
		}
	}
}

// admitInterval is how often the sender of an open stream is checked again. A removed learner may
// miss its removal, and then sends no message that could be refused.
const admitInterval = 2 * time.Second

// relay passes the messages of an admitted stream to the Node.
func (ps *Peers) relay(s grpc.ServerStream, from uint64, md metadata.MD) error {
	traffic := ps.trafficOf(from)
	origin, addresses := md.Get(headerOrigin), md.Get(headerAddress)
	ps.learn(from, addresses)
	asked := len(md.Get(headerCredit)) > 0
	for received, credit := uint64(0), uint64(0); ; {
		if asked && received+creditBytes/2 >= credit {
			credit = received + creditBytes
			if err := s.SendMsg(&raftpb.Message{Index: &credit}); err != nil {
				return err
			}
		}
		m := new(raftpb.Message)
		if err := s.RecvMsg(m); errors.Is(err, io.EOF) {
			return s.SendMsg(new(raftpb.Message))
		} else if err != nil {
			return err
		}
		received += uint64(streamBytes(m))
		traffic.received.Add(int64(proto.Size(m)))
		node := ps.local()
		if err := admit(node, from, origin); err != nil { // this node may have learned more since
			return err
		}
		if m.GetFrom() != from {
			return status.Errorf(codes.InvalidArgument, "node %x sent a message in the name of node %x", from, m.GetFrom())
		}
		if m.GetType() == raftpb.MsgHeartbeat {
			ps.follow(from, addresses)
		}
		if err := node.Step(m); err != nil {
			return streamError(codes.Unavailable, err)
		}
	}
}

// streamError ends a stream with code, or with Aborted if nothing is wrong.
func streamError(code codes.Code, err error) error {
	if errors.Is(err, eventlog.ErrClosed) || errors.Is(err, eventlog.ErrReplaced) {
		return status.Error(codes.Aborted, "the node is reopening its data, or stopping")
	}
	return status.Error(code, err.Error())
}

// admit returns the status with which node refuses what node from sends, or nil.
func admit(node Membership, from uint64, origin []string) error {
	if err := node.Removed(from); err != nil {
		return status.Error(removedCode, err.Error())
	}
	switch err := node.CheckOrigin(from, origin); {
	case errors.Is(err, ErrLeftBehind):
		return status.Error(removedCode, err.Error())
	case err != nil:
		return status.Error(codes.PermissionDenied, err.Error())
	}
	return nil
}

// check returns the caller, or an error if the call is not meant for this node.
func (ps *Peers) check(ctx context.Context) (from uint64, err error) {
	md, _ := metadata.FromIncomingContext(ctx)
	var cluster, to uint64
	for name, id := range map[string]*uint64{headerCluster: &cluster, headerFrom: &from, headerTo: &to} {
		values := md.Get(name)
		if len(values) != 1 {
			return 0, fmt.Errorf("the request has no header %s", name)
		}
		if *id, err = strconv.ParseUint(values[0], 16, 64); err != nil {
			return 0, fmt.Errorf("%s: %w", name, err)
		}
	}
	switch {
	case cluster != ps.opt.Cluster:
		// The caller logs this, and either side may be the one with the data.
		return 0, hints.OtherCluster.Errorf("the node at that address answers: this node belongs to cluster %x, not to %x. "+
			"One side may have started empty, or from a different restore", ps.opt.Cluster, cluster)
	case to != ps.opt.ID:
		return 0, fmt.Errorf("this is node %x, not %x", ps.opt.ID, to)
	}
	return from, nil
}

func formatID(id uint64) string { return strconv.FormatUint(id, 16) }
