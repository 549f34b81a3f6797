// Package clusterspec describes a cluster's members, their IDs and the default timing,
// for packages that read cluster settings but do not run Raft.
package clusterspec

import (
	"cmp"
	"crypto/fips140"
	"crypto/sha1" //nolint:gosec // names, not secrets: etcd derives its IDs this way
	"encoding/binary"
	"slices"
	"strings"
	"time"
)

// The defaults, which are etcd's.
const (
	DefaultHeartbeatInterval = 100 * time.Millisecond
	DefaultElectionTimeout   = time.Second
	DefaultSnapshotCount     = 10_000
)

// Member is a node of a cluster.
type Member struct {
	ID         uint64   `json:"id"`
	Name       string   `json:"name,omitempty"` // empty until the node has been up
	PeerURLs   []string `json:"peerURLs"`
	ClientURLs []string `json:"clientURLs,omitempty"`
	Learner    bool     `json:"learner,omitempty"`
	Nonvoter   bool     `json:"standby,omitempty"` // a learner that serves clients, and does not ask for a vote
}

// NewMembers derives the IDs of a new cluster and its members from peer URLs and token.
func NewMembers(token string, members []Member) (cluster uint64, sorted []Member) {
	for _, m := range members {
		m.ID = HashID(strings.Join(slices.Sorted(slices.Values(m.PeerURLs)), "") + token)
		sorted = append(sorted, m)
	}
	slices.SortFunc(sorted, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	var ids []byte
	for _, m := range sorted {
		ids = binary.BigEndian.AppendUint64(ids, m.ID)
	}
	return HashID(string(ids)), sorted
}

// HashID derives a nonzero ID from s.
func HashID(s string) uint64 {
	var sum [sha1.Size]byte
	fips140.WithoutEnforcement(func() { sum = sha1.Sum([]byte(s)) }) //nolint:gosec // as above
	return max(1, binary.BigEndian.Uint64(sum[:8]))
}
