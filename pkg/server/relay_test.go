package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/keelson-io/keelson/internal/cluster/relay"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// hungStore never catches up.
type hungStore struct {
	Store
	waits chan struct{} // gets a value for each fence
}

func (s hungStore) Fence(ctx context.Context) error {
	s.waits <- struct{}{}
	<-ctx.Done()
	return ctx.Err()
}

// relaying is a member that lags, and its leader.
type relaying struct {
	*member
	leader *member
	disk   *memlog.Disk
	route  *relay.Switch
	waits  chan struct{}
}

const relayLeaderID = 77

// startRelayLeader leaves the node to its caller.
func startRelayLeader(t *testing.T) *relaying {
	t.Helper()
	disk := new(memlog.Disk)
	r := &relaying{disk: disk, route: relay.NewSwitch(), waits: make(chan struct{}, 100)}
	r.leader = startMember(t, memberOptions{disk: disk, peer: true, config: func(c *Config) { c.MemberID = relayLeaderID }})
	return r
}

func startRelaying(t *testing.T, peerPort bool) *relaying {
	t.Helper()
	r := startRelayLeader(t)
	r.member = startMember(t, memberOptions{
		disk: r.disk, peer: peerPort,
		wrap:   func(s Store) Store { return hungStore{s, r.waits} },
		config: func(c *Config) { c.Relay, c.Auth.ClientCertAuth = r.route, true },
	})
	return r
}

func (r *relaying) relayTo(leader *member) {
	r.route.Set(relay.State{Relays: true, Excused: true}, leader.conn)
}

// write puts a key that only the leader applies, and returns its revision.
func (r *relaying) write(t *testing.T, key string) int64 {
	t.Helper()
	resp, err := r.leader.kv.Put(testaid.Context(t), &pb.PutRequest{Key: []byte(key)})
	testaid.Must(t, err)
	return resp.Header.Revision
}

// relayedReads returns the header of a read of each kind that takes a fence.
var relayedReads = map[string]func(context.Context, *member) (*pb.ResponseHeader, error){
	"Range": func(ctx context.Context, m *member) (*pb.ResponseHeader, error) {
		resp, err := m.kv.Range(ctx, &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b")})
		return resp.GetHeader(), err
	},
	"Txn": func(ctx context.Context, m *member) (*pb.ResponseHeader, error) {
		get := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("a")}}}
		resp, err := m.kv.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{get}})
		return resp.GetHeader(), err
	},
	"RangeStream": func(ctx context.Context, m *member) (*pb.ResponseHeader, error) {
		stream, err := m.kv.RangeStream(ctx, &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b")})
		if err != nil {
			return nil, err
		}
		resp, err := stream.Recv()
		return resp.GetRangeResponse().GetHeader(), err
	},
	"MemberList": func(ctx context.Context, m *member) (*pb.ResponseHeader, error) {
		resp, err := m.cluster.MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
		return resp.GetHeader(), err
	},
}

// TestWaitingReadIsRelayed: the read outlasts the node's hang, and a leader that has failed.
func TestWaitingReadIsRelayed(t *testing.T) {
	for name, read := range relayedReads {
		t.Run(name, func(t *testing.T) {
			r := startRelaying(t, false)
			failing := make(chan struct{}, 100)
			failed := startMember(t, memberOptions{wrap: func(s Store) Store { return hungStore{s, failing} }})
			var header *pb.ResponseHeader
			done := make(chan error, 1)
			go func() {
				var err error
				header, err = read(testaid.Context(t), r.member)
				done <- err
			}()
			<-r.waits
			r.relayTo(failed)
			<-failing
			failed.grpc.Stop()
			r.relayTo(r.leader)
			if err := <-done; err != nil || header.MemberId != relayLeaderID {
				t.Errorf("got %v, %v; want an answer of the leader", header, err)
			}
		})
	}
}

