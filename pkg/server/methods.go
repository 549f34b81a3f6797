package server

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/cluster/forward"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/purge"
)

// A request takes these steps, in this order. The columns of the table below
// say what a step does with the requests of a method.
//
//	step            what it does                                   columns
//	Unmarshal       decodes the request (codec.go)
//	interceptUnary  counts it, and logs it if it was slow          changes, blocking
//	reject          refuses it on a learner, or if the client      learner, patient
//	                requires a leader and there is none
//	BackupOverdue   refuses a write that would not reach the       as for guardWrite
//	                backup of a server without a volume
//	guardWrite      refuses a write in a long outage of a shared   changes, reads, sideEffects,
//	                database, or after lost writes (database.go)   survivesLoss
//	routeRead       lets the leader answer it instead, while       relayed
//	                this node is behind (relay.go)
//	beforeAuth      looks for lockouts, if authentication is off   withoutAuth
//	                (authenable.go)
//	withAuth        checks the caller's permissions, if            perms
//	                authentication is on (authcheck.go)
//	admit           refuses a large request if memory is short;    size, large
//	                a large response waits for it (budget.go)
//	routeToLeader   forwards it to the leader, and waits until     leader, local, framed, noTimeout,
//	                this node has applied the result               once, afterForward, changes, takesSpace
//	recheckAuth     checks the permissions again, on the state     perms, changes, reads,
//	                that the handler uses (authcheck.go)           sideEffects
//	handler         validates it (validate.go) and serves it
//	Marshal         encodes the response, and releases its
//	                memory once it is sent
//
// The leader takes the same steps with a forwarded request. Streams are counted, then
// rejected, relayed or handled. Their permissions are checked for every message in either direction
// (authstream.go).

// serve takes the steps from reject to the handler.
func (s *Server) serve(ctx context.Context, m *method, req any, handler grpc.UnaryHandler) (any, error) {
	ctx, span := traceRequest(ctx, req)
	defer span.End()
	if err := s.reject(ctx, m, req); err != nil {
		return nil, err
	}
	if s.cfg.BackupOverdue != nil && s.cfg.BackupOverdue() && m.writes(req) && !m.survivesLoss { // readers must be able to log in
		return nil, errBackupOverdue
	}
	if s.cfg.Database != nil && m.writes(req) {
		return s.guardWrite(ctx, m, func(ctx context.Context) (any, error) { return s.serveHere(ctx, m, req, handler) })
	}
	if s.mayRelay(ctx, m, req) {
		return s.routeRead(ctx, m, req, func(ctx context.Context) (any, error) { return s.serveHere(ctx, m, req, handler) })
	}
	return s.serveHere(ctx, m, req, handler)
}

// serveHere takes the steps from withAuth to the handler.
func (s *Server) serveHere(ctx context.Context, m *method, req any, handler grpc.UnaryHandler) (any, error) {
	if m.perms.needs == nil || !s.authEnabled() {
		if err := s.beforeAuth(ctx, m, req); err != nil {
			return nil, err
		}
		resp, err := s.admit(ctx, m, req, s.routeToLeader(m, handler))
		if !isOldRevision(err) || m.perms.needs == nil {
			return resp, err
		}
	}
	return s.withAuth(ctx, m, req, func(ctx context.Context, req any) (any, error) {
		return s.admit(ctx, m, req, s.routeToLeader(m, handler))
	})
}

func (s *Server) interceptUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	start := time.Now()
	r := s.rpcs.method(info.FullMethod)
	r.started.Add(1)
	r.received.Add(1)
	resp, err := s.serve(ctx, r.row, req, handler)
	if err == nil {
		r.sent.Add(1)
	}
	took := time.Since(start)
	r.done(err, took)
	s.logIfSlow(ctx, r, req, resp, took, err)
	return resp, err
}

func (s *Server) interceptStream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	start := time.Now()
	r := s.rpcs.method(info.FullMethod)
	r.started.Add(1)
	err := s.rejectOnLearner(r.row, nil)
	if err == nil {
		err = s.serveWhileLeaderExists(stream, r.row, func(led grpc.ServerStream) error {
			return s.routeStream(countingStream{led, r}, r.row, func(routed grpc.ServerStream) error {
				if r.row.perms.needs == nil {
					return handler(srv, routed)
				}
				// It must wrap routed, whose context is fixed before a request names the caller.
				checked := &checkedStream{ServerStream: routed, server: s, row: r.row}
				return checked.explain(handler(srv, checked))
			})
		})
	}
	r.done(err, time.Since(start))
	return err
}

