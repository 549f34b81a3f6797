package server

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/auth"
)

// checkedStream checks the caller's permissions for each message on a stream, in both
// directions. A message is checked after its content was read, so the check sees every
// change of permissions that precedes the content.
type checkedStream struct {
	grpc.ServerStream
	server *Server
	row    *method
	// newest is the newest request. A handler may wait for the stream's end while another
	// goroutine receives.
	newest atomic.Pointer[allowedRequest]
}

// allowedRequest is a request, and the context that names its caller.
type allowedRequest struct {
	ctx context.Context
	req any
}

// Context implements grpc.ServerStream.
func (c *checkedStream) Context() context.Context {
	if r := c.newest.Load(); r != nil {
		return r.ctx
	}
	return c.ServerStream.Context()
}

// RecvMsg implements grpc.ServerStream.
func (c *checkedStream) RecvMsg(req any) error {
	if err := c.ServerStream.RecvMsg(req); err != nil {
		return err
	}
	return c.allow(req)
}

// allow identifies the caller of req and checks its permissions.
func (c *checkedStream) allow(req any) error {
	// The check comes first even for keys: the store will not see whether the token is old.
	rights := *c.row.perms
	rights.checkedByStore = false
	_, err := c.server.withAuth(c.ServerStream.Context(), &method{name: c.row.name, perms: &rights}, req, func(ctx context.Context, _ any) (any, error) {
		if r := auth.RequestOf(ctx); r != nil {
			ctx = auth.WithRequest(ctx, c.server.data.Newest().Store.Auth().Lasting(r))
		}
		c.newest.Store(&allowedRequest{ctx, req})
		return nil, nil
	})
	return err
}

// SendMsg implements grpc.ServerStream.
func (c *checkedStream) SendMsg(resp any) error {
	ctx := c.Context()
	err := c.server.checkPermissions(ctx)
	if r := c.newest.Load(); r != nil && isOldRevision(err) {
		err = c.allow(r.req) // authentication was turned on, or the token has expired
	} else {
		c.server.logRefused(ctx, ctx, c.row, err)
	}
	if err != nil {
		return err
	}
	return c.ServerStream.SendMsg(resp)
}

// explain returns why the caller is refused, if the store has only said that users or
// roles have changed since the stream began.
func (c *checkedStream) explain(err error) error {
	if r := c.newest.Load(); r != nil && isOldRevision(err) {
		return cmp.Or(c.allow(r.req), err)
	}
	return err
}

// watchMethod holds the permissions needed to create a watch.
var watchMethod = &method{name: pb.Watch_Watch_FullMethodName, perms: needs(watchPerms)}

// authorizeWatch returns the user who creates a watch, or why it is refused. allowed is for
// watch.Request: it fails once the caller loses read permission on the keys, or one of the
// permissions in also. A watch outlives its token, as in etcd.
func (s *Server) authorizeWatch(ctx context.Context, r *pb.WatchCreateRequest, also ...auth.Access) (user string, allowed func() error, err error) {
	var request *auth.Request
	_, err = s.withAuth(ctx, watchMethod, r, func(ctx context.Context, _ any) (any, error) {
		user, request = auth.UserOf(ctx), auth.RequestOf(ctx)
		return nil, nil
	})
	if err != nil {
		return "", nil, err
	}
	now := s.data.Newest().Store.Auth()
	if request == nil { // authentication is off; if it is turned on, a certificate names the user
		request = new(auth.Request)
		if _, sent := tokenOf(ctx); !sent {
			request.Caller = s.certificateCaller(ctx, now.Revision())
		}
		watchPerms(r, request)
	}
	lasting := *now.Lasting(request)
	// The copy of the keys lets go of the request's context.
	lasting.Keys, lasting.Revocable = slices.Concat(request.Keys, also), false
	return user, s.cachedPermissionCheck(&lasting), nil
}

// cachedPermissionCheck returns a check of r that is cheap until users or roles change.
func (s *Server) cachedPermissionCheck(r *auth.Request) func() error {
	var allowedAt atomic.Int64 // an auth revision
	return func() error {
		now := s.data.Newest().Store.Auth()
		if !now.Enabled() || now.Revision() == allowedAt.Load() {
			return nil
		}
		if err := now.Check(r, nil); err != nil {
			return toStatus(context.Background(), err)
		}
		allowedAt.Store(now.Revision())
		return nil
	}
}