// TestRelayedListTakesMemory: it counts for the response budget until it is sent.
func TestRelayedListTakesMemory(t *testing.T) {
	r := startRelaying(t, false)
	ctx := testaid.Context(t)
	const size = 1 << 20
	succeeds(t)(r.leader.kv.Put(ctx, &pb.PutRequest{Key: []byte("a"), Value: make([]byte, size)}))
	list, held := &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b")}, &r.server.cfg.Responses.held
	unsent, err := r.server.relayRead(ctx, r.leader.conn, methods[pb.KV_Range_FullMethodName], list)
	if err != nil || held.Load() < size {
		t.Fatalf("%d bytes are held: %v", held.Load(), err)
	}
	unsent.(*reservedResponse).reservation.release()

	r.relayTo(r.leader)
	for range 2 * maxRelayedLists {
		if resp, err := r.kv.Range(ctx, list); len(resp.GetKvs()) != 1 || len(resp.Kvs[0].Value) != size {
			t.Fatalf("got %d keys: %v", len(resp.GetKvs()), err)
		}
	}
	testaid.Eventually(t, "the memory is free", func() bool { return held.Load() == 0 })
}

// TestPeersAreNotRelayed: two nodes that each take the other for the leader must not pass a read back and forth.
func TestPeersAreNotRelayed(t *testing.T) {
	r := startRelaying(t, true)
	r.relayTo(r.leader)
	resp, err := r.kv.Range(testaid.Context(t), &pb.RangeRequest{Key: []byte("a"), Serializable: true})
	if err != nil || resp.Header.MemberId == relayLeaderID {
		t.Errorf("got %v, %v; want an answer of the node itself", resp, err)
	}
}

// TestLeaderChecksRelayedCaller: the node has not even applied that authentication is on.
func TestLeaderChecksRelayedCaller(t *testing.T) {
	r := startRelaying(t, false)
	_, user := r.leader.withUsers(t)
	r.relayTo(r.leader)
	for name, read := range relayedReads {
		if _, err := read(user, r.member); err != nil {
			t.Errorf("%s with a token: %v", name, err)
		}
		if _, err := read(testaid.Context(t), r.member); !errors.Is(err, rpctypes.ErrGRPCUserEmpty) {
			t.Errorf("%s without a token: %v", name, err)
		}
	}
	_, err := r.kv.Range(user, &pb.RangeRequest{Key: []byte("k"), Serializable: true})
	wantError(t, err, rpctypes.ErrGRPCPermissionDenied)
	for key, refused := range map[string]bool{"a": false, "k": true} {
		if _, resp := createWatch(user, t, r.member, key); resp.Canceled != refused {
			t.Errorf("a watch of %s: %v", key, resp)
		}
	}
}

func TestRelayNamesCertificateUser(t *testing.T) {
	r := startRelaying(t, false)
	r.leader.withUsers(t)
	testaid.Must(t, r.store.Fence(testaid.Context(t)))
	state := tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{{Subject: pkix.Name{CommonName: "u"}}}}}
	ctx := r.server.onBehalf(peer.NewContext(testaid.Context(t), &peer.Peer{AuthInfo: credentials.TLSInfo{State: state}}))
	succeeds(t)(r.leader.kv.Range(ctx, &pb.RangeRequest{Key: []byte("a")}))
	_, err := r.leader.kv.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
	wantError(t, err, rpctypes.ErrGRPCPermissionDenied)
}

// TestBegunStreamKeepsItsRoute: a client cannot resume a list of which it has a part.
func TestBegunStreamKeepsItsRoute(t *testing.T) {
	r := startRelaying(t, false)
	r.fixWindow(t)
	ctx := testaid.Context(t)
	const keys = 40
	for i := range keys {
		succeeds(t)(r.leader.kv.Put(ctx, &pb.PutRequest{Key: fmt.Append(nil, "a", i), Value: make([]byte, 256<<10)}))
	}
	r.relayTo(r.leader)
	stream, err := r.kv.RangeStream(ctx, &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b"), Serializable: true})
	testaid.Must(t, err)
	got := 0
	for {
		resp, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		testaid.Must(t, err)
		got += len(resp.RangeResponse.Kvs)
		r.route.Set(relay.State{}, nil)
	}
	if got != keys {
		t.Errorf("got %d keys, want %d", got, keys)
	}
}

func createWatch(ctx context.Context, t *testing.T, m *member, key string) (pb.Watch_WatchClient, *pb.WatchResponse) {
	t.Helper()
	stream, err := pb.NewWatchClient(m.conn).Watch(ctx)
	testaid.Must(t, err)
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}
	testaid.Must(t, stream.Send(&pb.WatchRequest{RequestUnion: create}))
	resp, err := stream.Recv()
	testaid.Must(t, err)
	return stream, resp
}

