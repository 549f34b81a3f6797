package share

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

// TestHalf: each user gets at most half. Requests without a user's name may take
// everything.
func TestHalf(t *testing.T) {
	r := NewRoom(10)
	for _, step := range []struct {
		who  string
		n    int64
		want bool
	}{
		{"a", 3, true}, {"a", 3, false}, {"a", 2, true}, {"a", 1, false},
		{"b", 5, true}, {"b", 1, false}, {"c", 1, false}, {"", 1, false},
	} {
		if got := r.TryTake(step.who, step.n); got != step.want {
			t.Errorf("%d for %q: %v", step.n, step.who, got)
		}
	}
	if users := r.Users(); len(users) != 2 || users["a"] != 5 || users["b"] != 5 {
		t.Errorf("users: %v", users)
	}
	r.Free("a", 3)
	r.Free("a", 2)
	r.Free("b", 5)
	if !r.TryTake("a", 100) || r.TryTake("a", 1) || r.TryTake("b", 1) {
		t.Error("a piece larger than the room does not fill it")
	}
	r.Free("a", 100)
	if !r.TryTake("", 9) || !r.TryTake("a", 1) {
		t.Error("a request without a user's name does not get more than half")
	}
	r.Free("", 9)
	r.Free("a", 1)
	if n := len(r.Users()); n != 0 {
		t.Errorf("%d users are not forgotten", n)
	}
}

// TestTakeInTurn: a request that waits for others of its user does not hold up other
// users, and it gives back what it has when it is canceled.
func TestTakeInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRoom(10)
		ctx, cancel := context.WithCancel(t.Context())
		got := make(chan error, 3)
		take := func(who string, n int64) { go func() { got <- r.Take(ctx, who, n) }() }
		if err := r.Take(ctx, "a", 5); err != nil {
			t.Fatal(err)
		}
		take("a", 5)
		synctest.Wait()
		if err := r.Take(ctx, "b", 4); err != nil {
			t.Fatal(err)
		}
		r.Free("a", 5)
		if err := <-got; err != nil {
			t.Error(err)
		}
		take("a", 1) // waits for a's other requests
		take("c", 2) // waits for everybody
		synctest.Wait()
		cancel()
		for range 2 {
			if err := <-got; !errors.Is(err, context.Canceled) {
				t.Errorf("a canceled request gets %v", err)
			}
		}
		r.Free("a", 5)
		r.Free("b", 4)
		if !r.TryTake("", 10) || len(r.Users()) != 0 {
			t.Error("something was not given back")
		}
	})
}
