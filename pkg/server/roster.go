package server

import (
	"context"
	"encoding/json"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/keelson-io/keelson/internal/cluster/roster"
)

// registerRoster registers the service behind keelson member, which etcd does not have.
func (s *Server) registerRoster(g grpc.ServiceRegistrar) {
	methods := []grpc.MethodDesc{jsonMethod(s, roster.Method, s.resize)}
	g.RegisterService(&grpc.ServiceDesc{ServiceName: roster.Service, HandlerType: (*any)(nil), Methods: methods}, s)
}

func (s *Server) resize(ctx context.Context, r *wrapperspb.BytesValue) (roster.Roster, error) {
	var to roster.Resize
	if err := json.Unmarshal(r.GetValue(), &to); err != nil {
		return roster.Roster{}, status.Error(codes.InvalidArgument, err.Error())
	}
	if s.cfg.Cluster == nil {
		return roster.Roster{}, unimplemented("this server runs without peers: it has no roster")
	}
	bounded, cancel := s.withTimeout(ctx)
	defer cancel()
	before, err := s.cfg.Cluster.Resize(bounded, to)
	return before, toStatus(ctx, err)
}
