package server

import (
	"context"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/eventlog"
)

func (s *authServer) RoleAdd(ctx context.Context, r *pb.AuthRoleAddRequest) (*pb.AuthRoleAddResponse, error) {
	header, err := s.change(ctx, "created a role", map[string]any{"role": r.Name}, func(st *auth.State) ([]eventlog.Record, error) {
		return st.AddRole(r.Name)
	})
	return &pb.AuthRoleAddResponse{Header: header}, err
}

func (s *authServer) RoleDelete(ctx context.Context, r *pb.AuthRoleDeleteRequest) (*pb.AuthRoleDeleteResponse, error) {
	header, err := s.change(ctx, "deleted a role", map[string]any{"role": r.Role}, func(st *auth.State) ([]eventlog.Record, error) {
		return st.DeleteRole(r.Role)
	})
	return &pb.AuthRoleDeleteResponse{Header: header}, err
}

func (s *authServer) RoleGrantPermission(ctx context.Context, r *pb.AuthRoleGrantPermissionRequest) (*pb.AuthRoleGrantPermissionResponse, error) {
	fields := map[string]any{"role": r.Name, "permission": r.Perm.GetPermType().String(), "key": string(r.Perm.GetKey()), "range-end": string(r.Perm.GetRangeEnd())}
	header, err := s.change(ctx, "granted a permission to a role", fields, func(st *auth.State) ([]eventlog.Record, error) {
		return st.GrantPermission(r.Name, r.Perm)
	})
	return &pb.AuthRoleGrantPermissionResponse{Header: header}, err
}

func (s *authServer) RoleRevokePermission(ctx context.Context, r *pb.AuthRoleRevokePermissionRequest) (*pb.AuthRoleRevokePermissionResponse, error) {
	fields := map[string]any{"role": r.Role, "key": string(r.Key), "range-end": string(r.RangeEnd)}
	header, err := s.change(ctx, "revoked a permission on range", fields, func(st *auth.State) ([]eventlog.Record, error) {
		return st.RevokePermission(r.Role, r.Key, r.RangeEnd)
	})
	return &pb.AuthRoleRevokePermissionResponse{Header: header}, err
}

func (s *authServer) RoleList(ctx context.Context, _ *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	header, st, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	return &pb.AuthRoleListResponse{Header: header, Roles: st.Roles()}, nil
}

// RoleGet shows the role root with a right on all keys, whatever was granted to it.
func (s *authServer) RoleGet(ctx context.Context, r *pb.AuthRoleGetRequest) (*pb.AuthRoleGetResponse, error) {
	header, st, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	role, ok := st.Role(r.Role)
	if !ok {
		return nil, toStatus(ctx, auth.ErrRoleNotFound)
	}
	perms := role.Permissions
	if r.Role == auth.Root {
		perms = []*authpb.Permission{{PermType: authpb.Permission_READWRITE, RangeEnd: []byte{0}}}
	}
	return &pb.AuthRoleGetResponse{Header: header, Perm: perms}, nil
}
