package server

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/lease"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/pkg/watch"
)

// statuses maps the errors of the packages below to etcd's statuses. The first one that
// errors.Is finds counts. Clients compare the texts, so each text is etcd's own.
//
// A write with an unknown outcome must differ from one that did not happen. etcd's
// clients take "request timed out" as unknown, and "no leader" as not done.
var statuses = []struct {
	sentinel error
	status   error
}{
	{store.ErrUnknownOutcome, rpctypes.ErrGRPCTimeout},
	{store.ErrTimeout, rpctypes.ErrGRPCTimeout},
	{store.ErrCompacted, rpctypes.ErrGRPCCompacted},
	{store.ErrFutureRev, rpctypes.ErrGRPCFutureRev},
	{store.ErrTooManyKeys, errTooManyKeys},
	{store.ErrKeyNotFound, rpctypes.ErrGRPCKeyNotFound},
	{store.ErrLeaseNotFound, rpctypes.ErrGRPCLeaseNotFound},
	{store.ErrLeaseExists, rpctypes.ErrGRPCLeaseExist},
	{store.ErrTooManyLeases, errTooManyLeases},
	{store.ErrNoSpace, rpctypes.ErrGRPCNoSpace},
	{store.ErrCorruptAlarm, rpctypes.ErrGRPCCorrupt},
	{store.ErrUnavailable, rpctypes.ErrGRPCNoLeader},
	{store.ErrStopped, rpctypes.ErrGRPCStopped},
	{auth.ErrNotEnabled, rpctypes.ErrGRPCAuthNotEnabled},
	{auth.ErrNoRootUser, rpctypes.ErrGRPCRootUserNotExist},
	{auth.ErrNoRootRole, rpctypes.ErrGRPCRootRoleNotExist},
	{auth.ErrUserEmpty, rpctypes.ErrGRPCUserEmpty},
	{auth.ErrUserExists, rpctypes.ErrGRPCUserAlreadyExist},
	{auth.ErrUserNotFound, rpctypes.ErrGRPCUserNotFound},
	{auth.ErrRoleEmpty, rpctypes.ErrGRPCRoleEmpty},
	{auth.ErrRoleExists, rpctypes.ErrGRPCRoleAlreadyExist},
	{auth.ErrRoleNotFound, rpctypes.ErrGRPCRoleNotFound},
	{auth.ErrRoleNotGranted, rpctypes.ErrGRPCRoleNotGranted},
	{auth.ErrPermissionNotGiven, rpctypes.ErrGRPCPermissionNotGiven},
	{auth.ErrPermissionNotGranted, rpctypes.ErrGRPCPermissionNotGranted},
	{auth.ErrPermissionDenied, rpctypes.ErrGRPCPermissionDenied},
	{auth.ErrFailed, rpctypes.ErrGRPCAuthFailed},
	{auth.ErrInvalidToken, rpctypes.ErrGRPCInvalidAuthToken},
	{auth.ErrInvalidManagement, rpctypes.ErrGRPCInvalidAuthMgmt},
	{auth.ErrOldRevision, rpctypes.ErrGRPCAuthOldRevision},
	{auth.ErrNameTooLong, status.Error(codes.InvalidArgument, auth.ErrNameTooLong.Error())},
	{auth.ErrTooManyAttempts, status.Error(codes.ResourceExhausted, auth.ErrTooManyAttempts.Error())},
	{lease.ErrNotFound, rpctypes.ErrGRPCLeaseNotFound},
	{lease.ErrNotPrimary, rpctypes.ErrGRPCNoLeader},
	{watch.ErrStopped, rpctypes.ErrGRPCStopped},
	{eventlog.ErrUnknown, rpctypes.ErrGRPCTimeout},
	{eventlog.ErrCompacted, rpctypes.ErrGRPCCompacted},
	{eventlog.ErrCorrupt, rpctypes.ErrGRPCCorrupt},
	{eventlog.ErrFailed, rpctypes.ErrGRPCStopped},
	{eventlog.ErrClosed, rpctypes.ErrGRPCStopped},
}

// errTooManyKeys is keelson's own: etcd would execute the transaction.
var errTooManyKeys = status.Error(codes.ResourceExhausted, "keelson: the ranges of the transaction go through too many keys: narrow them, or split the transaction if it need not be atomic")

// errTooManyLeases is keelson's own: etcd has no limit.
var errTooManyLeases = status.Error(codes.ResourceExhausted, "keelson: this user has too many leases: revoke those that are not used, or give the server more memory")

// errLostWrites is keelson's own. Its code is not Unavailable, with which etcd's client repeats grants, revokes and alarms.
var errLostWrites = status.Error(codes.Aborted,
	"keelson: the database has lost acknowledged writes, on which this request may depend: read the data again before you repeat it")

// errBackupOverdue is keelson's own. The write has had no effect.
var errBackupOverdue = status.Error(codes.Unavailable,
	"keelson: writes are refused until the continuous backup has caught up, because they could be lost: run keelson status")

// errTransferTimeout is etcd's, which has no variable for it that clients can use.
var errTransferTimeout = status.Error(codes.Unknown, "etcdserver: request timed out, leader transfer took too long")

// toStatus returns the gRPC status of err. ctx is the client's context: if it has not
// ended, a deadline that passed was the server's own.
func toStatus(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return status.FromContextError(ctx.Err()).Err()
	}
	for _, s := range statuses {
		if errors.Is(err, s.sentinel) {
			return s.status
		}
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return rpctypes.ErrGRPCTimeout
	case errors.Is(err, context.Canceled):
		return rpctypes.ErrGRPCCanceled
	}
	if _, ok := status.FromError(err); ok { // from a Cluster, or from a stream that could not send
		return err
	}
	return status.Error(codes.Unknown, err.Error())
}

// codeOf returns the code that gRPC sends for a handler's error.
func codeOf(err error) codes.Code {
	if err == nil {
		return codes.OK
	}
	if st, ok := status.FromError(err); ok {
		return st.Code()
	}
	return status.FromContextError(err).Code()
}

// unimplemented is the answer to requests for something that etcd has and keelson does
// not.
func unimplemented(what string) error {
	return status.Error(codes.Unimplemented, "keelson: "+what)
}
