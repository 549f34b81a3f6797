package server

import (
	"context"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/cluster/relay"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/watch"
)

func expectEvents(t *testing.T, stream pb.Watch_WatchClient, revisions ...int64) {
	t.Helper()
	for len(revisions) > 0 {
		resp, err := stream.Recv()
		if len(resp.GetEvents()) == 0 {
			t.Fatalf("got %v, %v; want revision %d", resp, err, revisions[0])
		}
		for _, event := range resp.Events {
			if len(revisions) == 0 || event.Kv.ModRevision != revisions[0] {
				t.Fatalf("got %v; want the revisions %v", resp, revisions)
			}
			revisions = revisions[1:]
		}
	}
}

func expectProgress(t *testing.T, stream pb.Watch_WatchClient, revision int64) {
	t.Helper()
	testaid.Must(t, stream.Send(progressRequest))
	if resp, err := stream.Recv(); resp.GetWatchId() != watch.NoWatch || resp.Header.Revision != revision {
		t.Fatalf("got %v, %v; want progress to revision %d", resp, err, revision)
	}
}

// replica is a relaying node with its own disk, on which the leader's compactions delete nothing.
type replica struct {
	*relaying
	unapplied []func()
}

func startReplica(t *testing.T) *replica {
	t.Helper()
	r := startRelayLeader(t)
	r.member = startMember(t, memberOptions{config: func(c *Config) { c.Relay = r.route }})
	return &replica{relaying: r}
}

func (r *replica) write(t *testing.T, key string) int64 {
	t.Helper()
	r.unapplied = append(r.unapplied, func() { succeeds(t)(r.store.Put(t.Context(), &pb.PutRequest{Key: []byte(key)})) })
	return r.relaying.write(t, key)
}

func (r *replica) compact(t *testing.T, revision int64) {
	t.Helper()
	req := &pb.CompactionRequest{Revision: revision}
	r.unapplied = append(r.unapplied, func() { succeeds(t)(r.store.Compact(t.Context(), req)) })
	succeeds(t)(r.leader.kv.Compact(testaid.Context(t), req))
}

// applyAll ends the node's stall.
func (r *replica) applyAll() {
	for _, apply := range r.unapplied {
		apply()
	}
	r.unapplied = nil
}

// TestWatchOutlastsRelaying has a quiet watcher beside one that has not reached its start.
func TestWatchOutlastsRelaying(t *testing.T) {
	r := startReplica(t)
	stream, _ := createWatch(testaid.Context(t), t, r.member, "a")
	r.write(t, "other")
	r.compact(t, r.write(t, "other"))
	r.applyAll()
	testaid.Must(t, stream.Send(createRequest(7, watch.Request{Key: []byte("later"), StartRevision: 1000})))
	succeeds(t)(stream.Recv())

	r.relayTo(r.leader)
	expectEvents(t, stream, r.write(t, "a"))

	next := startMember(t, memberOptions{disk: r.disk, peer: true})
	r.leader.grpc.Stop()
	r.leader = next
	missed := r.write(t, "a")
	r.relayTo(next)
	expectEvents(t, stream, missed)

	r.route.Set(relay.State{}, nil)
	last := r.write(t, "a")
	r.applyAll()
	expectEvents(t, stream, last)
}

// TestWatchOutlastsCompactionDuringStall: only the node itself can still deliver the first event.
func TestWatchOutlastsCompactionDuringStall(t *testing.T) {
	r := startReplica(t)
	stream, _ := createWatch(testaid.Context(t), t, r.member, "a")
	first := r.write(t, "a")
	r.applyAll()
	expectEvents(t, stream, first)
	missed := r.write(t, "a")
	r.write(t, "other")
	r.compact(t, r.write(t, "other"))
	r.relayTo(r.leader)

	testaid.Must(t, stream.Send(createRequest(7, watch.Request{Key: []byte("b")})))
	succeeds(t)(stream.Recv())
	expectEvents(t, stream, r.write(t, "b")) // so the leader has also denied the first watcher
	r.applyAll()
	expectEvents(t, stream, missed)
	expectEvents(t, stream, r.write(t, "a")) // from the leader again
}

