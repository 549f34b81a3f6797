package forward

import (
	"context"
	"strings"
	"testing"
	"time"

	logrustest "github.com/sirupsen/logrus/hooks/test"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/cluster/ticket"
	"github.com/keelson-io/keelson/internal/testaid"
)

// useTickets gives the follower a log, whose entries the test delivers.
func (f *follower) useTickets() *ticket.Book {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tickets = ticket.NewBook(nil)
	f.leader.Tickets = f.tickets
	return f.tickets
}

// ticketed returns the next request, which must be alone in its message, and its ticket.
func (s *scriptedStream) ticketed() (frame, ticket.Ticket) {
	s.t.Helper()
	all := s.message()
	if len(all) != 2 || all[0].kind != ticketFrame {
		s.t.Fatalf("want a ticket and a request, got %+v", all)
	}
	t, _, err := ticket.Parse(all[0].body)
	testaid.Must(s.t, err)
	return all[1], t
}

// awaitWithdrawal waits until a request has given up on the leader of term.
func awaitWithdrawal(t *testing.T, book *ticket.Book, term uint64) (newest ticket.Ticket) {
	t.Helper()
	testaid.Eventually(t, "the request waits for the log", func() (ok bool) {
		newest, ok = book.Withdrawal(term)
		return ok
	})
	return newest
}

// TestLogDecides: however the answer is lost, a write is sent again if and only if the log lacks it.
func TestLogDecides(t *testing.T) {
	answerWith := func(err error) func(*follower, *scriptedLeader, *scriptedStream, frame) {
		return func(_ *follower, _ *scriptedLeader, s *scriptedStream, r frame) {
			s.send(answerFrame(s.t, r.id, statusFrame, status.Convert(err).Proto()))
		}
	}
	for name, lose := range map[string]func(*follower, *scriptedLeader, *scriptedStream, frame){
		"the stream ends":     func(_ *follower, _ *scriptedLeader, s *scriptedStream, _ frame) { s.end <- nil },
		"another node leads":  func(f *follower, next *scriptedLeader, _ *scriptedStream, _ frame) { f.follow(next.id, next.conn) },
		"the leader stops":    answerWith(rpctypes.ErrGRPCStopped),
		"the leader gives up": answerWith(rpctypes.ErrGRPCTimeout),
	} {
		for outcome, applied := range map[string]bool{"applied": true, "lost": false} {
			t.Run(name+"/"+outcome, func(t *testing.T) {
				old, next := startLeader(t, 8), startLeader(t, 9)
				f := startFollower(t, old, time.Minute)
				book := f.useTickets()
				put := f.put(testaid.Context(t), "a")
				s := old.next(t)
				request, first := s.ticketed()
				lose(f, next, s, request)
				awaitWithdrawal(t, book, first.Term)
				if leader, _ := f.Leader(); leader.ID == old.id {
					f.follow(next.id, next.conn)
				}
				if applied {
					book.Deliver(first.Term, ticket.AppendReceipt(nil, first, 1, answerOf(7), nil), true)
				} else {
					book.Applied(1, first.Term+1)
					s = next.next(t)
					again, second := s.ticketed()
					if second.Term != first.Term+1 {
						t.Errorf("the second ticket is %+v after %+v", second, first)
					}
					s.respond(again.id, answerOf(7))
				}
				if r := <-put; r.err != nil || !proto.Equal(r.resp, answerOf(7)) {
					t.Errorf("the client got %v, %v", r.resp, r.err)
				}
			})
		}
	}
}

// TestRefusalNeedsNoLog: an error that is the leader's response reaches the client.
func TestRefusalNeedsNoLog(t *testing.T) {
	leader := startLeader(t, 9)
	f := startFollower(t, leader, time.Minute)
	f.useTickets()
	put := f.put(testaid.Context(t), "a")
	s := leader.next(t)
	request, _ := s.ticketed()
	s.send(answerFrame(t, request.id, statusFrame, status.Convert(rpctypes.ErrGRPCLeaseNotFound).Proto()))
	wantError(t, (<-put).err, rpctypes.ErrGRPCLeaseNotFound)
}

// revoke sends a request with a call of its own in the background.
func (f *follower) revoke(ctx context.Context, r Request) <-chan error {
	r.Method, r.Message, r.Response = pb.Lease_LeaseRevoke_FullMethodName, &pb.LeaseRevokeRequest{ID: 1}, new(pb.LeaseRevokeResponse)
	done := make(chan error, 1)
	go func() { done <- f.send(ctx, &r) }()
	return done
}