// method is a row of the table. A column that is left out means no.
type method struct {
	name string // the full name, which is the row's key

	perms        *permissions            // what callers need; every row must have it
	withoutAuth  step                    // what the client's own server checks while authentication is off
	learner      requests                // that a learner answers; it refuses all others
	patient      requests                // for which a short outage of the database is no loss of the leader
	relayed      requests                // reads that the leader answers while this node is behind
	size         func(req any) int       // roughly the memory that a request takes; nil: requests are always small
	large        requests                // whose responses reserve memory if they are large; writes of one key never wait for it
	leader       func() forward.Response // makes a response for the leader to fill; nil: every node answers requests itself
	local        requests                // that every node answers itself all the same
	framed       *framed                 // how small requests travel to the leader together; nil: each is a gRPC call of its own
	noTimeout    requests                // that are exempt from the request timeout
	once         bool                    // forwarded requests get a ticket; only for the services KV and Lease
	afterForward step                    // what another node than the leader still does before it answers
	changes      change                  // what requests change
	reads        requests                // that only read, although the method has changes
	sideEffects  bool                    // requests have an effect outside the store, which a refusal cannot undo
	survivesLoss bool                    // requests rely on no earlier write, so they are served after lost writes
	takesSpace   bool                    // requests may use up the quota
	blocking     bool                    // requests wait for other clients: they are slow by design
}

// requests selects some of a method's requests; nil selects none. For a stream, req is
// nil.
type requests func(req any) bool

func (r requests) has(req any) bool { return r != nil && r(req) }

// step is something that this node does with a request.
type step func(ctx context.Context, s *Server, req any) error

func (m *method) bytes(req any) int {
	if m.size == nil {
		return 0
	}
	return m.size(req)
}

// onlyReads reports whether req changes nothing, in the store or elsewhere.
func (m *method) onlyReads(req any) bool {
	if m.changes == nothing {
		return !m.sideEffects
	}
	return m.reads.has(req)
}

// writes reports whether req may change something, also through requests of its own service.
func (m *method) writes(req any) bool {
	if m.perms == delegated {
		return !m.reads.has(req)
	}
	return !m.onlyReads(req) && !m.relayed.has(req)
}

// change is what the requests of a method change. etcd's metrics call requests that
// change something proposals.
type change int

const (
	nothing   change = iota // or only the members
	keys                    // a node shows the change once it has reached the revision of the response
	otherData               // leases, alarms, the compacted revision, users: the revision may stay the same
)

