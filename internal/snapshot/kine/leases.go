package kine

import (
	"cmp"
	"slices"

	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
)

// leaseKeys limits the keys of a lease. They are all deleted in one revision, and other writes wait meanwhile.
const leaseKeys = 500

// leasedRow is the newest version of a key that has a TTL.
type leasedRow struct{ id, ttl int64 }

// spread returns the leases for rows, in order of ID. The oldest rows of each TTL get the lease whose ID is that TTL,
// and moved has the lease of each other row. The same rows always give the same leases.
func spread(rows []leasedRow) (leases []mvcc.Lease, moved map[int64]int64) {
	slices.SortFunc(rows, func(a, b leasedRow) int { return cmp.Or(cmp.Compare(a.ttl, b.ttl), cmp.Compare(a.id, b.id)) })
	named := make(map[int64]bool)
	for _, r := range rows {
		named[r.ttl] = true
	}
	moved = make(map[int64]int64)
	var id, keys int64
	spare := int64(snapshot.MaxTTL) // above the TTLs of older versions, which name their leases, too
	for i, r := range rows {
		switch {
		case i == 0 || r.ttl != rows[i-1].ttl:
			id, keys = r.ttl, 0
		case keys == leaseKeys:
			spare++
			for named[spare] {
				spare++
			}
			id, keys = spare, 0
		}
		if keys == 0 {
			leases = append(leases, mvcc.Lease{ID: id, TTL: min(r.ttl, snapshot.MaxTTL)})
		}
		keys++
		if id != r.ttl {
			moved[r.id] = id
		}
	}
	slices.SortFunc(leases, func(a, b mvcc.Lease) int { return cmp.Compare(a.ID, b.ID) })
	return leases, moved
}
