// Package differential sends random sequences of requests to a real etcd and to keelson,
// and compares every answer, every error and what every watcher receives.
//
// Both servers are used for many sequences. Each sequence first deletes all keys and
// compacts, and counts revisions from there, so that a failing sequence can shrink to its
// cause.
//
// With KEELSON_TEST_DATASTORE=cluster or postgres, keelson has three nodes. A sequence watches
// one of them, and its requests move from node to node.
package differential

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// side is one of the two servers. In a cluster, requests go to one node at a time, and
// the watches stay on one node.
type side struct {
	*node   // receives the requests
	watched *node
	nodes   []*node
}

// node is a server with its clients.
type node struct {
	srv   *harness.Server
	kv    pb.KVClient
	watch pb.WatchClient
	lease pb.LeaseClient
	maint pb.MaintenanceClient
}

var onPostgres = os.Getenv("KEELSON_TEST_DATASTORE") == "postgres"

func newSide(t *testing.T, backend harness.Backend) *side {
	t.Helper()
	s, servers, args := &side{}, 1, []string{"--watch-progress-notify-interval=100ms"}
	if backend == harness.Keelson && onPostgres {
		servers, args = 3, append(args, harness.DatastoreArgs(t)...)
	}
	for range servers {
		for _, n := range harness.StartServer(t, backend, args...).Nodes {
			if backend == harness.Etcd {
				n.ExpectExit() // fatalf skips a sequence that crashes etcd
			}
			s.nodes = append(s.nodes, newNode(t, n))
		}
	}
	s.node, s.watched = s.nodes[0], s.nodes[0]
	return s
}

func newNode(t *testing.T, srv *harness.Server) *node {
	t.Helper()
	conn, err := grpc.NewClient(srv.Endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64<<20), grpc.WaitForReady(true)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return &node{
		srv: srv, kv: pb.NewKVClient(conn), watch: pb.NewWatchClient(conn),
		lease: pb.NewLeaseClient(conn), maint: pb.NewMaintenanceClient(conn),
	}
}

// pair is the two servers under comparison. It is replaced after a difference, since the
// two may then have different data.
type pair struct {
	etcd, keelson *side
	compacted     map[int64]bool // revisions that were compacted
}

func newPair(t *testing.T) *pair {
	t.Helper()
	return &pair{
		etcd: newSide(t, harness.Etcd), keelson: newSide(t, harness.Keelson),
		compacted: map[int64]bool{},
	}
}

// workers run in parallel, each with its own pair: they mostly wait for etcd, which
// serves new watchers ten times a second.
const workers = 4

var sequences = flag.Int("sequences", 0, "the number of random sequences; the default depends on the tier")

func TestDifferential(t *testing.T) {
	total := cmp.Or(*sequences, tier.Cases(300, 40))
	testaid.Must(t, flag.Set("rapid.checks", strconv.Itoa((total+workers-1)/workers)))
	testaid.Must(t, flag.Set("rapid.nofailfile", "true"))
	for worker := range workers {
		t.Run(strconv.Itoa(worker), func(t *testing.T) {
			t.Parallel()
			var p *pair
			rapid.Check(t, func(rt *rapid.T) {
				if p == nil {
					p = newPair(t)
				}
				same := false
				defer func() {
					if !same {
						for _, n := range slices.Concat(p.etcd.nodes, p.keelson.nodes) {
							n.srv.Kill()
						}
						p = nil
					}
				}()
				p.run(t.Context(), rt)
				same = true
			})
		})
	}
}

func (p *pair) run(ctx context.Context, rt *rapid.T) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	s := &sequence{rt: rt, ctx: ctx, pair: p}
	s.begin()
	for n := between(s, "steps", 1, 40); n > 0; n-- {
		s.step()
	}
	s.end()
}

// sequence is one run of random requests.
type sequence struct {
	rt *rapid.T
	// ctx ends with the sequence.
	ctx context.Context //nolint:containedctx // of one call of the property
	*pair
	base     int64                   // the revision that the sequence begins at
	rev      int64                   // the current revision
	compact  int64                   // the last compacted revision
	watchers [2]pb.Watch_WatchClient // of all keys
	events   []*mvccpb.Event         // all events since base
	streams  []*stream
	past     bool      // a watcher may be behind
	timedOut bool      // etcd did not answer in time
	short    time.Time // when a lease of 2 seconds, which still exists, was requested
}

