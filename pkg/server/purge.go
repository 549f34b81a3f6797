package server

import (
	"cmp"
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/format/purge"
	"github.com/keelson-io/keelson/internal/history"
	"github.com/keelson-io/keelson/pkg/auth"
	"github.com/keelson-io/keelson/pkg/historypb"
)

// purgeServer is the gRPC Purge service, which etcd does not have.
type purgeServer struct {
	*Server
	historypb.UnsafePurgeServer
}

// Purge compacts the store and records the purge, which each server then carries out. It uses
// only etcd's requests, so the leader may be of any release.
func (s *purgeServer) Purge(ctx context.Context, r *historypb.PurgeRequest) (*historypb.PurgeResponse, error) {
	if err := checkPurge(r); err != nil {
		return nil, err
	}
	log := s.log.WithField("user", auth.UserOf(ctx)).WithField("remote-addr", addressOf(ctx))
	ctx = auth.Internal(ctx)
	kv := &kvServer{Server: s.Server}
	for {
		p, err := s.planPurge(ctx, r)
		if err != nil {
			return nil, err
		}
		key, value := p.Encode()
		if len(value) > maxPurgeBytes {
			return nil, errPurgeTooLarge
		}
		_, err = callInternal(ctx, s.Server, pb.KV_Compact_FullMethodName, &pb.CompactionRequest{Revision: p.Revision}, kv.Compact)
		if err != nil && !errors.Is(err, rpctypes.ErrGRPCCompacted) {
			return nil, err
		}
		resp, err := callInternal(ctx, s.Server, pb.KV_Txn_FullMethodName, &pb.TxnRequest{
			// A concurrent purge of the same keys may cover more.
			Compare: []*pb.Compare{{Key: key, Target: pb.Compare_MOD, Result: pb.Compare_LESS, TargetUnion: &pb.Compare_ModRevision{ModRevision: p.Revision + 1}}},
			Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: value}}}},
		}, kv.Txn)
		if err != nil {
			return nil, err
		}
		if resp.Succeeded {
			log.WithField("revision", resp.Header.Revision).WithField("first-key", p.Ranges[0].From).Info("a purge was requested")
			return &historypb.PurgeResponse{Revision: resp.Header.Revision}, nil
		}
	}
}

// maxPurgeBytes is enough for 90,000 current keys.
const maxPurgeBytes = 1 << 20

var errPurgeTooLarge = status.Error(codes.InvalidArgument, "keelson: too many keys for one purge: select one type or namespace at a time")

// planPurge returns the purge that spares the current versions.
func (s *Server) planPurge(ctx context.Context, r *historypb.PurgeRequest) (*purge.Purge, error) {
	if err := s.fence(ctx); err != nil {
		return nil, err
	}
	p := &purge.Purge{Ranges: history.RangesOf(r.Ranges), Time: time.Now()}
	list := new(pb.TxnRequest)
	for _, keys := range p.Ranges {
		get := &pb.RangeRequest{Key: []byte(keys.From), RangeEnd: []byte(cmp.Or(keys.End, "\x00")), KeysOnly: true}
		list.Success = append(list.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: get}})
	}
	current, err := callStore(ctx, s.data, Store.ReadTxn, list)
	if err != nil {
		return nil, toStatus(ctx, err)
	}
	p.Revision = current.Header.Revision
	for _, part := range current.Responses {
		for _, kv := range part.GetResponseRange().GetKvs() {
			p.Spare(string(kv.Key), kv.ModRevision)
		}
	}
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
