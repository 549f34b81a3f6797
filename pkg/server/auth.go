package server

import (
	"context"
	"encoding/base64"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/store"
)

// authServer is the gRPC Auth service. Each change is a record of the log, which
// package auth makes.
type authServer struct {
	*Server
	pb.UnsafeAuthServer // a method that is new in etcd fails to compile
}

// change changes users and roles, and logs what was done.
func (s *authServer) change(ctx context.Context, done string, fields map[string]any, change func(*auth.State) ([]eventlog.Record, error)) (*pb.ResponseHeader, error) {
	changed := false
	result, err := s.commitAuthChange(ctx, func(st *auth.State) (records []eventlog.Record, err error) {
		records, err = change(st)
		changed = len(records) > 0
		return records, err
	})
	if err != nil {
		return nil, toStatus(ctx, err)
	}
	if changed {
		s.log.WithFields(fields).Info(done)
	}
	return s.header(result.Revision), nil
}

// commitAuthChange commits the records that change returns.
func (s *Server) commitAuthChange(ctx context.Context, change func(*auth.State) ([]eventlog.Record, error)) (store.AuthChanged, error) {
	bounded, cancel := s.withWriteTimeout(ctx)
	defer cancel()
	return callWrite(bounded, s, Store.ChangeAuth, change)
}

// read returns a header, and the users and roles after every change that was
// acknowledged before the request.
func (s *authServer) read(ctx context.Context) (*pb.ResponseHeader, *auth.State, error) {
	header, err := s.fencedHeader(ctx)
	if err != nil {
		return nil, nil, err
	}
	return header, s.data.Newest().Store.Auth(), nil
}

func (s *authServer) AuthStatus(ctx context.Context, _ *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	header, st, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	return &pb.AuthStatusResponse{Header: header, Enabled: st.Enabled(), AuthRevision: uint64(st.Revision())}, nil
}

func (s *authServer) AuthEnable(ctx context.Context, _ *pb.AuthEnableRequest) (*pb.AuthEnableResponse, error) {
	header, err := s.change(ctx, "enabled authentication", nil, (*auth.State).Enable)
	return &pb.AuthEnableResponse{Header: header}, err
}

func (s *authServer) AuthDisable(ctx context.Context, _ *pb.AuthDisableRequest) (*pb.AuthDisableResponse, error) {
	header, err := s.change(ctx, "disabled authentication", nil, (*auth.State).Disable)
	return &pb.AuthDisableResponse{Header: header}, err
}

// hasPassword tells a client's login from one that another node passes on. That node
// has already compared the password, and leaves it out.
func hasPassword(r *pb.AuthenticateRequest) bool { return r.Password != "" }

// Authenticate compares the password on the node that gets the request. All nodes know
// a simple token once its login is in the log.
func (s *authServer) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	if by, ok := ctx.Value(forwardedCallerKey{}).(caller); ok {
		return s.login(ctx, r.Name, by.Revision)
	}
	if err := s.fence(ctx); err != nil {
		return nil, err
	}
	for try := 1; ; try++ {
		st := s.data.Newest().Store.Auth()
		if !st.Enabled() && len(metadata.ValueFromIncomingContext(ctx, dryRunKey)) > 0 {
			return s.tryLogin(ctx, st, r)
		}
		if _, err := s.comparePassword(ctx, st, r.Name, r.Password); err != nil {
			return nil, toStatus(ctx, err)
		}
		resp, err := s.token(ctx, st, r.Name)
		if !isOldRevision(err) || try == maxAuthAttempts {
			return resp, err
		}
		if err := s.fence(ctx); err != nil {
			return nil, err
		}
	}
}

// dryRunKey is the metadata with which a client tries its password while authentication is
// off. Without it a login is refused then, whatever the password, as in etcd.
const dryRunKey = "keelson-dry-run"

// tryLogin answers as if authentication were on, but without a token.
func (s *authServer) tryLogin(ctx context.Context, st *auth.State, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	if !hasPassword(r) || s.authn.kind == auth.NoTokens { // etcd's clients do not log in with an empty password
		return nil, toStatus(ctx, auth.ErrFailed)
	}
	if _, err := s.comparePassword(ctx, st.IfEnabled(), r.Name, r.Password); err != nil {
		return nil, toStatus(ctx, err)
	}
	if s.authn.kind == auth.JWT {
		if _, err := s.authn.signer.Sign(r.Name, st.Revision()); err != nil {
			return nil, toStatus(ctx, err)
		}
	}
	return &pb.AuthenticateResponse{Header: s.currentHeader()}, nil
}

// comparePassword is Passwords.Compare for the client of ctx. It logs failures.
func (s *Server) comparePassword(ctx context.Context, st *auth.State, user, password string) (revision int64, err error) {
	revision, err = s.authn.passwords.Compare(ctx, st, user, password, addressOf(ctx))
	// Each compared password gets a log line: these are few. The refused attempts may be
	// thousands a second.
	if err != nil && !errors.Is(err, auth.ErrNotEnabled) && ctx.Err() == nil && (errors.Is(err, auth.ErrFailed) || s.refusalLog.allow(refusalLines, time.Second)) {
		s.log.WithError(err).WithField("user", truncateForLog(user)).WithField("remote-addr", addressOf(ctx)).Warn("invalid authentication was requested")
	}
	return revision, err
}

