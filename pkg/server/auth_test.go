package server

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	logtest "github.com/sirupsen/logrus/hooks/test"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/testaid"
)

// withUsers adds the users root and u, who may use the keys from a to b, and turns
// authentication on. It returns contexts with a token for each user.
func (m *member) withUsers(t testing.TB) (root, user context.Context) {
	t.Helper()
	ctx := testaid.Context(t)
	for i, call := range []func() error{
		func() error {
			_, err := m.auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "root", Password: "r"})
			return err
		},
		func() error {
			_, err := m.auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
			return err
		},
		func() error {
			_, err := m.auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "u", Password: "u"})
			return err
		},
		func() error { _, err := m.auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "r"}); return err },
		func() error {
			_, err := m.auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: &authpb.Permission{
				PermType: authpb.Permission_READWRITE, Key: []byte("a"), RangeEnd: []byte("b"),
			}})
			return err
		},
		func() error {
			_, err := m.auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "u", Role: "r"})
			return err
		},
		func() error { _, err := m.lease.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 7, TTL: 1000}); return err },
		func() error { _, err := m.kv.Put(ctx, &pb.PutRequest{Key: []byte("k"), Lease: 7}); return err },
		func() error { _, err := m.auth.AuthEnable(ctx, &pb.AuthEnableRequest{}); return err },
	} {
		if err := call(); err != nil {
			t.Fatalf("call %d: %v", i, err)
		}
	}
	return m.login(t, "root", "r"), m.login(t, "u", "u")
}

func (m *member) login(t testing.TB, user, password string) context.Context {
	t.Helper()
	resp, err := m.auth.Authenticate(testaid.Context(t), &pb.AuthenticateRequest{Name: user, Password: password})
	if err != nil {
		t.Fatal(err)
	}
	return metadata.AppendToOutgoingContext(testaid.Context(t), "token", resp.Token)
}

