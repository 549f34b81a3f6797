package server

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// succeeds returns a function that takes the results of a call that must succeed.
func succeeds(t testing.TB) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}

// lagging has the ways to start two members on one log. The second is not told of writes:
// it stays behind until a request makes it catch up, or the wake-up of an earlier one does.
var lagging = map[string]func(*testing.T) (current, behind *member){
	"instance": func(t *testing.T) (current, behind *member) {
		disk := new(memlog.Disk)
		return startMember(t, memberOptions{disk: disk}), startMember(t, memberOptions{disk: disk})
	},
	"follower": func(t *testing.T) (current, behind *member) {
		p := startPair(t, func(at int, opt *memberOptions) { opt.peer = at == 0 })
		return p[0].member, p[1].member
	},
}

// loss is a change that takes rights away from the user u, or from callers without a login.
type loss struct {
	anonymous bool
	change    func(root context.Context, c pb.AuthClient) (any, error)
}

var (
	enabled = loss{true, func(root context.Context, c pb.AuthClient) (any, error) {
		return c.AuthEnable(root, &pb.AuthEnableRequest{})
	}}
	userDeleted = loss{false, func(root context.Context, c pb.AuthClient) (any, error) {
		return c.UserDelete(root, &pb.AuthUserDeleteRequest{Name: "u"})
	}}
)

func roleRevoked(role string) loss {
	return loss{false, func(root context.Context, c pb.AuthClient) (any, error) {
		return c.UserRevokeRole(root, &pb.AuthUserRevokeRoleRequest{Name: "u", Role: role})
	}}
}

// prepare adds the users of withUsers, gives u the role if there is one, and lets behind
// catch up. It returns the caller who will lose its rights, and a function that takes them
// away and returns root's context.
func (l loss) prepare(t *testing.T, current, behind *member, role string) (caller context.Context, lose func() context.Context) {
	t.Helper()
	must := succeeds(t)
	root, caller := current.withUsers(t)
	if role != "" {
		must(current.auth.UserGrantRole(root, &pb.AuthUserGrantRoleRequest{User: "u", Role: role}))
	}
	if l.anonymous {
		must(current.auth.AuthDisable(root, &pb.AuthDisableRequest{}))
		caller = testaid.Context(t)
	}
	must(nil, behind.store.Fence(testaid.Context(t)))
	return caller, func() context.Context {
		must(l.change(root, current.auth))
		return current.login(t, "root", "r")
	}
}

func isRefusal(err error) bool {
	text := status.Convert(err).Message()
	return strings.HasSuffix(text, "permission denied") || strings.HasSuffix(text, "user name is empty") || strings.HasSuffix(text, "invalid auth token")
}

// TestStaleRights calls every method on a member that does not know yet that the caller
// has lost its rights. It must refuse exactly as a member that knows, unless it answers
// without catching up.
func TestStaleRights(t *testing.T) {
	tier.Gate(t)
	losses := map[string]loss{
		"enabled": enabled, "user deleted": userDeleted, "role revoked": roleRevoked("root"),
		"password changed": {false, func(root context.Context, c pb.AuthClient) (any, error) {
			return c.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "u", Password: "new"})
		}},
	}
	local := map[string]bool{
		"instance" + pb.Lease_LeaseKeepAlive_FullMethodName: true,
		pb.Lease_LeaseLeases_FullMethodName:                 true,
		pb.Maintenance_Status_FullMethodName:                true,
		purge.ListMethod:                                    true,
		purge.ExchangeMethod:                                true,
	}
	for kind, start := range lagging {
		for what, l := range losses {
			for name, row := range methods {
				if row.perms == unchecked || row.perms == perWatch { // see TestWatchLosesRight
					continue
				}
				t.Run(kind+"/"+what+name, func(t *testing.T) {
					like := name
					if strings.Contains(name, purge.Service) || name == roster.Method { // it has no descriptor
						like = historypb.Purge_Purge_FullMethodName
					}
					found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(replaceSlash(like)))
					if err != nil {
						t.Fatal(err)
					}
					desc := found.(protoreflect.MethodDescriptor)
					req := requestOf(t, desc)
					switch name {
					case purge.ListMethod:
						req = new(historypb.VersionsRequest)
					case purge.ExchangeMethod, roster.Method:
						req = wrapperspb.Bytes([]byte("{}"))
					}
					switch r := req.(type) {
					case *historypb.VersionsRequest:
						r.Ranges, r.Query = []*historypb.Range{{Key: []byte("k")}}, new(historypb.Query)
					case *pb.DowngradeRequest:
						r.Action = pb.DowngradeRequest_CANCEL
					case *pb.MemberListRequest:
						r.Linearizable = true
					}
					current, behind := start(t)
					behind.server.cfg.Purges = noPurges{}
					caller, lose := l.prepare(t, current, behind, "root")
					lose()
					got := behind.call(caller, name, desc, req)
					if got == nil && (local[name] || local[kind+name]) && behind.fences.Load() == 0 {
						return
					}
					want := current.call(caller, name, desc, req)
					if isRefusal(got) != isRefusal(want) || isRefusal(want) && got.Error() != want.Error() {
						t.Errorf("got %v, want %v", got, want)
					}
					if !isRefusal(want) && refusals[name][1] != codes.OK {
						t.Errorf("the caller has not lost its rights: %v", want)
					}
				})
			}
		}
	}
}