// token makes a token for a user whose password was right in st.
func (s *authServer) token(ctx context.Context, st *auth.State, user string) (*pb.AuthenticateResponse, error) {
	revision := st.Revision()
	switch s.authn.kind {
	case auth.NoTokens:
		return nil, toStatus(ctx, auth.ErrFailed)
	case auth.JWT:
		token, err := s.authn.signer.SignLogin(st, user)
		if err != nil {
			return nil, toStatus(ctx, err)
		}
		return &pb.AuthenticateResponse{Header: s.currentHeader(), Token: token}, nil
	}
	ctx = auth.WithRequest(ctx, &auth.Request{Caller: auth.Caller{Known: true, User: user, Revision: revision}})
	resp, err := s.routeToLeader(methods[pb.Auth_Authenticate_FullMethodName], func(ctx context.Context, _ any) (any, error) {
		return s.login(ctx, user, revision)
	})(ctx, &pb.AuthenticateRequest{Name: user})
	if err != nil {
		return nil, err
	}
	return resp.(*pb.AuthenticateResponse), nil
}

// login writes a login to the log, and returns its token.
func (s *authServer) login(ctx context.Context, user string, revision int64) (*pb.AuthenticateResponse, error) {
	secret := auth.NewSecret()
	result, err := s.commitAuthChange(auth.Internal(ctx), func(st *auth.State) ([]eventlog.Record, error) {
		return st.Login(user, secret, revision)
	})
	if err != nil {
		return nil, toStatus(ctx, err)
	}
	return &pb.AuthenticateResponse{Header: s.header(result.Revision), Token: auth.Token(secret, result.Position)}, nil
}

func (s *authServer) UserAdd(ctx context.Context, r *pb.AuthUserAddRequest) (*pb.AuthUserAddResponse, error) {
	var hash []byte
	if !r.Options.GetNoPassword() {
		if err := checkNewPassword(r); err != nil {
			return nil, toStatus(ctx, err)
		}
		var err error
		if hash, err = s.authn.passwords.Hash(ctx, r.Password); err != nil {
			return nil, toStatus(ctx, err)
		}
	}
	header, err := s.change(ctx, "added a user", map[string]any{"user": r.Name}, func(st *auth.State) ([]eventlog.Record, error) {
		return st.AddUser(r.Name, hash, r.Options.GetNoPassword())
	})
	return &pb.AuthUserAddResponse{Header: header}, err
}

// UserChangePassword takes a hash from the client if the request has no password.
func (s *authServer) UserChangePassword(ctx context.Context, r *pb.AuthUserChangePasswordRequest) (*pb.AuthUserChangePasswordResponse, error) {
	if err := checkChangedPassword(r); err != nil {
		return nil, toStatus(ctx, err)
	}
	hash, hashErr := base64.StdEncoding.DecodeString(r.HashedPassword)
	if r.Password != "" {
		if hash, hashErr = s.authn.passwords.Hash(ctx, r.Password); hashErr != nil {
			return nil, toStatus(ctx, hashErr)
		}
	}
	header, err := s.change(ctx, "changed a password of a user", map[string]any{"user": r.Name}, func(st *auth.State) ([]eventlog.Record, error) {
		if u, ok := st.User(r.Name); ok && !u.NoPassword && hashErr != nil {
			return nil, auth.ErrNoPassword
		}
		return st.SetPassword(r.Name, hash)
	})
	return &pb.AuthUserChangePasswordResponse{Header: header}, err
}

func (s *authServer) UserDelete(ctx context.Context, r *pb.AuthUserDeleteRequest) (*pb.AuthUserDeleteResponse, error) {
	header, err := s.change(ctx, "deleted a user", map[string]any{"user": r.Name}, func(st *auth.State) ([]eventlog.Record, error) {
		return st.DeleteUser(r.Name)
	})
	return &pb.AuthUserDeleteResponse{Header: header}, err
}

func (s *authServer) UserGrantRole(ctx context.Context, r *pb.AuthUserGrantRoleRequest) (*pb.AuthUserGrantRoleResponse, error) {
	header, err := s.change(ctx, "granted a role to a user", map[string]any{"user": r.User, "role": r.Role}, func(st *auth.State) ([]eventlog.Record, error) {
		return st.GrantRole(r.User, r.Role)
	})
	return &pb.AuthUserGrantRoleResponse{Header: header}, err
}

func (s *authServer) UserRevokeRole(ctx context.Context, r *pb.AuthUserRevokeRoleRequest) (*pb.AuthUserRevokeRoleResponse, error) {
	header, err := s.change(ctx, "revoked a role from a user", map[string]any{"user": r.Name, "role": r.Role}, func(st *auth.State) ([]eventlog.Record, error) {
		return st.RevokeRole(r.Name, r.Role)
	})
	return &pb.AuthUserRevokeRoleResponse{Header: header}, err
}

func (s *authServer) UserList(ctx context.Context, _ *pb.AuthUserListRequest) (*pb.AuthUserListResponse, error) {
	header, st, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserListResponse{Header: header, Users: st.Users()}, nil
}

func (s *authServer) UserGet(ctx context.Context, r *pb.AuthUserGetRequest) (*pb.AuthUserGetResponse, error) {
	header, st, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	u, ok := st.User(r.Name)
	if !ok {
		return nil, toStatus(ctx, auth.ErrUserNotFound)
	}
	return &pb.AuthUserGetResponse{Header: header, Roles: u.Roles}, nil
}
