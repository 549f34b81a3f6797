package auth

import (
	"hash/maphash"
	"sync/atomic"
)

// recentTokens is the number of places. Two tokens may have the same place: then only
// the newer one is remembered.
const recentTokens = 1024

// recent remembers the result of checking a token, so that the next request with it
// needs no hash, signature or search. The caller checks what may have changed since.
type recent[T any] struct {
	seed  maphash.Seed
	slots [recentTokens]atomic.Pointer[remembered[T]]
}

type remembered[T any] struct {
	hash  uint64
	token string
	found T
}

func newRecent[T any]() recent[T] { return recent[T]{seed: maphash.MakeSeed()} }

// get returns the result that put has stored for a token, or nil if it is not there any
// more.
func (r *recent[T]) get(token string) *T {
	hash := maphash.String(r.seed, token)
	// The time that this takes does not help to guess a token byte by byte: only tokens
	// with the same hash are compared, and the seed is secret.
	if m := r.slots[hash%recentTokens].Load(); m != nil && m.hash == hash && m.token == token {
		return &m.found
	}
	return nil
}

// put takes the token as it arrived. gRPC has one string for all requests of a connection
// with the same token, and equal pointers are compared faster than bytes.
func (r *recent[T]) put(token string, found T) {
	hash := maphash.String(r.seed, token)
	r.slots[hash%recentTokens].Store(&remembered[T]{hash, token, found})
}