func TestExcusedFromAnsweredWrite(t *testing.T) {
	r := startRelaying(t, false)
	done := make(chan error, 1)
	go func() { done <- r.server.fenceAnswered(testaid.Context(t)) }()
	<-r.waits
	r.relayTo(r.leader)
	testaid.Must(t, <-done)
	testaid.Must(t, r.server.fenceAnswered(testaid.Context(t)))
}

// TestRelayVouchesForToken: a leader that has restarted, or has not seen the token in use, does not know it.
func TestRelayVouchesForToken(t *testing.T) {
	disk, route := new(memlog.Disk), relay.NewSwitch()
	node := startMember(t, memberOptions{disk: disk, config: func(c *Config) { c.Relay = route }})
	_, user := node.withUsers(t)
	leader := startMember(t, memberOptions{disk: disk, peer: true, config: func(c *Config) { c.MemberID = relayLeaderID }})
	route.Set(relay.State{Relays: true, Excused: true}, leader.conn)
	if resp, err := node.kv.Range(user, &pb.RangeRequest{Key: []byte("a")}); resp.GetHeader().GetMemberId() != relayLeaderID {
		t.Errorf("got %v, %v; want an answer of the leader", resp, err)
	}
	_, err := node.kv.Range(user, &pb.RangeRequest{Key: []byte("k")})
	wantError(t, err, rpctypes.ErrGRPCPermissionDenied)
}

// serializableReads return how many keys "a" they find.
var serializableReads = map[string]func(context.Context, *member) (int64, error){
	"Range": func(ctx context.Context, m *member) (int64, error) {
		resp, err := m.kv.Range(ctx, &pb.RangeRequest{Key: []byte("a"), Serializable: true})
		return resp.GetCount(), err
	},
	"Txn": func(ctx context.Context, m *member) (int64, error) {
		get := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("a"), Serializable: true}}}
		resp, err := m.kv.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{get}})
		if err != nil {
			return 0, err
		}
		return resp.Responses[0].GetResponseRange().Count, nil
	},
	"RangeStream": func(ctx context.Context, m *member) (int64, error) {
		stream, err := m.kv.RangeStream(ctx, &pb.RangeRequest{Key: []byte("a"), Serializable: true})
		if err != nil {
			return 0, err
		}
		resp, err := stream.Recv()
		return int64(len(resp.GetRangeResponse().GetKvs())), err
	},
}

// TestOwnWriteSurvivesChangeOfLeader: the node has acknowledged a write that only the old leader has applied.
func TestOwnWriteSurvivesChangeOfLeader(t *testing.T) {
	for name, read := range serializableReads {
		t.Run(name, func(t *testing.T) {
			r, ctx := startRelaying(t, false), testaid.Context(t)
			next := startMember(t, memberOptions{disk: r.disk, peer: true})
			r.relayTo(r.leader)
			revision := r.write(t, "a")
			testaid.Must(t, r.route.Reach(ctx, revision, func(ctx context.Context, _ int64) error { return r.store.Fence(ctx) }))

			r.relayTo(next)
			if count, err := read(ctx, r.member); count != 1 {
				t.Errorf("through the new leader: %d keys, %v", count, err)
			}
			r.route.Set(relay.State{Relays: true, Excused: true}, nil)
			if count, err := read(ctx, r.member); count != 1 {
				t.Errorf("without a leader: %d keys, %v", count, err)
			}
			if owed := r.route.Owed(); owed != 0 {
				t.Errorf("later reads still wait for revision %d", owed)
			}
		})
	}
}

func TestReadWithoutOwnWriteTimesOut(t *testing.T) {
	route, ctx := relay.NewSwitch(), testaid.Context(t)
	m := startMember(t, memberOptions{config: func(c *Config) { c.Relay, c.RequestTimeout = route, 10*time.Millisecond }})
	route.Set(relay.State{Relays: true, Excused: true}, nil)
	succeeds(t)(serializableReads["Range"](ctx, m)) // it has acknowledged nothing yet
	testaid.Must(t, route.Reach(ctx, 2, func(ctx context.Context, _ int64) error {
		<-ctx.Done()
		return ctx.Err()
	}))
	_, err := serializableReads["Range"](ctx, m)
	wantError(t, err, rpctypes.ErrGRPCTimeout)
}
