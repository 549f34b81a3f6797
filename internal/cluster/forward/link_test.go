package forward

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	logrustest "github.com/sirupsen/logrus/hooks/test"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/cluster/ticket"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestForwardTogether: requests that wait at the same time travel in one message, and
// so do their answers. Each request gets its own answer, whatever the order.
func TestForwardTogether(t *testing.T) {
	leader := startLeader(t, 9)
	f := startFollower(t, leader, time.Minute)
	l := newLink(f.Node, Leader{ID: leader.id, Conn: leader.conn, Term: 1})
	const n = 20
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() {
			resp := new(pb.PutResponse)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			err := l.callWith(ctx, Put, &pb.PutRequest{Key: fmt.Append(nil, i)}, resp)
			if err != nil || resp.Header.Revision != int64(1000+i) {
				t.Errorf("call %d: %v, %v", i, resp, err)
			}
		})
	}
	testaid.Eventually(t, "the requests wait", func() bool { return l.waiting() == n })
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { l.run(ctx) })
	s := leader.next(t)
	all := s.message()
	if len(all) != n {
		t.Errorf("the first message has %d requests of %d", len(all), n)
	}
	slices.Reverse(all)
	var answers []byte
	for _, r := range all {
		var req pb.PutRequest
		if err := proto.Unmarshal(r.body, &req); err != nil || r.kind != Put || r.millis == 0 {
			t.Errorf("a request: %v, kind %d, %d ms", err, r.kind, r.millis)
		}
		var i int64
		_, _ = fmt.Sscan(string(req.Key), &i)
		answers = append(answers, answerFrame(t, r.id, responseFrame, answerOf(1000+i))...)
	}
	s.send(answers)
	calls.Wait()
	cancel()
	running.Wait()
}

func (l *link) callWith(ctx context.Context, kind Kind, req proto.Message, resp Response) error {
	r := &Request{Kind: kind, Message: req, Response: resp}
	return l.call(ctx, r, ticket.Ticket{}, l.node.limitOf(r))
}

func (l *link) waiting() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.queue)
}

// TestForwardStatus: the leader's answers reach the client unchanged.
func TestForwardStatus(t *testing.T) {
	leader := startLeader(t, 9)
	f := startFollower(t, leader, time.Minute)
	st, err := status.New(codes.FailedPrecondition, "it is so").WithDetails(&errdetails.RetryInfo{})
	if err != nil {
		t.Fatal(err)
	}
	put := f.put(testaid.Context(t), "a")
	s := leader.next(t)
	s.send(answerFrame(t, s.message()[0].id, statusFrame, st.Proto()))
	got := status.Convert((<-put).err)
	if !proto.Equal(got.Proto(), st.Proto()) {
		t.Errorf("the client got %v, the leader said %v", got.Proto(), st.Proto())
	}
	put = f.put(testaid.Context(t), "a")
	s.respond(s.message()[0].id, answerOf(7))
	r := <-put
	if !proto.Equal(r.resp, answerOf(7)) || r.err != nil {
		t.Errorf("the client got %v, %v", r.resp, r.err)
	}
}

// TestForwardCut: if a stream ends, the outcome of the requests sent on it without a ticket is unknown,
// and they are not sent again. The next request opens a new stream.
func TestForwardCut(t *testing.T) {
	response := answerFrame(t, 1, responseFrame, answerOf(7))
	for name, cut := range map[string]func(*scriptedStream){
		"refused":       func(s *scriptedStream) { s.end <- rpctypes.ErrGRPCStopped },
		"ended":         func(s *scriptedStream) { s.end <- nil },
		"half a frame":  func(s *scriptedStream) { s.send(response[:len(response)-1]) },
		"half a header": func(s *scriptedStream) { s.send(response[:2]) },
		"no message":    func(s *scriptedStream) { s.send(append(appendFrame(nil, 1, responseFrame, 0, 1), 0xff)) },
		"no status":     func(s *scriptedStream) { s.send(append(appendFrame(nil, 1, statusFrame, 0, 1), 0xff)) },
	} {
		t.Run(name, func(t *testing.T) {
			leader := startLeader(t, 9)
			f := startFollower(t, leader, time.Minute)
			put := f.put(testaid.Context(t), "a")
			s := leader.next(t)
			s.message()
			cut(s)
			wantError(t, (<-put).err, rpctypes.ErrGRPCTimeoutDueToLeaderFail)
			put = f.put(testaid.Context(t), "b")
			s = leader.next(t)
			again := s.message()
			if len(again) != 1 || string(again[0].body) != "\n\x01b" {
				t.Errorf("the next stream begins with %v", again)
			}
			s.respond(again[0].id, answerOf(7))
			if r := <-put; r.err != nil {
				t.Error(r.err)
			}
		})
	}
}

