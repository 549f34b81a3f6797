package server

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/base/share"
)

// TestUserTakesHalfOfResponses: a user asks for many lists and reads none. The list of
// another user does not wait for them.
func TestUserTakesHalfOfResponses(t *testing.T) {
	budget := NewResponseBudget(4 * (listBytes + 1<<20)) // room for two lists
	budget.ttl = time.Hour
	m := startMember(t, memberOptions{responses: budget})
	for i := range listBytes >> 20 {
		if _, err := m.kv.Put(t.Context(), &pb.PutRequest{Key: fmt.Appendf(nil, "a%02d", i), Value: make([]byte, 1<<20)}); err != nil {
			t.Fatal(err)
		}
	}
	root, user := m.withUsers(t)
	list := &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b")}
	stalled, end := context.WithCancel(user)
	defer end()
	stall(stalled, t, m, pb.KV_Range_FullMethodName, list)
	const more = 5
	ended := make(chan error, more)
	waiting, endWaiting := context.WithCancel(user)
	defer endWaiting()
	for range more {
		go func() {
			_, err := m.kv.Range(waiting, list)
			ended <- err
		}()
	}
	wantSoon(t, "waiting", budget.waiting.Load, more)
	if resp, err := m.kv.Range(root, list); err != nil || len(resp.Kvs) != listBytes>>20 {
		t.Errorf("the other user's list: %d keys, %v", len(resp.GetKvs()), err)
	}
	endWaiting()
	for range more {
		if err := <-ended; status.Code(err) != codes.Canceled {
			t.Errorf("a list that waited ends with %v", err)
		}
	}
	// Wait until here: a list that gets this room while it is canceled keeps it until
	// ttl (see releaseBuffer).
	wantSoon(t, "waiting", budget.waiting.Load, 0)
	end()
	wantSoon(t, "held", budget.held.Load, 0)
	wantSoon(t, "shares", func() int64 { return int64(len(budget.lists.Users())) }, 0)
}

// TestUserTakesHalfOfRequests: one user has as many large writes under way as it may,
// and another user can still write.
func TestUserTakesHalfOfRequests(t *testing.T) {
	s := &Server{largeRequests: share.NewRoom(maxLargeBytes)}
	as := func(user string) context.Context {
		return auth.WithRequest(t.Context(), &auth.Request{Caller: auth.Caller{Known: true, User: user}})
	}
	put := func(user string, size int, under func(context.Context, any) (any, error)) error {
		_, err := s.admit(as(user), methods[pb.KV_Put_FullMethodName], &pb.PutRequest{Value: make([]byte, size)}, under)
		return err
	}
	answer := func(context.Context, any) (any, error) { return &pb.PutResponse{}, nil }
	err := put("greedy", maxLargeBytes/2, func(ctx context.Context, req any) (any, error) {
		if err := put("greedy", largeRequest, answer); !errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
			t.Errorf("more than half for one user: %v", err)
		}
		if err := put("other", maxLargeBytes/2, answer); err != nil {
			t.Errorf("the other half: %v", err)
		}
		return answer(ctx, req)
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := put("greedy", maxLargeBytes+1, answer); err != nil {
		t.Errorf("one that is alone: %v", err)
	}
}