type noPurges struct{ purge.Server }

func (noPurges) Exchange(context.Context, map[string]int64) (purge.State, error) {
	return purge.State{}, nil
}

// TestStaleAlarmList: Alarm is a method with changes, but the store does not check a list.
func TestStaleAlarmList(t *testing.T) {
	current, behind := lagging["instance"](t)
	caller, lose := userDeleted.prepare(t, current, behind, "")
	lose()
	_, err := behind.maintenance.Alarm(caller, &pb.AlarmRequest{Action: pb.AlarmRequest_GET})
	wantError(t, err, rpctypes.ErrGRPCInvalidAuthToken)
}

// cutOff is a store whose fence finds that the leader is gone, and never finishes.
type cutOff struct {
	Store
	leading *leading
}

func (c cutOff) Fence(ctx context.Context) error {
	c.leading.gone.Store(true)
	<-ctx.Done()
	return ctx.Err()
}

// TestDefragmentLosesLeader: a node that loses its quorum while it catches up still defragments.
func TestDefragmentLosesLeader(t *testing.T) {
	l := &leading{lost: make(chan struct{})}
	m := startMember(t, memberOptions{
		config: func(c *Config) { c.Leader = l.leader },
		wrap:   func(s Store) Store { return cutOff{s, l} },
	})
	succeeds(t)(m.maintenance.Defragment(testaid.Context(t), &pb.DefragmentRequest{}))
	if !l.gone.Load() {
		t.Error("the node did not try to catch up")
	}
}

// TestStaleGrant: a member that lags does not refuse a right that was just granted, and
// other changes do not disturb a caller.
func TestStaleGrant(t *testing.T) {
	for kind, start := range lagging {
		t.Run(kind, func(t *testing.T) {
			must := succeeds(t)
			current, behind := start(t)
			root, user := current.withUsers(t)
			must(nil, behind.store.Fence(root))
			must(current.auth.UserGrantRole(root, &pb.AuthUserGrantRoleRequest{User: "u", Role: "root"}))
			must(behind.auth.UserList(user, &pb.AuthUserListRequest{}))

			must(current.auth.UserRevokeRole(root, &pb.AuthUserRevokeRoleRequest{Name: "u", Role: "root"}))
			must(behind.lease.LeaseGrant(user, &pb.LeaseGrantRequest{ID: 1, TTL: 1000}))
			must(behind.kv.Put(user, &pb.PutRequest{Key: []byte("a"), Lease: 1}))
			renewals, err := behind.lease.LeaseKeepAlive(user)
			must(nil, err)
			for _, role := range []string{"x", "y"} {
				must(current.auth.RoleAdd(root, &pb.AuthRoleAddRequest{Name: role}))
				must(nil, renewals.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
				if resp, err := renewals.Recv(); err != nil || resp.TTL != 1000 {
					t.Fatalf("keep-alive: %v, %v", resp, err)
				}
			}
		})
	}
}

// keyLosses take the keys from a to b away from their caller.
var keyLosses = map[string]loss{
	"enabled": enabled, "user deleted": userDeleted, "role revoked": roleRevoked("r"),
	"role deleted": {false, func(root context.Context, c pb.AuthClient) (any, error) {
		return c.RoleDelete(root, &pb.AuthRoleDeleteRequest{Role: "r"})
	}},
	"permission revoked": {false, func(root context.Context, c pb.AuthClient) (any, error) {
		return c.RoleRevokePermission(root, &pb.AuthRoleRevokePermissionRequest{Role: "r", Key: []byte("a"), RangeEnd: []byte("b")})
	}},
	"user replaced": {false, func(root context.Context, c pb.AuthClient) (any, error) {
		_, deleted := userDeleted.change(root, c)
		_, added := c.UserAdd(root, &pb.AuthUserAddRequest{Name: "u", Password: "new"})
		_, granted := c.UserGrantRole(root, &pb.AuthUserGrantRoleRequest{User: "u", Role: "r"})
		return nil, errors.Join(deleted, added, granted)
	}},
}

// watchFrom creates a watcher on stream.
func watchFrom(t *testing.T, stream pb.Watch_WatchClient, key string, revision int64) {
	t.Helper()
	succeeds(t)(nil, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: []byte(key), StartRevision: revision},
	}}))
	if resp, err := stream.Recv(); err != nil || !resp.Created || resp.Canceled {
		t.Fatalf("creating a watch: %v, %v", resp, err)
	}
}

