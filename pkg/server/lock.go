package server

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	// This is etcd's own generated code. A second copy with the same protobuf names would
	// panic in a program that also links etcd. It costs one line in go.mod, and only these
	// packages are linked.
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
)

// lockServer is the gRPC Lock service.
type lockServer struct {
	claims
	v3lockpb.UnsafeLockServer // a method that is new in etcd fails to compile
}

// Lock waits until the lease holds the name. A caller without a lease gets a new one.
func (s *lockServer) Lock(ctx context.Context, r *v3lockpb.LockRequest) (*v3lockpb.LockResponse, error) {
	c, err := s.claim(ctx, r.Name, r.Lease, nil)
	if err != nil {
		return nil, toClientError(err)
	}
	if c.first {
		return &v3lockpb.LockResponse{Header: c.header, Key: c.key}, nil
	}
	var held *pb.RangeResponse
	if err = s.wait(ctx, c); err == nil {
		held, err = s.read(ctx, &pb.RangeRequest{Key: c.key})
	}
	if err != nil {
		s.release(ctx, c)
		return nil, toClientError(err)
	}
	if len(held.Kvs) == 0 { // the lease ended meanwhile
		return nil, errSessionExpired
	}
	return &v3lockpb.LockResponse{Header: held.Header, Key: c.key}, nil
}

// Unlock deletes a key that Lock returned.
func (s *lockServer) Unlock(ctx context.Context, r *v3lockpb.UnlockRequest) (*v3lockpb.UnlockResponse, error) {
	resp, err := callInternal(ctx, s.Server, pb.KV_DeleteRange_FullMethodName, &pb.DeleteRangeRequest{Key: r.Key}, s.kv.DeleteRange)
	if err != nil {
		return nil, toClientError(err)
	}
	return &v3lockpb.UnlockResponse{Header: resp.Header}, nil
}
