package forward

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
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

// TestOlderLeaderGetsNoTicket: it might apply a write in a later term, so the log proves nothing.
func TestOlderLeaderGetsNoTicket(t *testing.T) {
	old, next := startLeader(t, 8), startLeader(t, 9)
	old.older.Store(true)
	f := startFollower(t, old, time.Minute)
	book := f.useTickets()
	put, revoke := f.put(testaid.Context(t), "a"), f.revoke(testaid.Context(t), Request{Once: true})
	if all := old.next(t).message(); len(all) != 1 || all[0].kind != Put {
		t.Errorf("the leader got %+v", all)
	}
	<-old.others
	f.follow(next.id, next.conn)
	book.Applied(1, 2)
	wantError(t, (<-put).err, errLeaderFailed)
	wantError(t, <-revoke, errLeaderFailed)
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
