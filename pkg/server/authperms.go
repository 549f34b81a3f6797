package server

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/types"

	"github.com/keelson-io/keelson/internal/auth"
)

// permissions describes what callers of a method need while authentication is enabled.
type permissions struct {
	// needs adds what a request needs. nil means nothing: even a bad token is accepted.
	needs func(req any, ask *auth.Request)
	// validate rejects what etcd rejects before it identifies the caller. It may be nil.
	validate func(s *Server, req any) error
	// checkedByStore means that the store checks the permissions on the state it serves
	// from. Otherwise they are checked before the handler, and again by recheckAuth.
	checkedByStore bool
}

// The permissions for methods without keys.
var (
	// unchecked: anybody may call the method, even with a bad token.
	unchecked = &permissions{}
	// delegated: the service makes requests in the caller's name, and these are checked.
	delegated = &permissions{}
	// perWatch: each watch is checked separately: see authorizeWatch.
	perWatch = &permissions{}

	anyone   = level(auth.Anyone)
	anyUser  = level(auth.AnyUser)
	rootRole = level(auth.RootRole)
)

func level(l auth.Level) *permissions {
	return &permissions{needs: func(_ any, ask *auth.Request) { ask.Level = l }}
}

// needs makes a column of the table from a rule for requests of type Q.
func needs[Q any](rule func(*Q, *auth.Request)) *permissions {
	return &permissions{needs: func(req any, ask *auth.Request) { rule(req.(*Q), ask) }}
}

// validated adds a validation of the request that runs before the permission check.
func validated[Q any](check func(*Q) error, r *permissions) *permissions {
	return &permissions{needs: r.needs, checkedByStore: r.checkedByStore, validate: func(_ *Server, req any) error { return check(req.(*Q)) }}
}

// keyPerms returns permissions on keys, which the store checks.
func keyPerms[Q any](check func(*Q) error, rule func(*Q, *auth.Request)) *permissions {
	r := validated(check, needs(rule))
	r.checkedByStore = true
	return r
}

func rangePerms(r *pb.RangeRequest, ask *auth.Request) {
	ask.Read = true
	if r.Revision > 0 && (ask.ReadsAt == 0 || r.Revision < ask.ReadsAt) {
		ask.ReadsAt = r.Revision
	}
	ask.Keys = append(ask.Keys, auth.Access{Key: r.Key, End: r.RangeEnd})
}

func watchPerms(r *pb.WatchCreateRequest, ask *auth.Request) {
	ask.Keys = append(ask.Keys, auth.Access{Key: r.Key, End: r.RangeEnd})
}

func putPerms(r *pb.PutRequest, ask *auth.Request) {
	ask.TakesSpace = true
	ask.Keys = append(ask.Keys, auth.Access{Key: r.Key, Write: true})
	if r.PrevKv {
		ask.Keys = append(ask.Keys, auth.Access{Key: r.Key})
	}
	if r.Lease != 0 { // the lease may delete this key and all its other keys
		ask.Leases, ask.LeaseWrite = append(ask.Leases, r.Lease), true
	}
}

func deletePerms(r *pb.DeleteRangeRequest, ask *auth.Request) {
	ask.Keys = append(ask.Keys, auth.Access{Key: r.Key, End: r.RangeEnd, Write: true})
	if r.PrevKv {
		ask.Keys = append(ask.Keys, auth.Access{Key: r.Key, End: r.RangeEnd})
	}
}

// txnPerms requires the permissions for both branches, whichever is taken.
func txnPerms(r *pb.TxnRequest, ask *auth.Request) {
	for _, c := range r.Compare {
		ask.Keys = append(ask.Keys, auth.Access{Key: c.Key, End: c.RangeEnd})
	}
	for _, branch := range [][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range branch {
			switch op := op.Request.(type) {
			case *pb.RequestOp_RequestRange:
				rangePerms(op.RequestRange, ask)
			case *pb.RequestOp_RequestPut:
				putPerms(op.RequestPut, ask)
			case *pb.RequestOp_RequestDeleteRange:
				deletePerms(op.RequestDeleteRange, ask)
			case *pb.RequestOp_RequestTxn:
				txnPerms(op.RequestTxn, ask)
			}
		}
	}
	ask.Read = isReadOnly(r)
}

func txnKeyPerms() *permissions {
	r := needs(txnPerms)
	r.checkedByStore = true
	r.validate = func(s *Server, req any) error { return checkTxn(req.(*pb.TxnRequest), s.cfg.MaxTxnOps) }
	return r
}

func revokePerms(r *pb.LeaseRevokeRequest, ask *auth.Request) { leasePerms(r.ID, ask) }

func keepAlivePerms(r *pb.LeaseKeepAliveRequest, ask *auth.Request) { leasePerms(r.ID, ask) }

func leasePerms(id int64, ask *auth.Request) {
	ask.Level, ask.Leases, ask.LeaseWrite = auth.AnyUser, []int64{id}, true
}

func timeToLivePerms(r *pb.LeaseTimeToLiveRequest, ask *auth.Request) {
	ask.Level = auth.AnyUser
	if r.Keys {
		ask.Leases = []int64{r.ID}
	}
}

func leasesPerms(_ *pb.LeaseLeasesRequest, ask *auth.Request) {
	ask.Level, ask.AllLeases = auth.AnyUser, true
}

func listsAlarms(r *pb.AlarmRequest) bool { return r.Action == pb.AlarmRequest_GET }

func alarmPerms(r *pb.AlarmRequest, ask *auth.Request) {
	ask.Level = auth.RootRole
	if listsAlarms(r) {
		ask.Level = auth.AnyUser
	}
}

func checkMemberURLs(r *pb.MemberAddRequest) error {
	if _, err := types.NewURLs(r.PeerURLs); err != nil {
		return rpctypes.ErrGRPCMemberBadURLs
	}
	return nil
}

func userGetPerms(r *pb.AuthUserGetRequest, ask *auth.Request) {
	ask.Level, ask.AboutUser = auth.RootRole, r.Name
}

func roleGetPerms(r *pb.AuthRoleGetRequest, ask *auth.Request) {
	ask.Level, ask.AboutRole = auth.RootRole, r.Role
}

func checkNewPassword(r *pb.AuthUserAddRequest) error {
	if r.Options.GetNoPassword() {
		return nil
	}
	return auth.CheckPassword(r.Password)
}

func checkChangedPassword(r *pb.AuthUserChangePasswordRequest) error {
	return auth.CheckPassword(r.Password)
}