// TestWatchLosesRight: the watch is canceled without waiting for an event, and on a member
// that learns of the loss together with later writes it gets none of them.
func TestWatchLosesRight(t *testing.T) {
	for kind, start := range lagging {
		for what, l := range keyLosses {
			t.Run(kind+"/"+what, func(t *testing.T) {
				must := succeeds(t)
				current, behind := start(t)
				caller, lose := l.prepare(t, current, behind, "")
				wantCanceled := func(stream pb.Watch_WatchClient) {
					t.Helper()
					resp, err := stream.Recv()
					if err != nil || !resp.Canceled || len(resp.Events) > 0 || !isRefusal(errors.New(resp.CancelReason)) {
						t.Errorf("got %v, %v", resp, err)
					}
				}
				var streams []pb.Watch_WatchClient
				for _, m := range []*member{current, behind} {
					stream, err := pb.NewWatchClient(m.conn).Watch(caller)
					must(nil, err)
					watchFrom(t, stream, "a", 0)
					streams = append(streams, stream)
				}
				root := lose()
				wantCanceled(streams[0])
				must(current.kv.Put(root, &pb.PutRequest{Key: []byte("a")}))
				must(nil, behind.store.Fence(root))
				wantCanceled(streams[1])
			})
		}
	}
}

// TestRootPasswordCancelsWatches: root cannot be deleted, so a new password has to shut out
// whoever knew the old one.
func TestRootPasswordCancelsWatches(t *testing.T) {
	must := succeeds(t)
	m := startMember(t, memberOptions{})
	root, _ := m.withUsers(t)
	watch := func() pb.Watch_WatchClient {
		stream, err := pb.NewWatchClient(m.conn).Watch(root)
		must(nil, err)
		watchFrom(t, stream, "a", 0)
		return stream
	}
	leaked := watch()
	must(m.auth.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "root", Password: "new"}))
	root = m.login(t, "root", "new")
	later := watch()
	must(m.auth.UserGrantRole(root, &pb.AuthUserGrantRoleRequest{User: "root", Role: "r"}))
	must(m.kv.Put(root, &pb.PutRequest{Key: []byte("a")}))
	if resp, err := leaked.Recv(); err != nil || !resp.Canceled || len(resp.Events) > 0 {
		t.Errorf("with the old password: %v, %v", resp, err)
	}
	if resp, err := later.Recv(); err != nil || len(resp.Events) != 1 {
		t.Errorf("with the new password: %v, %v", resp, err)
	}
}

// TestWatchKeepsRight: other changes do not disturb a watch, not even the loss of another
// watch on its stream.
func TestWatchKeepsRight(t *testing.T) {
	must := succeeds(t)
	m := startMember(t, memberOptions{})
	root, user := m.withUsers(t)
	must(m.auth.RoleGrantPermission(root, &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: &authpb.Permission{Key: []byte("k")}}))
	stream, err := pb.NewWatchClient(m.conn).Watch(user)
	must(nil, err)
	watchFrom(t, stream, "a", 0)
	watchFrom(t, stream, "k", 0)
	must(m.auth.RoleRevokePermission(root, &pb.AuthRoleRevokePermissionRequest{Role: "r", Key: []byte("k")}))
	if resp, err := stream.Recv(); err != nil || !resp.Canceled || resp.WatchId != 1 {
		t.Fatalf("the watch of k: %v, %v", resp, err)
	}
	for i, change := range []func() (any, error){
		func() (any, error) { return m.auth.UserAdd(root, &pb.AuthUserAddRequest{Name: "x"}) },
		func() (any, error) {
			return m.auth.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "u", Password: "new"})
		},
		func() (any, error) { return m.auth.AuthDisable(root, &pb.AuthDisableRequest{}) },
		func() (any, error) {
			must(m.auth.AuthEnable(root, &pb.AuthEnableRequest{}))
			root = m.login(t, "root", "r")
			return nil, nil
		},
	} {
		must(change())
		must(m.kv.Put(root, &pb.PutRequest{Key: []byte("k")}))
		must(m.kv.Put(root, &pb.PutRequest{Key: []byte("a")}))
		if resp, err := stream.Recv(); err != nil || len(resp.Events) != 1 || resp.WatchId != 0 {
			t.Fatalf("after change %d: %v, %v", i, resp, err)
		}
	}
}

