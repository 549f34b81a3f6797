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

	"github.com/keelson-io/keelson/pkg/forward"
	"github.com/keelson-io/keelson/pkg/historypb"
)

// A request takes these steps, in this order. The columns of the table below
// say what a step does with the requests of a method.
//
//	step           what it does                                     columns
//	Unmarshal      decodes the request (codec.go)
//	interceptUnary counts it, and logs it if it was slow            changes, waits
//	turnAway       refuses it if this node is a learner, or has     learner
//	               no leader and the client requires one
//	withRights     refuses it if its caller may not make it,        rights
//	               once rights are checked (authcheck.go)
//	admit          refuses a large request without room for it;     size, large
//	               a large response will wait for room (budget.go)
//	throughLeader  passes it on to the leader, and waits until      leader, local, framed,
//	               this node shows what the leader did              patient, after, changes, takesSpace
//	onSameState    checks the rights again, on the state that       rights, changes, reads,
//	               the handler works on (authcheck.go)              acts
//	handler        checks it (validate.go) and answers it
//	Marshal        encodes the response, whose room is free again
//	               when all is sent
//
// The leader takes the same steps with a request that another node has passed on.
// Streams are counted, and refused or handled. Their rights are checked for each message
// that the client sends, and again before each message that it gets (authstream.go).

