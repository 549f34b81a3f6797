package sqllog

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"github.com/keelson-io/keelson/internal/lease/deadlines"
)

// The time of the renewal of lease 0, in milliseconds, is the number of the lessor's term. Each claim that takes the role reads the
// previous number, and stores a random one. A count would repeat itself after a failover has lost a claim. There is no previous
// term if the renewals were deleted: by a claim after the database's clock has gone back, or by a server that writes no checkpoints.

// newTerm returns a time between the years 2100 and 2200, so that the renewal is never pruned.
func newTerm() int64 {
	first, last := time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli(), time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()
	return first + rand.Int64N(last-first)
}

// Term returns the term of the latest claim that has taken the role.
func (r roster) Term(context.Context) (deadlines.Term, error) {
	return *cmp.Or(r.log.term.Load(), new(deadlines.Term)), nil
}

// Confirm shares its query with concurrent calls.
func (r roster) Confirm(ctx context.Context) (bool, error) {
	l := r.log
	if err := l.Ready(ctx); err != nil {
		return false, err
	}
	return l.confirms.Join(ctx, l.Life, func(*bool) {}, func(held *bool) error {
		return l.QueryRow(context.Background(), l.SQL.HadLessor, l.Instance).Scan(held)
	})
}