// TestForwardConnectionCut: the same, if the connection ends.
func TestForwardConnectionCut(t *testing.T) {
	leader := startLeader(t, 9)
	f := startFollower(t, leader, time.Minute)
	put := f.put(testaid.Context(t), "a")
	leader.next(t).message()
	_ = leader.conn.Close()
	wantError(t, (<-put).err, rpctypes.ErrGRPCTimeoutDueToLeaderFail)
}

// TestForwardRefused: a node that refuses the stream gets no requests. It may belong to
// another cluster and have the leader's address.
func TestForwardRefused(t *testing.T) {
	other := New(Config{ClusterID: testCluster + 1, NodeID: 9})
	g := grpc.NewServer(grpc.ForceServerCodecV2(frameCodec{}))
	var answered atomic.Bool
	other.Register(g, map[Kind]Method{Put: {
		Request: func() proto.Message { return new(pb.PutRequest) },
		Answer: func(context.Context, any) (proto.Message, error) {
			answered.Store(true)
			return new(pb.PutResponse), nil
		},
	}})
	f := startFollower(t, &scriptedLeader{id: 9, conn: serveOn(t, g)}, 300*time.Millisecond)
	wantError(t, (<-f.put(testaid.Context(t), "a")).err, rpctypes.ErrGRPCNoLeader)
	if answered.Load() {
		t.Error("the request was answered")
	}
}

// TestForwardRefusedLog: if a leader refuses the stream again and again, one warning is
// logged, and another one only after it has answered in between.
func TestForwardRefusedLog(t *testing.T) {
	leader := startLeader(t, 9)
	leader.refuses.Store(true)
	logger, hook := logrustest.NewNullLogger()
	f := startFollowerThatLogs(t, leader, time.Minute, logger)
	logged := func() (warnings, again int) {
		for _, e := range hook.AllEntries() {
			switch {
			case strings.Contains(e.Message, "cannot pass requests on to the leader"):
				warnings++
			case strings.Contains(e.Message, "passed on to the leader again"):
				again++
			}
		}
		return warnings, again
	}
	for outage := 1; outage <= 2; outage++ {
		put := f.put(testaid.Context(t), "a")
		before := leader.refusals.Load()
		testaid.Eventually(t, "the leader refuses four more", func() bool { return leader.refusals.Load() >= before+4 })
		if warnings, _ := logged(); warnings != outage {
			t.Errorf("%d warnings in outage %d", warnings, outage)
		}
		leader.refuses.Store(false)
		s := leader.next(t)
		s.respond(s.message()[0].id, answerOf(7))
		if r := <-put; r.err != nil {
			t.Error(r.err)
		}
		if _, again := logged(); again != outage {
			t.Errorf("the log says %d times that an outage is over, want %d", again, outage)
		}
		leader.refuses.Store(true)
		refusals := leader.refusals.Load()
		s.end <- nil
		testaid.Eventually(t, "the leader refuses again", func() bool { return leader.refusals.Load() > refusals }) // no request is sent on this stream
	}
}

// TestForwardDeadline: the leader learns how long a client will wait, and when it has
// stopped waiting.
func TestForwardDeadline(t *testing.T) {
	leader := startLeader(t, 9)
	f := startFollower(t, leader, time.Minute)
	const patience = 20 * time.Second
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	put := f.put(ctx, "a")
	s := leader.next(t)
	all := s.message()
	if len(all) != 1 || all[0].millis == 0 || all[0].millis > uint64(patience.Milliseconds()+1) {
		t.Errorf("the request: %+v", all)
	}
	cancel()
	if err := (<-put).err; status.Code(err) != codes.Canceled {
		t.Error(err)
	}
	if gone := s.message(); len(gone) != 1 || gone[0].kind != cancelFrame || gone[0].id != all[0].id {
		t.Errorf("the leader gets %+v after the end of %+v", gone, all)
	}
	s.respond(all[0].id, answerOf(7)) // too late, which does no harm
	put = f.put(testaid.Context(t), "b")
	s.respond(s.message()[0].id, answerOf(8))
	if r := <-put; r.err != nil || r.resp.Header.Revision != 8 {
		t.Error(r)
	}
}