// methods is the table. Each method of each service has a row: Register panics if one
// has none.
var methods = named(map[string]*method{
	pb.KV_Range_FullMethodName: {perms: keyPerms(checkRange, rangePerms), learner: of((*pb.RangeRequest).GetSerializable),
		size: of(rangeBytes), large: always, relayed: always, patient: of(isCurrentList)},
	pb.KV_RangeStream_FullMethodName: {perms: keyPerms(checkRangeStream, rangePerms), relayed: always, patient: always},
	pb.KV_Put_FullMethodName: {perms: keyPerms(checkPut, putPerms), size: of(putBytes), leader: empty[pb.PutResponse],
		framed: inFrames(forward.Put, (*kvServer).Put), once: true, changes: keys, takesSpace: true},
	pb.KV_DeleteRange_FullMethodName: {perms: keyPerms(checkDelete, deletePerms), size: of(deleteBytes), large: of(isLargeDelete), leader: empty[pb.DeleteRangeResponse],
		framed: inFrames(forward.DeleteRange, (*kvServer).DeleteRange), once: true, changes: keys},
	pb.KV_Txn_FullMethodName: {perms: txnKeyPerms(), size: of(txnBytes), large: of(isLargeTxn), leader: empty[pb.TxnResponse], local: of(isReadOnly),
		framed: inFrames(forward.Txn, (*kvServer).Txn), once: true, changes: keys, takesSpace: true, relayed: of(isReadOnly)},
	pb.KV_Compact_FullMethodName: {perms: rootRole, leader: empty[pb.CompactionResponse], noTimeout: of((*pb.CompactionRequest).GetPhysical),
		once: true, afterForward: awaitDeleted, changes: otherData},

	pb.Watch_Watch_FullMethodName: {perms: perWatch, patient: always}, // is relayed watcher by watcher: see relaywatch.go

	historypb.History_Versions_FullMethodName: {perms: keyPerms(checkVersions, versionsPerms)},
	historypb.Purge_Purge_FullMethodName:      {perms: validated(checkPurge, needs(purgePerms)), sideEffects: true},

	purge.ListMethod:     {perms: validated(checkVersions, needs(versionsPerms))},
	purge.ExchangeMethod: {perms: rootRole, learner: always},

	roster.Method: {perms: rootRole, sideEffects: true},
	health.Method: {perms: unchecked, learner: always, blocking: true}, // checks its callers itself: see reportTenant

	pb.Lease_LeaseGrant_FullMethodName: {perms: anyUser, leader: empty[pb.LeaseGrantResponse],
		once: true, changes: otherData, takesSpace: true},
	pb.Lease_LeaseRevoke_FullMethodName: {perms: needs(revokePerms), leader: empty[pb.LeaseRevokeResponse],
		once: true, changes: otherData},
	pb.Lease_LeaseKeepAlive_FullMethodName:  {perms: needs(keepAlivePerms)}, // passes each renewal on: see forward.Renewals
	pb.Lease_LeaseTimeToLive_FullMethodName: {perms: needs(timeToLivePerms), leader: empty[pb.LeaseTimeToLiveResponse]},
	pb.Lease_LeaseLeases_FullMethodName:     {perms: needs(leasesPerms), relayed: always},

	pb.Cluster_MemberAdd_FullMethodName:     {perms: validated(checkMemberURLs, rootRole), leader: empty[pb.MemberAddResponse], sideEffects: true},
	pb.Cluster_MemberRemove_FullMethodName:  {perms: rootRole, leader: empty[pb.MemberRemoveResponse], sideEffects: true},
	pb.Cluster_MemberUpdate_FullMethodName:  {perms: rootRole, leader: empty[pb.MemberUpdateResponse], sideEffects: true},
	pb.Cluster_MemberList_FullMethodName:    {perms: anyUser, relayed: of((*pb.MemberListRequest).GetLinearizable)},
	pb.Cluster_MemberPromote_FullMethodName: {perms: rootRole, leader: empty[pb.MemberPromoteResponse], sideEffects: true},

	pb.Maintenance_Alarm_FullMethodName:      {perms: needs(alarmPerms), leader: empty[pb.AlarmResponse], changes: otherData, reads: of(listsAlarms)},
	pb.Maintenance_Status_FullMethodName:     {perms: anyUser, learner: always},
	pb.Maintenance_Defragment_FullMethodName: {perms: rootRole, sideEffects: true},
	pb.Maintenance_Hash_FullMethodName:       {perms: rootRole},
	pb.Maintenance_HashKV_FullMethodName:     {perms: rootRole},
	pb.Maintenance_Snapshot_FullMethodName:   {perms: rootRole, learner: always},
	pb.Maintenance_MoveLeader_FullMethodName: {perms: rootRole, sideEffects: true},
	pb.Maintenance_Downgrade_FullMethodName:  {perms: rootRole},

	pb.Auth_AuthEnable_FullMethodName:  {perms: rootRole, withoutAuth: checkEnable, leader: empty[pb.AuthEnableResponse], changes: otherData},
	pb.Auth_AuthDisable_FullMethodName: {perms: rootRole, leader: empty[pb.AuthDisableResponse], changes: otherData},
	pb.Auth_AuthStatus_FullMethodName:  {perms: anyone},
	pb.Auth_Authenticate_FullMethodName: {
		perms: unchecked, leader: empty[pb.AuthenticateResponse], local: of(hasPassword), changes: otherData, survivesLoss: true,
	},
	pb.Auth_UserAdd_FullMethodName:              {perms: validated(checkNewPassword, rootRole), leader: empty[pb.AuthUserAddResponse], changes: otherData},
	pb.Auth_UserGet_FullMethodName:              {perms: needs(userGetPerms)},
	pb.Auth_UserList_FullMethodName:             {perms: rootRole},
	pb.Auth_UserDelete_FullMethodName:           {perms: rootRole, leader: empty[pb.AuthUserDeleteResponse], changes: otherData},
	pb.Auth_UserChangePassword_FullMethodName:   {perms: validated(checkChangedPassword, rootRole), leader: empty[pb.AuthUserChangePasswordResponse], changes: otherData},
	pb.Auth_UserGrantRole_FullMethodName:        {perms: rootRole, leader: empty[pb.AuthUserGrantRoleResponse], changes: otherData},
	pb.Auth_UserRevokeRole_FullMethodName:       {perms: rootRole, leader: empty[pb.AuthUserRevokeRoleResponse], changes: otherData},
	pb.Auth_RoleAdd_FullMethodName:              {perms: rootRole, leader: empty[pb.AuthRoleAddResponse], changes: otherData},
	pb.Auth_RoleGet_FullMethodName:              {perms: needs(roleGetPerms)},
	pb.Auth_RoleList_FullMethodName:             {perms: rootRole},
	pb.Auth_RoleDelete_FullMethodName:           {perms: rootRole, leader: empty[pb.AuthRoleDeleteResponse], changes: otherData},
	pb.Auth_RoleGrantPermission_FullMethodName:  {perms: rootRole, leader: empty[pb.AuthRoleGrantPermissionResponse], changes: otherData},
	pb.Auth_RoleRevokePermission_FullMethodName: {perms: rootRole, leader: empty[pb.AuthRoleRevokePermissionResponse], changes: otherData},

	// These services change keys with transactions of their own: see callInternal.
	v3lockpb.Lock_Lock_FullMethodName:             {perms: delegated, blocking: true},
	v3lockpb.Lock_Unlock_FullMethodName:           {perms: delegated},
	v3electionpb.Election_Campaign_FullMethodName: {perms: delegated, blocking: true},
	v3electionpb.Election_Proclaim_FullMethodName: {perms: delegated},
	v3electionpb.Election_Leader_FullMethodName:   {perms: delegated, reads: always},
	v3electionpb.Election_Observe_FullMethodName:  {perms: delegated},
	v3electionpb.Election_Resign_FullMethodName:   {perms: delegated},

	healthpb.Health_Check_FullMethodName: {perms: unchecked, learner: always},
	healthpb.Health_List_FullMethodName:  {perms: unchecked, learner: always},
	healthpb.Health_Watch_FullMethodName: {perms: unchecked, learner: always},
})

