// Package share divides memory and work among users, so that no single user can keep
// the others out.
package share

import (
	"context"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
)

// Room is a fixed amount, of which each user gets at most half. A larger piece is given
// only to a user that has nothing else. Requests without a user's name are bounded only
// by the room: there are no users while authentication is off.
type Room struct {
	size, userLimit int64
	all             *semaphore.Weighted

	mu     sync.Mutex
	shares map[string]*userShare // mu; of the users that have or wait for something
}

// userShare is the half of a Room that one user may take.
type userShare struct {
	*semaphore.Weighted
	taken atomic.Int64
	refs  int // Room.mu
}

// NewRoom returns a room of the given size, which must be above 0.
func NewRoom(size int64) *Room {
	return &Room{size: size, userLimit: max(size/2, 1), all: semaphore.NewWeighted(size), shares: make(map[string]*userShare)}
}

// Size returns the size of the room.
func (r *Room) Size() int64 { return r.size }

// TryTake takes n for who, if that much is free. A larger n than the room means the
// whole room.
func (r *Room) TryTake(who string, n int64) bool {
	n = min(n, r.size)
	h := r.refShare(who)
	if h != nil {
		if !h.TryAcquire(min(n, r.userLimit)) {
			r.unrefShare(who, 0)
			return false
		}
		h.taken.Add(min(n, r.userLimit))
	}
	if !r.all.TryAcquire(n) {
		r.unrefShare(who, n)
		return false
	}
	return true
}

// Take is TryTake, but it waits: first for who's other requests, then for everybody's.
func (r *Room) Take(ctx context.Context, who string, n int64) error {
	n = min(n, r.size)
	if h := r.refShare(who); h != nil {
		if err := h.Acquire(ctx, min(n, r.userLimit)); err != nil {
			r.unrefShare(who, 0)
			return err
		}
		h.taken.Add(min(n, r.userLimit))
	}
	if err := r.all.Acquire(ctx, n); err != nil {
		r.unrefShare(who, n)
		return err
	}
	return nil
}

// Free gives back n that who has taken.
func (r *Room) Free(who string, n int64) {
	n = min(n, r.size)
	r.all.Release(n)
	r.unrefShare(who, n)
}

// refShare adds a reference to the share of who and returns it, or nil if who is empty.
func (r *Room) refShare(who string) *userShare {
	if who == "" {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	h := r.shares[who]
	if h == nil {
		h = &userShare{Weighted: semaphore.NewWeighted(r.userLimit)}
		r.shares[who] = h
	}
	h.refs++
	return h
}

// unrefShare returns n to the share of who, and deletes the share with its last reference.
func (r *Room) unrefShare(who string, n int64) {
	if who == "" {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	h := r.shares[who]
	h.Release(min(n, r.userLimit))
	h.taken.Add(-min(n, r.userLimit))
	if h.refs--; h.refs == 0 {
		delete(r.shares, who)
	}
}

// Users returns how much each user has who has or waits for some of the room.
func (r *Room) Users() map[string]int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	users := make(map[string]int64, len(r.shares))
	for who, h := range r.shares {
		users[who] = h.taken.Load()
	}
	return users
}