// TestForwardCanceledBefore: a request that is canceled before it was sent is never
// sent.
func TestForwardCanceledBefore(t *testing.T) {
	leader := startLeader(t, 9)
	f := startFollower(t, leader, time.Minute)
	l := newLink(f.Node, Leader{ID: leader.id, Conn: leader.conn, Term: 1})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 2)
	go func() { done <- l.callWith(ctx, Put, &pb.PutRequest{Key: []byte("a")}, new(pb.PutResponse)) }()
	testaid.Eventually(t, "a request waits", func() bool { return l.waiting() == 1 })
	cancel()
	if err := <-done; err != context.Canceled { //nolint:errorlint // as it is
		t.Error(err)
	}
	go func() {
		done <- l.callWith(testaid.Context(t), DeleteRange, &pb.DeleteRangeRequest{Key: []byte("b")}, new(pb.DeleteRangeResponse))
	}()
	testaid.Eventually(t, "a request waits", func() bool { return l.waiting() == 1 })
	ctx, cancel = context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { l.run(ctx) })
	s := leader.next(t)
	if all := s.message(); len(all) != 1 || all[0].kind != DeleteRange {
		t.Errorf("the leader got %+v", all)
	} else {
		s.respond(all[0].id, &pb.DeleteRangeResponse{Header: &pb.ResponseHeader{Revision: 7}})
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
	cancel()
	running.Wait()
}

// TestForwardTimeout: a request waits for a silent leader only as long as a request may
// take.
func TestForwardTimeout(t *testing.T) {
	leader := startLeader(t, 9)
	f := startFollower(t, leader, time.Second) // long enough to send the request
	put := f.put(testaid.Context(t), "a")
	s := leader.next(t)
	s.message()
	wantError(t, (<-put).err, rpctypes.ErrGRPCTimeoutDueToLeaderFail)
	if gone := s.message(); len(gone) != 1 || gone[0].kind != cancelFrame {
		t.Errorf("the leader gets %+v", gone)
	}
}

// TestForwardUnshown: a request that is done, but whose result this node does not show,
// ends with a timeout and no other error.
func TestForwardUnshown(t *testing.T) {
	leader := startLeader(t, 9)
	f := startFollower(t, leader, time.Second) // long enough for an answer
	asked := make(chan int64, 10)
	f.reach = func(ctx context.Context, revision int64) error {
		asked <- revision
		<-ctx.Done()
		return ctx.Err()
	}
	put := f.put(testaid.Context(t), "a")
	s := leader.next(t)
	s.respond(s.message()[0].id, answerOf(7))
	wantError(t, (<-put).err, rpctypes.ErrGRPCTimeout)
	select {
	case revision := <-asked:
		if revision != 7 {
			t.Errorf("waited for revision %d", revision)
		}
	default:
		t.Error("the node did not wait for the revision")
	}
	// Later requests may be answered while this node still shows nothing.
	put = f.put(testaid.Context(t), "b")
	s.respond(s.message()[0].id, answerOf(8))
	wantError(t, (<-put).err, rpctypes.ErrGRPCTimeout)
	f.links.mu.Lock()
	defer f.links.mu.Unlock()
	for _, l := range f.links.open {
		l.mu.Lock()
		if n := len(l.answered); n > 0 {
			t.Errorf("%d requests are kept, and nobody waits for them", n)
		}
		l.mu.Unlock()
	}
}

// TestForwardNextLeader: when another node becomes the leader, it gets the requests
// that were not sent. Without tickets, the outcome of those that the old leader has is unknown.
func TestForwardNextLeader(t *testing.T) {
	old, next := startLeader(t, 8), startLeader(t, 9)
	f := startFollower(t, old, time.Minute)
	lost := f.put(testaid.Context(t), "a")
	old.next(t).message()
	f.follow(next.id, next.conn)
	put := f.put(testaid.Context(t), "b")
	s := next.next(t)
	s.respond(s.message()[0].id, answerOf(8))
	if r := <-put; r.err != nil {
		t.Errorf("through the next leader: %v", r.err)
	}
	wantError(t, (<-lost).err, rpctypes.ErrGRPCTimeoutDueToLeaderFail)
}