// fatalf ends the sequence with a failure, unless etcd itself has failed and there is
// nothing to compare with. On a slow disk etcd times out. And after a compaction at a
// revision that deletes a key and puts it again, etcd loses the key, and ends itself when
// the key is read.
func (s *sequence) fatalf(format string, args ...any) {
	what := fmt.Sprintf(format, args...)
	if s.timedOut {
		s.rt.Skip("etcd timed out: " + what)
	}
	if !s.short.IsZero() && time.Since(s.short) > 2*time.Second {
		s.rt.Skip("a lease may have expired: " + what)
	}
	select {
	case <-s.etcd.srv.Done():
		if bytes.Contains(s.etcd.srv.Log(), []byte("range failed to find revision pair")) {
			s.rt.Skip("etcd has lost a key: " + what)
		}
	case <-time.After(time.Second):
	}
	s.rt.Fatal(what)
}

// begin brings both servers into the same, nearly empty state.
func (s *sequence) begin() {
	s.move("watched node", s.keelson.nodes)
	s.keelson.watched = s.keelson.node
	leases := s.call(&pb.LeaseLeasesRequest{})
	for _, l := range leases.(*pb.LeaseLeasesResponse).Leases {
		s.call(&pb.LeaseRevokeRequest{ID: l.ID})
	}
	s.call(&pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	put := s.call(&pb.PutRequest{Key: []byte("base")}).(*pb.PutResponse)
	s.base, s.rev = put.Header.Revision, put.Header.Revision
	s.call(&pb.CompactionRequest{Revision: s.base, Physical: true})
	s.compact, s.compacted[s.base] = s.base, true
	s.events = []*mvccpb.Event{{Kv: &mvccpb.KeyValue{Key: []byte("base"), ModRevision: s.base}}}
	for i, side := range s.sides() {
		s.watchers[i] = s.open(side, s.base+1)
	}
}

// move sends the next requests to keelson to one of nodes. That node must show at once
// what other nodes have answered.
func (s *sequence) move(label string, nodes []*node) {
	if len(nodes) < 2 {
		return
	}
	n := between(s, label, 0, len(nodes)-1)
	s.rt.Logf("requests go to node %d", n)
	s.keelson.node = nodes[n]
	if _, err := s.keelson.kv.Range(s.ctx, &pb.RangeRequest{Key: []byte("base")}); err != nil {
		s.fatalf("node %d: %v", n, err)
	}
}

func (s *sequence) sides() [2]*side { return [2]*side{s.etcd, s.keelson} }

// open starts a watch of all keys.
func (s *sequence) open(side *side, from int64) pb.Watch_WatchClient {
	stream, err := side.watched.watch.Watch(s.ctx)
	if err != nil {
		s.fatalf("%v", err)
	}
	err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
		Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: from, PrevKv: true,
	}}})
	if err != nil {
		s.fatalf("%v", err)
	}
	resp, err := stream.Recv()
	if err != nil || !resp.Created || resp.Canceled {
		s.fatalf("creating a watch from %d: %v %v", from, resp, err)
	}
	return stream
}

// read reads a watch until it has returned all events up to a revision.
func (s *sequence) read(stream pb.Watch_WatchClient, until int64) []*mvccpb.Event {
	var events []*mvccpb.Event
	for {
		resp, err := stream.Recv()
		if err != nil {
			s.fatalf("watch, waiting for revision %d: %v; got\n%s", until, err, lines(events))
		}
		if resp.Canceled {
			s.fatalf("watch canceled: %v", resp)
		}
		events = append(events, resp.Events...)
		if len(events) > 0 && events[len(events)-1].Kv.ModRevision >= until {
			return events
		}
	}
}

func lines(events []*mvccpb.Event) string {
	var out strings.Builder
	for _, ev := range events {
		out.WriteString(text(ev) + "\n")
	}
	return out.String()
}

// step sends one random request to both servers, and compares the answers and the events
// that follow; or it does something with a watch.
func (s *sequence) step() {
	if len(s.keelson.nodes) > 1 && s.pick("move", 2, 1) == 1 {
		s.move("node", s.keelson.nodes)
	}
	switch s.pick("step", 120, 80, 1, 2, 2, 1) {
	case 0:
		s.sendOvertaken(s.request())
	case 1:
		s.watchStep()
	case 2:
		s.heap()
	case 3:
		s.shortLease()
	case 4:
		s.crash()
	case 5:
		s.pickedLease()
	}
}