// serve takes the steps from turnAway to the handler.
func (s *Server) serve(ctx context.Context, m *method, req any, handler grpc.UnaryHandler) (any, error) {
	ctx, span := traceRequest(ctx, req)
	defer span.End()
	if err := s.turnAway(ctx, m, req); err != nil {
		return nil, err
	}
	if m.rights.needs == nil || !s.checksRights() {
		resp, err := s.admit(ctx, m, req, s.throughLeader(m, handler))
		if !isOldRevision(err) || m.rights.needs == nil {
			return resp, err
		}
	}
	return s.withRights(ctx, m, req, func(ctx context.Context, req any) (any, error) {
		return s.admit(ctx, m, req, s.throughLeader(m, handler))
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
	if s.cfg.SlowRequest > 0 && took > s.cfg.SlowRequest && !r.row.waits && s.slow.come(slowLines, time.Second) {
		s.logSlow(ctx, r, req, resp, took, err)
	}
	return resp, err
}

func (s *Server) interceptStream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	start := time.Now()
	r := s.rpcs.method(info.FullMethod)
	r.started.Add(1)
	err := s.turnAway(stream.Context(), r.row, nil)
	var checked *checkedStream
	if r.row.rights.needs != nil {
		checked = &checkedStream{ServerStream: stream, server: s, row: r.row}
		stream = checked
	}
	if err == nil {
		err = s.whileLed(stream, func(led grpc.ServerStream) error { return handler(srv, countingStream{led, r}) })
	}
	if checked != nil {
		err = checked.explain(err)
	}
	r.done(err, time.Since(start))
	return err
}

// method is a row of the table. A column that is left out means no.
type method struct {
	name string // the full name, which is the row's key

	rights     *rights                 // what callers need; every row must have it
	learner    requests                // that a learner answers; it refuses all others
	size       func(req any) int       // roughly the memory that a request takes; nil: requests are always small
	large      requests                // that may read or return several values: their responses need memory
	leader     func() forward.Response // makes a response for the leader to fill; nil: every node answers requests itself
	local      requests                // that every node answers itself all the same
	framed     *framed                 // how small requests travel to the leader together; nil: each is a gRPC call of its own
	patient    requests                // that may take as long as the client likes
	after      step                    // what another node than the leader still does before it answers
	changes    change                  // what requests change
	reads      requests                // that only read, although the method has changes
	acts       bool                    // requests have an effect outside the store, which a refusal cannot undo
	takesSpace bool                    // requests may use up the quota
	waits      bool                    // requests wait for other clients: they are slow by design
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
	pb.KV_Range_FullMethodName:       {rights: onKeys(checkRange, rangeRights), learner: of((*pb.RangeRequest).GetSerializable), size: of(rangeBytes), large: of(isLargeRange)},
	pb.KV_RangeStream_FullMethodName: {rights: onKeys(checkRangeStream, rangeRights)},
	pb.KV_Put_FullMethodName: {rights: onKeys(checkPut, putRights), size: of(putBytes), leader: empty[pb.PutResponse],
		framed: inFrames(forward.Put, (*kvServer).Put), changes: keys, takesSpace: true},
	pb.KV_DeleteRange_FullMethodName: {rights: onKeys(checkDelete, deleteRights), size: of(deleteBytes), large: of(isLargeDelete), leader: empty[pb.DeleteRangeResponse],
		framed: inFrames(forward.DeleteRange, (*kvServer).DeleteRange), changes: keys},
	pb.KV_Txn_FullMethodName: {rights: onTxn(), size: of(txnBytes), large: of(isLargeTxn), leader: empty[pb.TxnResponse], local: of(isReadOnly),
		framed: inFrames(forward.Txn, (*kvServer).Txn), changes: keys, takesSpace: true},
	pb.KV_Compact_FullMethodName: {rights: rootRole, leader: empty[pb.CompactionResponse], patient: of((*pb.CompactionRequest).GetPhysical), after: awaitDeleted, changes: otherData},

	pb.Watch_Watch_FullMethodName: {rights: atCreation},

	historypb.History_Versions_FullMethodName: {rights: onKeys(checkVersions, versionsRights)},

	pb.Lease_LeaseGrant_FullMethodName:      {rights: anyUser, leader: empty[pb.LeaseGrantResponse], changes: otherData, takesSpace: true},
	pb.Lease_LeaseRevoke_FullMethodName:     {rights: needs(revokeRights), leader: empty[pb.LeaseRevokeResponse], changes: otherData},
	pb.Lease_LeaseKeepAlive_FullMethodName:  {rights: needs(keepAliveRights)}, // passes each renewal on: see forward.Renewals
	pb.Lease_LeaseTimeToLive_FullMethodName: {rights: needs(timeToLiveRights), leader: empty[pb.LeaseTimeToLiveResponse]},
	pb.Lease_LeaseLeases_FullMethodName:     {rights: needs(leasesRights)},

	pb.Cluster_MemberAdd_FullMethodName:     {rights: after(checkMemberURLs, rootRole), leader: empty[pb.MemberAddResponse], acts: true},
	pb.Cluster_MemberRemove_FullMethodName:  {rights: rootRole, leader: empty[pb.MemberRemoveResponse], acts: true},
	pb.Cluster_MemberUpdate_FullMethodName:  {rights: rootRole, leader: empty[pb.MemberUpdateResponse], acts: true},
	pb.Cluster_MemberList_FullMethodName:    {rights: anyUser},
	pb.Cluster_MemberPromote_FullMethodName: {rights: rootRole, leader: empty[pb.MemberPromoteResponse], acts: true},

	pb.Maintenance_Alarm_FullMethodName:      {rights: needs(alarmRights), leader: empty[pb.AlarmResponse], changes: otherData, reads: of(listsAlarms)},
	pb.Maintenance_Status_FullMethodName:     {rights: anyUser, learner: always},
	pb.Maintenance_Defragment_FullMethodName: {rights: rootRole, acts: true},
	pb.Maintenance_Hash_FullMethodName:       {rights: rootRole},
	pb.Maintenance_HashKV_FullMethodName:     {rights: rootRole},
	pb.Maintenance_Snapshot_FullMethodName:   {rights: rootRole, learner: always},
	pb.Maintenance_MoveLeader_FullMethodName: {rights: rootRole, acts: true},
	pb.Maintenance_Downgrade_FullMethodName:  {rights: rootRole},

	pb.Auth_AuthEnable_FullMethodName:           {rights: rootRole, leader: empty[pb.AuthEnableResponse], changes: otherData},
	pb.Auth_AuthDisable_FullMethodName:          {rights: rootRole, leader: empty[pb.AuthDisableResponse], changes: otherData},
	pb.Auth_AuthStatus_FullMethodName:           {rights: anyone},
	pb.Auth_Authenticate_FullMethodName:         {rights: unchecked, leader: empty[pb.AuthenticateResponse], local: of(hasPassword), changes: otherData},
	pb.Auth_UserAdd_FullMethodName:              {rights: after(checkNewPassword, rootRole), leader: empty[pb.AuthUserAddResponse], changes: otherData},
	pb.Auth_UserGet_FullMethodName:              {rights: needs(userGetRights)},
	pb.Auth_UserList_FullMethodName:             {rights: rootRole},
	pb.Auth_UserDelete_FullMethodName:           {rights: rootRole, leader: empty[pb.AuthUserDeleteResponse], changes: otherData},
	pb.Auth_UserChangePassword_FullMethodName:   {rights: after(checkOtherPassword, rootRole), leader: empty[pb.AuthUserChangePasswordResponse], changes: otherData},
	pb.Auth_UserGrantRole_FullMethodName:        {rights: rootRole, leader: empty[pb.AuthUserGrantRoleResponse], changes: otherData},
	pb.Auth_UserRevokeRole_FullMethodName:       {rights: rootRole, leader: empty[pb.AuthUserRevokeRoleResponse], changes: otherData},
	pb.Auth_RoleAdd_FullMethodName:              {rights: rootRole, leader: empty[pb.AuthRoleAddResponse], changes: otherData},
	pb.Auth_RoleGet_FullMethodName:              {rights: needs(roleGetRights)},
	pb.Auth_RoleList_FullMethodName:             {rights: rootRole},
	pb.Auth_RoleDelete_FullMethodName:           {rights: rootRole, leader: empty[pb.AuthRoleDeleteResponse], changes: otherData},
	pb.Auth_RoleGrantPermission_FullMethodName:  {rights: rootRole, leader: empty[pb.AuthRoleGrantPermissionResponse], changes: otherData},
	pb.Auth_RoleRevokePermission_FullMethodName: {rights: rootRole, leader: empty[pb.AuthRoleRevokePermissionResponse], changes: otherData},

	// These services change keys with transactions of their own: see through.
	v3lockpb.Lock_Lock_FullMethodName:             {rights: asItsCaller, waits: true},
	v3lockpb.Lock_Unlock_FullMethodName:           {rights: asItsCaller},
	v3electionpb.Election_Campaign_FullMethodName: {rights: asItsCaller, waits: true},
	v3electionpb.Election_Proclaim_FullMethodName: {rights: asItsCaller},
	v3electionpb.Election_Leader_FullMethodName:   {rights: asItsCaller},
	v3electionpb.Election_Observe_FullMethodName:  {rights: asItsCaller},
	v3electionpb.Election_Resign_FullMethodName:   {rights: asItsCaller},

	healthpb.Health_Check_FullMethodName: {rights: unchecked, learner: always},
	healthpb.Health_List_FullMethodName:  {rights: unchecked, learner: always},
	healthpb.Health_Watch_FullMethodName: {rights: unchecked, learner: always},
})

// otherMethod stands for all methods of services that others have registered.
var otherMethod = &method{learner: always, rights: unchecked}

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
