package server

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/types"

	"github.com/keelson-io/keelson/pkg/auth"
)

// rights are what the callers of a method need while authentication is on.
type rights struct {
	// needs adds what a request needs. nil means nothing: even a bad token is accepted.
	needs func(req any, ask *auth.Request)
	// form refuses what etcd refuses before it identifies the caller; nil means nothing.
	form func(s *Server, req any) error
	// onData means that the store checks the rights, on the state from which it answers.
	// Otherwise they are checked before the request is handled, and again by onSameState.
	onData bool
}

// The rights for methods without keys.
var (
	// unchecked: anybody may call the method, even with a bad token.
	unchecked = &rights{}
	// asItsCaller: the service makes requests in the caller's name, and these are checked.
	asItsCaller = &rights{}
	// atCreation: each watch is checked separately: see mayWatch.
	atCreation = &rights{}

	anyone   = level(auth.Anyone)
	anyUser  = level(auth.AnyUser)
	rootRole = level(auth.RootRole)
)

func level(l auth.Level) *rights {
	return &rights{needs: func(_ any, ask *auth.Request) { ask.Level = l }}
}

// needs makes a column of the table from a rule for requests of type Q.
func needs[Q any](rule func(*Q, *auth.Request)) *rights {
	return &rights{needs: func(req any, ask *auth.Request) { rule(req.(*Q), ask) }}
}

// after adds a check of the request that comes before r.
func after[Q any](check func(*Q) error, r *rights) *rights {
	return &rights{needs: r.needs, onData: r.onData, form: func(_ *Server, req any) error { return check(req.(*Q)) }}
}

// onKeys are rights on keys, which may change until the request is answered.
func onKeys[Q any](check func(*Q) error, rule func(*Q, *auth.Request)) *rights {
	r := after(check, needs(rule))
	r.onData = true
	return r
}

func rangeRights(r *pb.RangeRequest, ask *auth.Request) {
	ask.Read = true
	ask.Keys = append(ask.Keys, auth.Access{Key: r.Key, End: r.RangeEnd})
}

func watchRights(r *pb.WatchCreateRequest, ask *auth.Request) {
	ask.Keys = append(ask.Keys, auth.Access{Key: r.Key, End: r.RangeEnd})
}

func putRights(r *pb.PutRequest, ask *auth.Request) {
	ask.TakesSpace = true
	ask.Keys = append(ask.Keys, auth.Access{Key: r.Key, Write: true})
	if r.PrevKv {
		ask.Keys = append(ask.Keys, auth.Access{Key: r.Key})
	}
	if r.Lease != 0 { // the lease may delete this key and all its other keys
		ask.Leases, ask.LeaseWrite = append(ask.Leases, r.Lease), true
	}
}

func deleteRights(r *pb.DeleteRangeRequest, ask *auth.Request) {
	ask.Keys = append(ask.Keys, auth.Access{Key: r.Key, End: r.RangeEnd, Write: true})
	if r.PrevKv {
		ask.Keys = append(ask.Keys, auth.Access{Key: r.Key, End: r.RangeEnd})
	}
}

// txnRights are the rights for both branches, whichever is taken.
func txnRights(r *pb.TxnRequest, ask *auth.Request) {
	for _, c := range r.Compare {
		ask.Keys = append(ask.Keys, auth.Access{Key: c.Key, End: c.RangeEnd})
	}
	for _, branch := range [][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range branch {
			switch op := op.Request.(type) {
			case *pb.RequestOp_RequestRange:
				rangeRights(op.RequestRange, ask)
			case *pb.RequestOp_RequestPut:
				putRights(op.RequestPut, ask)
			case *pb.RequestOp_RequestDeleteRange:
				deleteRights(op.RequestDeleteRange, ask)
			case *pb.RequestOp_RequestTxn:
				txnRights(op.RequestTxn, ask)
			}
		}
	}
	ask.Read = isReadOnly(r)
}

func onTxn() *rights {
	r := needs(txnRights)
	r.onData = true
	r.form = func(s *Server, req any) error { return checkTxn(req.(*pb.TxnRequest), s.cfg.MaxTxnOps) }
	return r
}

func revokeRights(r *pb.LeaseRevokeRequest, ask *auth.Request) { leaseRights(r.ID, ask) }

func keepAliveRights(r *pb.LeaseKeepAliveRequest, ask *auth.Request) { leaseRights(r.ID, ask) }

func leaseRights(id int64, ask *auth.Request) {
	ask.Level, ask.Leases, ask.LeaseWrite = auth.AnyUser, []int64{id}, true
}

func timeToLiveRights(r *pb.LeaseTimeToLiveRequest, ask *auth.Request) {
	ask.Level = auth.AnyUser
	if r.Keys {
		ask.Leases = []int64{r.ID}
	}
}

func leasesRights(_ *pb.LeaseLeasesRequest, ask *auth.Request) {
	ask.Level, ask.AllLeases = auth.AnyUser, true
}

func listsAlarms(r *pb.AlarmRequest) bool { return r.Action == pb.AlarmRequest_GET }

func alarmRights(r *pb.AlarmRequest, ask *auth.Request) {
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

func userGetRights(r *pb.AuthUserGetRequest, ask *auth.Request) {
	ask.Level, ask.AboutUser = auth.RootRole, r.Name
}

func roleGetRights(r *pb.AuthRoleGetRequest, ask *auth.Request) {
	ask.Level, ask.AboutRole = auth.RootRole, r.Role
}

func checkNewPassword(r *pb.AuthUserAddRequest) error {
	if r.Options.GetNoPassword() {
		return nil
	}
	return auth.CheckPassword(r.Password)
}

func checkOtherPassword(r *pb.AuthUserChangePasswordRequest) error {
	return auth.CheckPassword(r.Password)
}