// sendOvertaken precedes a write with a put through another server, which the write has then probably missed.
func (s *sequence) sendOvertaken(req proto.Message) {
	_, writes := req.(interface{ GetPrevKv() bool })
	if txn, ok := req.(*pb.TxnRequest); ok {
		writes = slices.ContainsFunc(txn.Success, func(op *pb.RequestOp) bool { return op.GetRequestPut() != nil })
	}
	if !onPostgres || !writes || s.keelson.node == s.keelson.watched {
		s.send(req)
		return
	}
	next := s.keelson.node
	s.keelson.node = s.keelson.watched
	s.send(&pb.PutRequest{Key: []byte("base")})
	s.keelson.node = next
	s.send(req)
	s.call(&pb.RangeRequest{Key: []byte("base")}) // an invalid request has not made the server catch up
}

func (s *sequence) send(req proto.Message) {
	if _, ok := req.(*pb.CompactionRequest); ok {
		s.catchUp()
	}
	resp := s.call(req)
	if c, ok := req.(*pb.CompactionRequest); ok && resp != nil {
		s.compact, s.compacted[c.Revision] = c.Revision, true
	}
	if resp == nil {
		return
	}
	h, ok := resp.(interface{ GetHeader() *pb.ResponseHeader })
	if !ok || h.GetHeader().GetRevision() <= s.rev {
		return
	}
	s.rev = h.GetHeader().GetRevision()
	s.events = append(s.events, s.sameEvents("watched", s.watchers, s.rev)...)
	s.settleAll(string(req.ProtoReflect().Descriptor().Name()))
}

// crash kills keelson and starts it again, so that its memory holds no past events:
// watches must read them from the log. The streams end. In a cluster, it kills the
// watched node, which may be the leader.
func (s *sequence) crash() {
	s.rt.Log("keelson is killed")
	if err := s.keelson.watched.srv.TryRestart(); err != nil {
		s.fatalf("%v", err)
	}
	s.move("node after the crash", s.keelson.nodes)
	for _, n := range s.keelson.nodes { // each must at once show the current data
		if _, err := n.kv.Range(s.ctx, &pb.RangeRequest{Key: []byte("base")}); err != nil {
			s.fatalf("%v", err)
		}
	}
	for _, in := range s.watchers {
		if err := in.CloseSend(); err != nil {
			s.fatalf("%v", err)
		}
	}
	s.streams = nil
	for i, side := range s.sides() {
		s.watchers[i] = s.open(side, s.rev+1)
	}
	for range 4 { // how the past looks after the crash
		s.watchStep()
	}
}

// sameEvents returns the events of two watches of all keys, which must be the same.
func (s *sequence) sameEvents(what string, streams [2]pb.Watch_WatchClient, until int64) []*mvccpb.Event {
	events := s.read(streams[0], until)
	want, got := lines(events), lines(s.read(streams[1], until))
	if got != want {
		s.fatalf("%s up to %d\nof etcd:\n%sof keelson:\n%s", what, until, want, got)
	}
	return events
}

// end compares the final state and its history, through reads and through a watch that
// starts in the past.
func (s *sequence) end() {
	s.send(&pb.PutRequest{Key: []byte("end")})
	for rev := s.compact; rev <= s.rev; rev++ {
		s.call(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: rev})
	}
	s.call(&pb.HashKVRequest{})
	from := s.compact
	if s.overtaken(from) {
		from++
	}
	var late [2]pb.Watch_WatchClient
	for i, side := range s.sides() {
		late[i] = s.open(side, from)
	}
	s.sameEvents(fmt.Sprint("watched from ", from), late, s.rev)
	for _, stream := range slices.Concat(s.watchers[:], late[:]) {
		if err := stream.CloseSend(); err != nil {
			s.fatalf("%v", err)
		}
	}
}

// call sends a request to both servers, compares the answers and returns etcd's, or nil
// if it is an error.
func (s *sequence) call(req proto.Message) proto.Message {
	want, wantErr := s.etcd.send(s.ctx, req)
	s.timedOut = s.timedOut || rpctypes.ErrorDesc(wantErr) == rpctypes.ErrorDesc(rpctypes.ErrGRPCTimeout)
	got, gotErr := s.keelson.send(s.ctx, req)
	a, b := answer(want, wantErr), answer(got, gotErr)
	s.rt.Logf("%s %s -> %s", req.ProtoReflect().Descriptor().Name(), text(req), a)
	if a != b {
		s.fatalf("%s %s\netcd:    %s\nkeelson: %s", req.ProtoReflect().Descriptor().Name(), text(req), a, b)
	}
	if wantErr != nil {
		return nil
	}
	return want
}

