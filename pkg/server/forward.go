package server

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/cluster/forward"
	"github.com/keelson-io/keelson/internal/cluster/roster"
)

// Cluster is the part of a cluster that the services need. The errors of changes to the
// members or the leader have etcd's status.
type Cluster interface {
	// Members returns the members as of the newest entry that this node has applied.
	Members() []*pb.Member
	AddMember(ctx context.Context, peerURLs []string, learner bool) (*pb.Member, error)
	RemoveMember(ctx context.Context, id uint64) error
	UpdateMember(ctx context.Context, id uint64, peerURLs []string) error
	PromoteMember(ctx context.Context, id uint64) error
	MoveLeader(ctx context.Context, id uint64) error

	// Resize has the leader make the change, if to has a size, and returns the roster as it was before.
	Resize(ctx context.Context, to roster.Resize) (roster.Roster, error)

	// Leader returns the current leader, and a channel that is closed when that may have
	// changed.
	Leader() (forward.Leader, <-chan struct{})

	// Progress returns the index of the newest entry of the Raft log that this node knows
	// to be committed, and of the newest one that it has applied.
	Progress() (committed, applied uint64)

	// Learner reports whether this node is a learner, and whether that is sure. It is sure
	// once the node has applied everything that the cluster had committed when the node
	// started, which may include its promotion. etcd answers no client before that.
	Learner() (learner, sure bool)

	// Reach returns once local reads show revision.
	Reach(ctx context.Context, revision int64) error
}

// routeToLeader wraps handler so that requests which need the leader are forwarded to it.
// Requests wait while there is no leader or an election is in progress. A request that is
// refused for that reason was not executed.
func (s *Server) routeToLeader(m *method, handler grpc.UnaryHandler) grpc.UnaryHandler {
	here := s.recheckAuth(m, handler)
	if s.cfg.Cluster == nil || m.leader == nil {
		return here
	}
	return func(ctx context.Context, req any) (any, error) {
		if m.local.has(req) {
			return here(ctx, req)
		}
		return s.node.AtLeader(ctx, func(leader forward.Leader) (resp any, err error) {
			if leader.Here {
				resp, err = here(ctx, req)
			} else {
				resp, err = s.forward(ctx, leader, m, req)
			}
			if errors.Is(err, rpctypes.ErrGRPCNoLeader) {
				if h, ok := ctx.Value(reservationKey{}).(*reservation); ok {
					h.release() // others must not wait while this request waits for a leader
				}
			}
			return resp, err
		})
	}
}

// forward lets another node, the leader, answer req.
func (s *Server) forward(ctx context.Context, leader forward.Leader, m *method, req any) (any, error) {
	resp := m.leader()
	r := forward.Request{
		Method: m.name, Message: req.(proto.Message), Response: resp, Patient: m.noTimeout.has(req), Fence: m.changes == otherData,
		Once: m.once, ReadOnly: m.onlyReads(req),
	}
	if m.changes != nothing && !r.ReadOnly {
		r.Limit = s.writeLimit(ctx)
	}
	if m.inFrame(req) {
		r.Kind = m.framed.kind
	}
	if err := s.node.Send(ctx, leader, &r); err != nil {
		return nil, err
	}
	if h := resp.GetHeader(); h != nil {
		s.fillHeader(h)
	}
	if m.takesSpace {
		s.raiseNoSpace(ctx, leader)
	}
	if m.afterForward != nil {
		if err := m.afterForward(ctx, s, req); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// callInternal runs call for a request that a service makes itself. The request takes the
// same path as a client's.
func callInternal[Q, R any](ctx context.Context, s *Server, method string, req *Q, call func(context.Context, *Q) (*R, error)) (*R, error) {
	ctx, span := traceRequest(ctx, req)
	defer span.End()
	m := methods[method]
	resp, err := s.withAuth(ctx, m, req, s.routeToLeader(m, func(ctx context.Context, req any) (any, error) {
		return call(ctx, req.(*Q))
	}))
	if err != nil {
		return nil, err
	}
	return resp.(*R), nil
}

// RegisterForwarded registers on g the service that answers requests which other nodes
// pass on. g is the server that only these nodes can reach.
func (s *Server) RegisterForwarded(g grpc.ServiceRegistrar) {
	kv := &kvServer{Server: s}
	answers := make(map[forward.Kind]forward.Method)
	for _, m := range methods {
		if m.framed != nil {
			answers[m.framed.kind] = forward.Method{Request: m.framed.request, Answer: s.answerForwarded(m, m.framed.handler(kv))}
		}
	}
	s.node.Register(g, answers)
	pb.RegisterKVServer(forward.Ticketed(g), kv)
	pb.RegisterLeaseServer(forward.Ticketed(g), &leaseServer{Server: s})
}

// answerForwarded answers requests of a method as if each had come alone.
func (s *Server) answerForwarded(m *method, handler grpc.UnaryHandler) func(context.Context, any) (proto.Message, error) {
	info := &grpc.UnaryServerInfo{FullMethod: m.name}
	return func(ctx context.Context, req any) (proto.Message, error) {
		ctx, span := s.traceForwarded(ctx, m)
		defer span.End()
		resp, err := s.interceptUnary(ctx, req, info, handler)
		if err != nil {
			return nil, err
		}
		if held, ok := resp.(*reservedResponse); ok { // the other node should have sent this as a call of its own
			held.reservation.release()
			resp = held.resp
		}
		return resp.(proto.Message), nil
	}
}
