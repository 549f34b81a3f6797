package server

import (
	"slices"
	"sync"

	"github.com/keelson-io/keelson/internal/store"
)

// hashCache holds the hashes that clients requested most recently. A compaction at the
// revision of such a hash deletes part of the hashed data, but the answer must not change:
// etcd's tools compare the hash before and after a compaction.
//
// etcd instead hashes all data at every compaction, whether or not anyone asks.
type hashCache struct {
	mu     sync.Mutex
	recent []store.HashKV // the newest is the last one
}

// maxCachedHashes is how many hashes etcd remembers.
const maxCachedHashes = 10

// resolve returns the answer to a request for which hash was computed. named is true if
// the request named the revision, and false if it asked for the newest one.
func (a *hashCache) resolve(hash store.HashKV, named bool) store.HashKV {
	a.mu.Lock()
	defer a.mu.Unlock()
	at := slices.IndexFunc(a.recent, func(old store.HashKV) bool { return old.HashRevision == hash.HashRevision })
	if hash.HashRevision == hash.CompactRevision {
		if at >= 0 && named {
			hash.Hash, hash.CompactRevision = a.recent[at].Hash, a.recent[at].CompactRevision
		}
		return hash
	}
	if at >= 0 {
		a.recent = slices.Delete(a.recent, at, at+1)
	}
	if a.recent = append(a.recent, hash); len(a.recent) > maxCachedHashes {
		a.recent = slices.Delete(a.recent, 0, 1)
	}
	return hash
}