// streamed is a Range request that is sent as RangeStream.
type streamed struct{ *pb.RangeRequest }

func (c *side) send(ctx context.Context, req proto.Message) (proto.Message, error) {
	switch r := req.(type) {
	case *pb.RangeRequest:
		return c.kv.Range(ctx, r)
	case *pb.PutRequest:
		return c.kv.Put(ctx, r)
	case *pb.DeleteRangeRequest:
		return c.kv.DeleteRange(ctx, r)
	case *pb.TxnRequest:
		return c.kv.Txn(ctx, r)
	case *pb.CompactionRequest:
		return c.kv.Compact(ctx, r)
	case *pb.HashKVRequest:
		return c.maint.HashKV(ctx, r)
	case *pb.LeaseGrantRequest:
		return c.lease.LeaseGrant(ctx, r)
	case *pb.LeaseRevokeRequest:
		return c.lease.LeaseRevoke(ctx, r)
	case *pb.LeaseTimeToLiveRequest:
		return c.lease.LeaseTimeToLive(ctx, r)
	case *pb.LeaseLeasesRequest:
		return c.lease.LeaseLeases(ctx, r)
	case *pb.LeaseKeepAliveRequest:
		return c.keepAlive(ctx, r)
	case streamed:
		return c.rangeStream(ctx, r.RangeRequest)
	default:
		return nil, fmt.Errorf("no RPC takes %T", req)
	}
}

func (c *side) keepAlive(ctx context.Context, r *pb.LeaseKeepAliveRequest) (proto.Message, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.lease.LeaseKeepAlive(ctx)
	if err != nil {
		return nil, err
	}
	if err := stream.Send(r); err != nil {
		return nil, err
	}
	return stream.Recv()
}

// chunked is the combined answer to a RangeStream.
type chunked struct {
	*pb.RangeResponse
	keys []int // of each chunk
}

func (c *side) rangeStream(ctx context.Context, req *pb.RangeRequest) (proto.Message, error) {
	stream, err := c.kv.RangeStream(ctx, req)
	if err != nil {
		return nil, err
	}
	merged := chunked{RangeResponse: &pb.RangeResponse{}}
	for {
		resp, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			if req.Limit < 0 {
				merged.keys = nil // etcd sends such an answer in one chunk
			}
			return merged, nil
		}
		if err != nil {
			return nil, err
		}
		merged.keys = append(merged.keys, len(resp.RangeResponse.Kvs))
		proto.Merge(merged.RangeResponse, resp.RangeResponse)
	}
}

var (
	marshal = prototext.MarshalOptions{}
	long    = regexp.MustCompile("x{100,}")
)

func text(m proto.Message) string {
	switch m := m.(type) {
	case streamed:
		return "as a stream: " + text(m.RangeRequest)
	case chunked:
		return fmt.Sprint("in chunks of ", m.keys, ": ", text(m.RangeResponse))
	}
	// prototext varies its spacing between builds, but not within one.
	return long.ReplaceAllStringFunc(marshal.Format(m), func(value string) string {
		return fmt.Sprintf("%d x", len(value))
	})
}

// answer renders a response without the values that differ between servers.
func answer(resp proto.Message, err error) string {
	if err != nil {
		st := status.Convert(err)
		return fmt.Sprintf("%v %q", st.Code(), st.Message())
	}
	if r, ok := resp.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		if h := r.GetHeader(); h != nil {
			h.ClusterId, h.MemberId, h.RaftTerm = 0, 0, 0
		}
	}
	switch r := resp.(type) {
	case *pb.LeaseTimeToLiveResponse:
		// etcd returns the keys in no order, and the remaining time changes.
		slices.SortFunc(r.Keys, slices.Compare)
		r.TTL = min(r.TTL, 1)
	case *pb.LeaseLeasesResponse:
		// The order is that of expiry, which depends on timing. The contract suite checks it.
		slices.SortFunc(r.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	}
	return text(resp)
}

// The servers may list leases in different orders, since their clocks and restarts differ.
func TestAnswerIgnoresLeaseOrder(t *testing.T) {
	list := func(first, second int64) string {
		return answer(&pb.LeaseLeasesResponse{Leases: []*pb.LeaseStatus{{ID: first}, {ID: second}}}, nil)
	}
	ids := []int64{-1 << 63, -1, 0, 1, 1<<63 - 1}
	for i, a := range ids {
		for _, b := range ids[:i] {
			if list(a, b) != list(b, a) {
				t.Errorf("%s differs from %s", list(a, b), list(b, a))
			}
		}
	}
}