// refusals has for each method the answer to a caller without a token, and to a user
// without the rights. OK stands for any answer that is not about rights.
var refusals = map[string][2]codes.Code{
	"/etcdserverpb.KV/Range":       {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.KV/RangeStream": {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.KV/Put":         {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.KV/DeleteRange": {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.KV/Txn":         {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.KV/Compact":     {codes.InvalidArgument, codes.PermissionDenied},

	"/keelson.history.v1.History/Versions": {codes.InvalidArgument, codes.OK}, // without ranges: TestHistoryIsProtected of internal/history/past has some

	"/keelson.health.v1.Health/Report": {}, // see TestStatusChecksRights

	"/etcdserverpb.Watch/Watch": {}, // refused in the stream: see TestWatchIsRefused

	"/etcdserverpb.Lease/LeaseGrant":      {codes.InvalidArgument, codes.OK},
	"/etcdserverpb.Lease/LeaseRevoke":     {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Lease/LeaseKeepAlive":  {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Lease/LeaseTimeToLive": {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Lease/LeaseLeases":     {codes.InvalidArgument, codes.PermissionDenied},

	"/etcdserverpb.Cluster/MemberAdd":     {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Cluster/MemberRemove":  {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Cluster/MemberUpdate":  {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Cluster/MemberList":    {codes.InvalidArgument, codes.OK},
	"/etcdserverpb.Cluster/MemberPromote": {codes.InvalidArgument, codes.PermissionDenied},

	"/etcdserverpb.Maintenance/Alarm":      {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Maintenance/Status":     {codes.InvalidArgument, codes.OK},
	"/etcdserverpb.Maintenance/Defragment": {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Maintenance/Hash":       {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Maintenance/HashKV":     {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Maintenance/Snapshot":   {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Maintenance/MoveLeader": {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Maintenance/Downgrade":  {codes.InvalidArgument, codes.PermissionDenied},

	"/etcdserverpb.Auth/AuthEnable":           {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Auth/AuthDisable":          {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Auth/AuthStatus":           {codes.OK, codes.OK},
	"/etcdserverpb.Auth/Authenticate":         {codes.InvalidArgument, codes.InvalidArgument}, // because of the password
	"/etcdserverpb.Auth/UserAdd":              {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Auth/UserGet":              {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Auth/UserList":             {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Auth/UserDelete":           {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Auth/UserChangePassword":   {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Auth/UserGrantRole":        {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Auth/UserRevokeRole":       {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Auth/RoleAdd":              {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Auth/RoleGet":              {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Auth/RoleList":             {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Auth/RoleDelete":           {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Auth/RoleGrantPermission":  {codes.InvalidArgument, codes.PermissionDenied},
	"/etcdserverpb.Auth/RoleRevokePermission": {codes.InvalidArgument, codes.PermissionDenied},

	"/keelson.history.v1.Ledger/List":     {}, // see TestLedgerChecksRights
	"/keelson.history.v1.Ledger/Exchange": {},
	roster.Method:                         {}, // see TestOnlyRootResizes

	"/keelson.history.v1.Purge/Purge": {codes.InvalidArgument, codes.PermissionDenied},

	"/v3lockpb.Lock/Lock":             {codes.Unknown, codes.Unknown},
	"/v3lockpb.Lock/Unlock":           {codes.Unknown, codes.Unknown},
	"/v3electionpb.Election/Campaign": {codes.Unknown, codes.Unknown},
	"/v3electionpb.Election/Proclaim": {codes.Unknown, codes.Unknown},
	"/v3electionpb.Election/Leader":   {codes.Unknown, codes.Unknown},
	"/v3electionpb.Election/Observe":  {codes.Unknown, codes.Unknown},
	"/v3electionpb.Election/Resign":   {codes.Unknown, codes.Unknown},

	"/grpc.health.v1.Health/Check": {codes.OK, codes.OK},
	"/grpc.health.v1.Health/List":  {codes.OK, codes.OK},
	"/grpc.health.v1.Health/Watch": {}, // the call does not end
}

// requestOf makes a request about the key k, the lease 7 and the user and role x.
func requestOf(t *testing.T, method protoreflect.MethodDescriptor) proto.Message {
	t.Helper()
	kind, err := protoregistry.GlobalTypes.FindMessageByName(method.Input().FullName())
	if err != nil {
		t.Fatal(err)
	}
	m := kind.New()
	if r, ok := m.Interface().(*historypb.PurgeRequest); ok {
		r.Ranges = []*historypb.Range{{Key: []byte("k")}}
	}
	for field := range map[string]bool{"key": true, "name": true, "user": true, "role": true, "ID": true, "keys": true, "success": true, "leader": true, "action": true, "perm": true, "lease": true, "TTL": true, "peerURLs": true} {
		f := m.Descriptor().Fields().ByName(protoreflect.Name(field))
		switch {
		case f == nil:
		case field == "success":
			op := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("k")}}}
			m.Mutable(f).List().Append(protoreflect.ValueOfMessage(op.ProtoReflect()))
		case field == "leader":
			leader := m.NewField(f).Message()
			leader.Set(leader.Descriptor().Fields().ByName("key"), protoreflect.ValueOfBytes([]byte("k")))
			m.Set(f, protoreflect.ValueOfMessage(leader))
		case field == "perm":
			m.Set(f, protoreflect.ValueOfMessage((&authpb.Permission{Key: []byte("k")}).ProtoReflect()))
		case field == "peerURLs":
			m.Mutable(f).List().Append(protoreflect.ValueOfString("http://127.0.0.1:2380"))
		case field == "action":
			m.Set(f, protoreflect.ValueOfEnum(1))
		case f.Kind() == protoreflect.BytesKind:
			m.Set(f, protoreflect.ValueOfBytes([]byte("k")))
		case f.Kind() == protoreflect.StringKind:
			m.Set(f, protoreflect.ValueOfString("x"))
		case f.Kind() == protoreflect.BoolKind:
			m.Set(f, protoreflect.ValueOfBool(true))
		case f.Kind() == protoreflect.Int64Kind:
			m.Set(f, protoreflect.ValueOfInt64(7))
		case f.Kind() == protoreflect.Uint64Kind:
			m.Set(f, protoreflect.ValueOfUint64(7))
		}
	}
	return m.Interface()
}

// TestEveryMethodChecksRights calls each method of each service without a token, and as
// a user who may only use other keys.
func TestEveryMethodChecksRights(t *testing.T) {
	m := startMember(t, memberOptions{})
	root, user := m.withUsers(t)
	for name := range methods {
		want, ok := refusals[name]
		if !ok {
			t.Errorf("%s is not in the table of this test", name)
			continue
		}
		if want == [2]codes.Code{} && name != "/grpc.health.v1.Health/Check" && name != "/grpc.health.v1.Health/List" && name != "/etcdserverpb.Auth/AuthStatus" {
			continue
		}
		method, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(replaceSlash(name)))
		if err != nil {
			t.Fatal(err)
		}
		desc := method.(protoreflect.MethodDescriptor)
		for i, ctx := range []context.Context{testaid.Context(t), user} {
			err := m.call(ctx, name, desc, requestOf(t, desc))
			if code := status.Code(err); want[i] != codes.OK && code != want[i] || want[i] == codes.OK && aboutRights(err) {
				t.Errorf("%s as caller %d: %v, want %v", name, i, err, want[i])
			}
		}
	}
	if _, err := m.kv.Range(root, &pb.RangeRequest{Key: []byte("k")}); err != nil {
		t.Errorf("root: %v", err)
	}
}

func TestOnlyRootResizes(t *testing.T) {
	m := startMember(t, memberOptions{})
	root, user := m.withUsers(t)
	const allowed = codes.Unimplemented // the server has no peers
	for want, ctx := range map[codes.Code]context.Context{codes.InvalidArgument: t.Context(), codes.PermissionDenied: user, allowed: root} {
		if _, err := roster.Ask(ctx, m.conn, roster.Resize{Size: 3}); status.Code(err) != want {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func replaceSlash(name string) string {
	out := []byte(name[1:])
	for i, c := range out {
		if c == '/' {
			out[i] = '.'
		}
	}
	return string(out)
}

func aboutRights(err error) bool {
	for _, refusal := range []error{rpctypes.ErrGRPCPermissionDenied, rpctypes.ErrGRPCUserEmpty, rpctypes.ErrGRPCInvalidAuthToken, rpctypes.ErrGRPCAuthOldRevision} {
		if errors.Is(err, refusal) {
			return true
		}
	}
	return false
}

// call calls a method of any kind, and returns the error of its first answer.
func (m *member) call(ctx context.Context, name string, desc protoreflect.MethodDescriptor, req proto.Message) error {
	kind, err := protoregistry.GlobalTypes.FindMessageByName(desc.Output().FullName())
	if err != nil {
		return err
	}
	resp := kind.New().Interface()
	if !desc.IsStreamingServer() && !desc.IsStreamingClient() {
		return m.conn.Invoke(ctx, name, req, resp)
	}
	stream, err := m.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, name)
	if err != nil {
		return err
	}
	if err := errors.Join(stream.SendMsg(req), stream.CloseSend()); err != nil {
		return err
	}
	if err := stream.RecvMsg(resp); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// TestWatchIsRefused: a watch without rights is refused in the stream, which goes on.
func TestWatchIsRefused(t *testing.T) {
	m := startMember(t, memberOptions{})
	_, user := m.withUsers(t)
	stream, err := pb.NewWatchClient(m.conn).Watch(user)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range []struct {
		key, end string
		refused  bool
	}{{"a", "", false}, {"a", "\x00", true}, {"a", "b", false}, {"k", "", true}, {"", "", true}} {
		err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(r.key), RangeEnd: []byte(r.end)}}})
		if err != nil {
			t.Fatal(err)
		}
		resp, err := stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		const reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
		if !resp.Created || resp.Canceled != r.refused || r.refused && (resp.WatchId != -1 || resp.CancelReason != reason) {
			t.Errorf("[%q,%q): %v", r.key, r.end, resp)
		}
	}
}

// TestNamedCallerIsTheNodesOnly: only nodes can name the caller of a request. A client
// that tries has no success.
func TestNamedCallerIsTheNodesOnly(t *testing.T) {
	m := startMember(t, memberOptions{})
	m.withUsers(t)
	revision := m.store.Auth().Revision()
	for _, as := range []context.Context{
		auth.Internal(testaid.Context(t)),
		auth.WithRequest(testaid.Context(t), &auth.Request{Caller: auth.Caller{Known: true, User: "root", Revision: revision}}),
	} {
		for _, forwarded := range []bool{true, false} {
			ctx := metadata.AppendToOutgoingContext(testaid.Context(t), "keelson-caller-bin", string(encodeCaller(as)))
			if forwarded {
				ctx = metadata.AppendToOutgoingContext(ctx, "keelson-forwarded", "")
			}
			if _, err := m.kv.Range(ctx, &pb.RangeRequest{Key: []byte("k")}); !aboutRights(err) {
				t.Errorf("a client names its caller: %v", err)
			}
			if _, err := m.kv.Put(ctx, &pb.PutRequest{Key: []byte("k")}); !aboutRights(err) {
				t.Errorf("a client names its caller: %v", err)
			}
		}
	}
}

// TestInvalidLogged: a client that keeps using an ended token or wrong passwords does
// not fill the log.
func TestInvalidLogged(t *testing.T) {
	logger, logs := logtest.NewNullLogger()
	m := startMember(t, memberOptions{config: func(c *Config) { c.Logger = logrus.NewEntry(logger) }})
	m.withUsers(t)
	token := metadata.AppendToOutgoingContext(testaid.Context(t), "token", "abcdefghijklmnop.1")
	for _, tt := range []struct {
		line     string
		compared int // number of requests that get a log line each
		ask      func() error
	}{
		{"invalid auth token", 0, func() error {
			_, err := m.kv.Range(token, &pb.RangeRequest{Key: []byte("a")})
			return err
		}},
		{"invalid authentication was requested", 10, func() error {
			_, err := m.auth.Authenticate(testaid.Context(t), &pb.AuthenticateRequest{Name: "u", Password: "wrong"})
			return err
		}},
	} {
		logs.Reset()
		begun := time.Now()
		const requests = 50
		for range requests {
			if tt.ask() == nil {
				t.Fatalf("%s: not refused", tt.line)
			}
		}
		lines := 0
		for _, e := range logs.AllEntries() {
			if e.Message == tt.line {
				lines++
			}
		}
		// Each second, one more password is compared, and one more line is allowed.
		if most := tt.compared + 2*(2+int(time.Since(begun)/time.Second)); lines < 1 || lines > most {
			t.Errorf("%s: %d lines about %d requests, want 1 to %d", tt.line, lines, requests, most)
		}
	}
}