// TestClaimsLoseRight: Observe, and a Lock and a Campaign that wait, end with the right.
func TestClaimsLoseRight(t *testing.T) {
	losses := map[string]loss{"enabled": enabled, "user deleted": userDeleted, "role revoked": roleRevoked("r")}
	for what, l := range losses {
		t.Run(what, func(t *testing.T) {
			must := succeeds(t)
			m := startMember(t, memberOptions{})
			caller, lose := l.prepare(t, m, m, "")
			name, elections := []byte("a"), v3electionpb.NewElectionClient(m.conn)
			must(elections.Campaign(caller, &v3electionpb.CampaignRequest{Name: name}))
			observed, err := elections.Observe(caller, &v3electionpb.LeaderRequest{Name: name})
			must(nil, err)
			must(observed.Recv())
			ended := make(chan error, 3)
			go func() { _, err := observed.Recv(); ended <- err }()
			go func() {
				_, err := v3lockpb.NewLockClient(m.conn).Lock(caller, &v3lockpb.LockRequest{Name: name})
				ended <- err
			}()
			go func() { _, err := elections.Campaign(caller, &v3electionpb.CampaignRequest{Name: name}); ended <- err }()
			testaid.Eventually(t, "three watchers exist", func() bool { return m.server.data.Newest().Hub.Stats().Watchers == 3 })
			root := lose()
			for range cap(ended) {
				if err := <-ended; !isRefusal(err) {
					t.Errorf("ended with %v", err)
				}
			}
			if resp, err := m.kv.Range(root, &pb.RangeRequest{Key: []byte("a/"), RangeEnd: []byte("a0")}); err != nil || resp.Count != 1 {
				t.Errorf("claims that are left: %v, %v", resp, err)
			}
		})
	}
}

// TestTransfersLoseRight: a stream that has begun ends with its right, and survives
// other changes.
func TestTransfersLoseRight(t *testing.T) {
	all := &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b")}
	for name, begin := range map[string]func(context.Context, *member) (grpc.ClientStream, error){
		"Snapshot": func(ctx context.Context, m *member) (grpc.ClientStream, error) {
			return m.maintenance.Snapshot(ctx, &pb.SnapshotRequest{})
		},
		"RangeStream": func(ctx context.Context, m *member) (grpc.ClientStream, error) { return m.kv.RangeStream(ctx, all) },
		"History":     versionsOfA,
	} {
		t.Run(name, func(t *testing.T) {
			must := succeeds(t)
			m := withLongHistory(t)
			caller, lose := roleRevoked("r").prepare(t, m, m, "root")
			rest := func(change func()) error {
				stream, err := begin(caller, m)
				must(nil, err)
				must(stream.Header())
				change()
				return readAll(stream)
			}
			root := m.login(t, "root", "r")
			if err := rest(func() { must(m.auth.RoleAdd(root, &pb.AuthRoleAddRequest{Name: "x"})) }); err != nil {
				t.Errorf("after another change: %v", err)
			}
			wantError(t, rest(func() {
				must(roleRevoked("root").change(lose(), m.auth))
			}), rpctypes.ErrGRPCPermissionDenied)
		})
	}
}

// withLongHistory starts a member whose keys from a to b take many messages, more than
// gRPC buffers for a client that does not read.
func withLongHistory(t *testing.T) *member {
	t.Helper()
	m := startMember(t, memberOptions{})
	m.fixWindow(t)
	value := make([]byte, 200<<10)
	for i := range 60 {
		succeeds(t)(m.store.Put(testaid.Context(t), &pb.PutRequest{Key: []byte{'a', byte(i)}, Value: value}))
	}
	return m
}

func versionsOfA(ctx context.Context, m *member) (grpc.ClientStream, error) {
	return historypb.NewHistoryClient(m.conn).Versions(ctx,
		&historypb.VersionsRequest{Ranges: []*historypb.Range{{Key: []byte("a"), RangeEnd: []byte("b")}}, Query: &historypb.Query{}})
}

// readAll reads a stream of any kind to its end.
func readAll(stream grpc.ClientStream) error {
	for {
		if err := stream.RecvMsg(new(emptypb.Empty)); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// fixWindow connects again without gRPC's estimate of the bandwidth, which would let the
// client buffer up to 16 MiB.
func (m *member) fixWindow(t *testing.T) {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///member", grpc.WithContextDialer(m.dialer), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithInitialWindowSize(1<<16), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64<<20)))
	succeeds(t)(nil, err)
	succeeds(t)(nil, m.conn.Close())
	m.conn, m.kv, m.lease = conn, pb.NewKVClient(conn), pb.NewLeaseClient(conn)
	m.maintenance, m.cluster, m.auth = pb.NewMaintenanceClient(conn), pb.NewClusterClient(conn), pb.NewAuthClient(conn)
}
