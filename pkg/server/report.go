package server

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/health"
)

// registerReport registers the service behind keelson status, which etcd does not have.
func (s *Server) registerReport(g grpc.ServiceRegistrar) {
	handler := func(ctx context.Context, req any) (any, error) {
		return s.report(ctx, req.(*wrapperspb.BoolValue).GetValue())
	}
	g.RegisterService(&grpc.ServiceDesc{
		ServiceName: health.Service,
		HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{{MethodName: "Report", Handler: func(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
			req := new(wrapperspb.BoolValue)
			if err := decode(req); err != nil {
				return nil, err
			}
			return intercept(ctx, req, &grpc.UnaryServerInfo{Server: s, FullMethod: health.Method}, handler)
		}}},
	}, s)
}

func (s *Server) report(ctx context.Context, alone bool) (*wrapperspb.BytesValue, error) {
	if s.cfg.Report == nil {
		return nil, unimplemented("this server makes no health reports")
	}
	before := s.data.Newest().Store.Auth()
	tenant, err := s.reportTenant(ctx)
	if err != nil {
		return nil, err
	}
	report, err := s.cfg.Report(ctx, alone, tenant)
	if err != nil {
		return nil, toStatus(ctx, err)
	}
	if s.data.Newest().Store.Auth() != before { // the node has caught up while it made the report
		if now, err := s.reportTenant(ctx); err != nil {
			return nil, err
		} else if now != tenant {
			return nil, toStatus(ctx, auth.ErrOldRevision)
		}
	}
	return wrapperspb.Bytes(report), nil
}

// reportMethod holds the permissions for a report: those for etcd's Status and MemberList.
var reportMethod = &method{name: health.Method, perms: anyUser}

// reportTenant returns the caller's name, or "" if the caller may learn of all users. It accepts
// a password, since a login needs a majority.
func (s *Server) reportTenant(ctx context.Context) (string, error) {
	now := s.data.Newest().Store.Auth()
	if !now.Enabled() {
		return "", nil
	}
	var user string
	users, passwords := metadata.ValueFromIncomingContext(ctx, health.UserKey), metadata.ValueFromIncomingContext(ctx, health.PasswordKey)
	if len(users) == 1 && len(passwords) == 1 {
		if s.authn.kind == auth.NoTokens { // passwords are turned off
			return "", toStatus(ctx, auth.ErrFailed)
		}
		user = users[0]
		if _, err := s.comparePassword(ctx, now, user, passwords[0]); err != nil {
			return "", toStatus(ctx, err)
		}
	} else {
		asked, _, err := s.authorize(ctx, reportMethod, nil)
		if err != nil {
			return "", err
		}
		caller := auth.RequestOf(asked)
		if caller == nil || auth.IsInternal(asked) {
			return "", nil
		}
		user = caller.User
	}
	switch {
	case user == "":
		return "", toStatus(ctx, auth.ErrFailed)
	case now.HasRole(user, auth.Root):
		return "", nil
	}
	return user, nil
}