func TestNewWatchStartsAtLeadersRevision(t *testing.T) {
	r, ctx := startReplica(t), testaid.Context(t)
	old, own := r.write(t, "a"), r.write(t, "a")
	r.compact(t, own)
	r.relayTo(r.leader)
	stream, created := createWatch(ctx, t, r.member, "a")
	if created.Header.Revision != own {
		t.Errorf("created at revision %d, want %d", created.Header.Revision, own)
	}
	next := r.write(t, "a")
	expectEvents(t, stream, next)
	expectProgress(t, stream, r.write(t, "other"))

	testaid.Must(t, stream.Send(createRequest(7, watch.Request{Key: []byte("a"), StartRevision: old})))
	succeeds(t)(stream.Recv())
	if resp, err := stream.Recv(); resp.GetCompactRevision() != own {
		t.Errorf("got %v, %v; want a cancellation by compaction", resp, err)
	}
}

// TestRelayedWatchHasEachEventOnce lets the node and the leader race, while the route changes.
func TestRelayedWatchHasEachEventOnce(t *testing.T) {
	r := startRelaying(t, false)
	stream, _ := createWatch(testaid.Context(t), t, r.member, "a")
	ctx, cancel := context.WithCancel(t.Context())
	var applying sync.WaitGroup
	defer applying.Wait()
	defer cancel()
	applies := make(chan struct{}, 1000)
	applying.Go(func() {
		for ctx.Err() == nil {
			select {
			case <-applies:
				_ = r.store.Fence(ctx) // a failure leaves the watch silent
			case <-ctx.Done():
			}
		}
	})
	random := testaid.NewRandom(t)
	for range 100 {
		r.route.Set(relay.State{Relays: random.IntN(3) > 0}, r.leader.conn)
		var revisions []int64
		for range 1 + random.IntN(5) {
			revisions = append(revisions, r.write(t, "a"))
		}
		if !r.route.Relays() || random.IntN(2) == 0 {
			applies <- struct{}{}
		}
		expectEvents(t, stream, revisions...)
	}
}

// TestWatchWithUnappliedLogin: the client has logged in elsewhere during the stall, and then loses its permission.
func TestWatchWithUnappliedLogin(t *testing.T) {
	r := startRelaying(t, false)
	root, user := r.leader.withUsers(t)
	r.relayTo(r.leader)
	stream, _ := createWatch(user, t, r.member, "a")
	resp, err := r.leader.kv.Put(root, &pb.PutRequest{Key: []byte("a")})
	testaid.Must(t, err)
	expectEvents(t, stream, resp.Header.Revision)

	succeeds(t)(r.leader.auth.UserDelete(root, &pb.AuthUserDeleteRequest{Name: "u"}))
	succeeds(t)(r.leader.kv.Put(root, &pb.PutRequest{Key: []byte("a")}))
	testaid.Must(t, r.store.Fence(testaid.Context(t)))
	if resp, err := stream.Recv(); !resp.GetCanceled() {
		t.Errorf("got %v, %v; want a cancellation", resp, err)
	}
}

// TestDeniedWatcherWaitsOnlySoLong: behind a disk that never responds, the client must learn that it has to list again.
func TestDeniedWatcherWaitsOnlySoLong(t *testing.T) {
	stream := startMember(t, memberOptions{}).server.newStream()
	defer stream.Close()
	stream.Create(watch.Request{Key: []byte("a")})
	stream.Pop()
	all, now := newTwins(stream), time.Now()
	for range 2 { // from the revision before, and then from its own
		id := all.update(now)[0].GetCreateRequest().WatchId
		all.take(&pb.WatchResponse{WatchId: id, Created: true}, now)
		all.take(&pb.WatchResponse{WatchId: id, Canceled: true, CompactRevision: 9}, now)
	}
	for _, waited := range []time.Duration{twinPatience, twinPatience + time.Second} {
		all.update(now.Add(waited))
		if resp, _ := stream.Pop(); (resp.CompactRevision == 9) != (waited > twinPatience) {
			t.Errorf("after %v: %+v", waited, resp)
		}
	}
}