// otherMethod stands for all methods of services that others have registered.
var otherMethod = &method{learner: always, perms: unchecked}

func named(rows map[string]*method) map[string]*method {
	for name, m := range rows {
		m.name = name
	}
	return rows
}

// of makes a column of the table from a rule for requests of type Q.
func of[Q, V any](rule func(*Q) V) func(req any) V {
	return func(req any) V { return rule(req.(*Q)) }
}

func always(any) bool { return true }

// response is a pointer to R that is a forward.Response.
type response[R any] interface {
	*R
	forward.Response
}

func empty[R any, P response[R]]() forward.Response { return P(new(R)) }

// inFrame reports whether req travels to the leader together with others. Requests that
// may be slow or large, or have a large answer, would hold up the others: each is a
// gRPC call of its own. So are the rare ones.
func (m *method) inFrame(req any) bool {
	return m.framed != nil && m.bytes(req) < largeRequest && !m.large.has(req)
}

// framed says how requests of a method travel in frames, and how the leader answers
// them.
type framed struct {
	kind    forward.Kind
	request func() proto.Message
	handler func(*kvServer) grpc.UnaryHandler
}

// message is a pointer to Q that is a proto.Message.
type message[Q any] interface {
	*Q
	proto.Message
}

func inFrames[Q, R any, P message[Q]](kind forward.Kind, call func(*kvServer, context.Context, P) (R, error)) *framed {
	return &framed{
		kind:    kind,
		request: func() proto.Message { return P(new(Q)) },
		handler: func(kv *kvServer) grpc.UnaryHandler {
			return func(ctx context.Context, req any) (any, error) { return call(kv, ctx, req.(P)) }
		},
	}
}
