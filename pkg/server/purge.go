package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"path"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/history"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/purge"
)

// purgeServer is the gRPC Purge service, which etcd does not have.
type purgeServer struct {
	*Server
	historypb.UnsafePurgeServer

	mu     sync.Mutex
	recent []userPurge // those of the last hour, for admit; guarded by mu
}

type userPurge struct {
	user string
	time time.Time
}

// Purge compacts the store and records the purge, which each server then carries out. It uses
// only etcd's requests, so the leader may be of any release.
func (s *purgeServer) Purge(ctx context.Context, r *historypb.PurgeRequest) (*historypb.PurgeResponse, error) {
	if err := checkPurge(r); err != nil {
		return nil, err
	}
	user := auth.UserOf(ctx)
	log := s.log.WithField("user", user).WithField("remote-addr", addressOf(ctx))
	ctx = auth.Internal(ctx)
	for {
		p, err := s.planPurge(ctx, r)
		if err != nil {
			return nil, err
		}
		if err := s.admit(ctx, user, p); err != nil {
			return nil, err
		}
		err = s.purgeKV().Record(ctx, p, p.Revision)
		if err == nil {
			log.WithField("revision", p.Recorded).WithField("first-key", p.Ranges[0].From).Info("a purge was requested")
			return &historypb.PurgeResponse{Revision: p.Recorded}, nil
		}
		if !errors.Is(err, purge.ErrOvertaken) {
			return nil, err
		}
	}
}

// purgeKV passes writes on to the leader.
func (s *Server) purgeKV() purge.KV {
	kv := &kvServer{Server: s}
	return purge.KV{
		Txn: func(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
			return callInternal(auth.Internal(ctx), s, pb.KV_Txn_FullMethodName, r, kv.Txn)
		},
		Compact: func(ctx context.Context, revision int64) error {
			_, err := callInternal(auth.Internal(ctx), s, pb.KV_Compact_FullMethodName, &pb.CompactionRequest{Revision: revision}, kv.Compact)
			if errors.Is(err, rpctypes.ErrGRPCCompacted) {
				return nil
			}
			return err
		},
	}
}

const (
	maxPurgeBytes = 1 << 20 // enough for 90,000 current keys
	purgesPerHour = 10
)

var (
	errPurgeTooLarge = status.Error(codes.InvalidArgument, "keelson: too many keys for one purge: select one type or namespace at a time")
	errPurgesFull    = status.Error(codes.FailedPrecondition, "keelson: too many purges are recorded: only the root role may add more")
	errPurgeRate     = status.Errorf(codes.FailedPrecondition, "keelson: only the root role may purge over %d times an hour", purgesPerHour)
)

// admit limits users without the root role. A purge defragments every server, and its record counts toward no user's quota.
func (s *purgeServer) admit(ctx context.Context, user string, p *purge.Purge) error {
	key, value := p.Encode()
	size := len(value)
	if size > maxPurgeBytes {
		return errPurgeTooLarge
	}
	if now := s.data.Newest().Store.Auth(); !now.Enabled() || now.HasRole(user, auth.Root) {
		return nil
	}
	list := &pb.RequestOp_RequestRange{RequestRange: purge.ListRecords()}
	recorded, err := callStore(ctx, s.Server, Store.ReadTxn, &pb.TxnRequest{Success: []*pb.RequestOp{{Request: list}}})
	if err != nil {
		return toStatus(ctx, err)
	}
	for _, kv := range recorded.Responses[0].GetResponseRange().GetKvs() {
		if !bytes.Equal(kv.Key, key) {
			size += len(kv.Value)
		}
	}
	if size > maxPurgeBytes {
		return errPurgesFull
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recent = slices.DeleteFunc(s.recent, func(u userPurge) bool { return p.Time.Sub(u.time) >= time.Hour })
	own := slices.DeleteFunc(slices.Clone(s.recent), func(u userPurge) bool { return u.user != user })
	if len(own) >= purgesPerHour {
		return errPurgeRate
	}
	s.recent = append(s.recent, userPurge{user, p.Time})
	return nil
}

// planPurge returns the purge that spares the current versions.
func (s *Server) planPurge(ctx context.Context, r *historypb.PurgeRequest) (*purge.Purge, error) {
	if err := s.fence(ctx); err != nil {
		return nil, err
	}
	p := &purge.Purge{Ranges: history.RangesOf(r.Ranges), Time: time.Now()}
	current, err := callStore(ctx, s, Store.ReadTxn, p.ListCurrent())
	if err != nil {
		return nil, toStatus(ctx, err)
	}
	p.Revision = current.Header.Revision
	p.SpareAll(current)
	return p, nil
}

func checkPurge(r *historypb.PurgeRequest) error {
	if len(history.RangesOf(r.Ranges)) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	return checkVersions(&historypb.VersionsRequest{Ranges: r.Ranges})
}

func purgePerms(r *historypb.PurgeRequest, ask *auth.Request) {
	for _, k := range r.Ranges {
		ask.Keys = append(ask.Keys, auth.Access{Key: k.GetKey(), End: k.GetRangeEnd(), Write: true})
	}
}

func (s *Server) registerLedger(g grpc.ServiceRegistrar) {
	g.RegisterService(&grpc.ServiceDesc{
		ServiceName: purge.Service,
		HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{
			ledgerMethod(s, purge.ListMethod, s.listPurges), ledgerMethod(s, purge.ExchangeMethod, s.exchangePurges),
		},
	}, s)
}

func ledgerMethod[Q any](s *Server, name string, answer func(context.Context, *Q) (purge.State, error)) grpc.MethodDesc {
	return jsonMethod(s, name, func(ctx context.Context, req *Q) (purge.State, error) {
		if s.cfg.Purges == nil {
			return purge.State{}, unimplemented("this server keeps no ledger of purges")
		}
		return answer(ctx, req)
	})
}

// jsonMethod returns a method that answers with JSON in a BytesValue.
func jsonMethod[Q, R any](s *Server, name string, answer func(context.Context, *Q) (R, error)) grpc.MethodDesc {
	handler := func(ctx context.Context, req any) (any, error) {
		state, err := answer(ctx, req.(*Q))
		if err != nil {
			return nil, err
		}
		text, err := json.Marshal(state)
		return wrapperspb.Bytes(text), err
	}
	return grpc.MethodDesc{
		MethodName: path.Base(name),
		Handler: func(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
			req := new(Q)
			if err := decode(req); err != nil {
				return nil, err
			}
			return intercept(ctx, req, &grpc.UnaryServerInfo{Server: s, FullMethod: name}, handler)
		},
	}
}

func (s *Server) listPurges(ctx context.Context, r *historypb.VersionsRequest) (purge.State, error) {
	state, err := s.cfg.Purges.Exchange(ctx, nil)
	return purge.State{InForce: state.InForce.Within(history.RangesOf(r.Ranges))}, toStatus(ctx, err)
}

func (s *Server) exchangePurges(ctx context.Context, r *wrapperspb.BytesValue) (purge.State, error) {
	var theirs purge.State
	if err := json.Unmarshal(r.Value, &theirs); err != nil {
		return theirs, status.Error(codes.InvalidArgument, "keelson: "+err.Error())
	}
	state, err := s.cfg.Purges.Exchange(ctx, theirs.Erased)
	return state, toStatus(ctx, err)
}