// TestOlderLeaderIsRefused: a leader without tickets might apply a write twice, so it gets none. The client and
// the log learn why, and the next leader gets writes again.
func TestOlderLeaderIsRefused(t *testing.T) {
	const want = "the leader is an older keelson and must be upgraded"
	for name, write := range map[string]func(context.Context, *follower) error{
		"in a frame":           func(ctx context.Context, f *follower) error { return (<-f.put(ctx, "a")).err },
		"a call with a ticket": func(ctx context.Context, f *follower) error { return <-f.revoke(ctx, Request{Once: true}) },
	} {
		t.Run(name, func(t *testing.T) {
			old, next := startLeader(t, 8), startLeader(t, 9)
			old.older.Store(true)
			logger, hook := logrustest.NewNullLogger()
			f := startFollowerThatLogs(t, old, 5*time.Second, logger)
			f.useTickets()
			for range 2 {
				err := write(testaid.Context(t), f)
				if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), want) {
					t.Errorf("the client got %v", err)
				}
			}
			if logged := hook.AllEntries(); len(logged) != 1 || !strings.Contains(logged[0].Message, want) {
				t.Errorf("the log has %d entries, and the last is %+v", len(logged), hook.LastEntry())
			}
			var message frames
			if err := old.next(t).stream.RecvMsg(&message); err == nil || len(old.others) > 0 {
				t.Errorf("the leader got the frames %q and %d calls", message, len(old.others))
			}

			f.follow(next.id, next.conn)
			put := f.put(testaid.Context(t), "b")
			s := next.next(t)
			request, _ := s.ticketed()
			s.respond(request.id, answerOf(7))
			testaid.Must(t, (<-put).err)
		})
	}
}

// TestLeaderWithoutStreamsIsRefused: the oldest leaders do not know the service of the stream.
func TestLeaderWithoutStreamsIsRefused(t *testing.T) {
	f := startFollower(t, &scriptedLeader{id: 9, conn: serveOn(t, grpc.NewServer())}, time.Minute)
	f.useTickets()
	wantError(t, (<-f.put(testaid.Context(t), "a")).err, errOlderLeader)
}

func TestSnapshotLeavesOutcomeUnknown(t *testing.T) {
	old, next := startLeader(t, 8), startLeader(t, 9)
	f := startFollower(t, old, time.Minute)
	book := f.useTickets()
	revoke := f.revoke(testaid.Context(t), Request{Once: true})
	<-old.others
	f.follow(next.id, next.conn)
	awaitWithdrawal(t, book, 1)
	book.End()
	wantError(t, <-revoke, errLeaderFailed)
}

func TestReadIsSentAgain(t *testing.T) {
	old, next := startLeader(t, 8), startLeader(t, 9)
	f := startFollower(t, old, time.Minute)
	f.useTickets()
	ctx, cancel := context.WithCancel(testaid.Context(t))
	read := f.revoke(ctx, Request{ReadOnly: true})
	<-old.others
	f.follow(next.id, next.conn)
	select {
	case <-next.others:
	case err := <-read:
		t.Fatal(err)
	}
	cancel()
	<-read
}

// TestLimit: a request outlasts Config.Timeout only if it has a longer limit, and only while there is a leader.
func TestLimit(t *testing.T) {
	const timeout = 7 * time.Second
	f := startFollower(t, startLeader(t, 9), timeout)
	for _, c := range []struct {
		request  Request
		age      time.Duration
		leader   uint64
		exceeded bool
	}{
		{Request{}, 0, 0, false},
		{Request{}, timeout, 9, true},
		{Request{Limit: time.Minute}, timeout, 9, false},
		{Request{Limit: time.Minute}, timeout, 0, true},
		{Request{Limit: time.Minute}, time.Minute, 9, true},
		{Request{Patient: true}, time.Hour, 9, false},
	} {
		f.follow(c.leader, nil)
		l := f.limitOf(&c.request)
		l.start = l.start.Add(-c.age)
		if got := f.exceeded(l); got != c.exceeded {
			t.Errorf("%+v: exceeded is %v", c, got)
		}
		ctx, cancel := f.withLimit(testaid.Context(t), l)
		if c.exceeded {
			<-ctx.Done()
		}
		cancel()
	}
}
