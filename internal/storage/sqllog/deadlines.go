package sqllog

import (
	"context"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/lessor/deadlines"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
)

// ClaimKind says on which condition a claim of the lessor row succeeds.
type ClaimKind int

// The kinds of claims. Each succeeds while this instance holds the row.
const (
	Keep   ClaimKind = iota
	Regain           // also if the row is free, and this instance had it last
	Take             // also if the row is free
)

// MaxClaim is the furthest that the time in the lessor row can be ahead. A later time comes from another clock.
const MaxClaim = sharedlog.ClaimTerm + sharedlog.ClockSlack

// tenure tracks whether another instance has had the lessor row between the terms of this one.
type tenure struct {
	mu        sync.Mutex
	count     int       // mu; of successful Takes
	unbroken  bool      // mu; no Regain has failed since the last one
	confirmed time.Time // mu; when the last successful claim was sent
}

// claim takes (first) or keeps the row. A Take whose answer is lost looks like a Regain the next time, so
// none is sent until a Regain has failed. Calls must not overlap.
func (t *tenure) claim(ctx context.Context, c Conn, first bool) (bool, error) {
	kind := Keep
	t.mu.Lock()
	if first && t.unbroken {
		kind = Regain
	} else if first {
		kind = Take
	}
	t.mu.Unlock()
	asked := time.Now()
	held, err := c.Claim(ctx, kind)
	if err != nil {
		return false, err
	}
	t.mu.Lock()
	t.unbroken = held || t.unbroken && kind == Keep
	if held {
		t.confirmed = asked
	}
	if held && kind == Take {
		t.count++
	}
	t.mu.Unlock()
	if !held && kind == Regain {
		return t.claim(ctx, c, first)
	}
	return held, nil
}

var _ deadlines.Database = roster{}

func (r roster) Claim() deadlines.Claim {
	t := &r.log.tenure
	t.mu.Lock()
	defer t.mu.Unlock()
	return deadlines.Claim{Tenure: t.count, Confirmed: t.confirmed, Until: t.confirmed.Add(sharedlog.ClaimTerm), Others: r.log.Others.Load()}
}

func (r roster) Recall(ctx context.Context) (left map[int64]time.Duration, marked bool, err error) {
	err = r.log.try(ctx, func(ctx context.Context, c Conn) error {
		var id int64
		var seconds float64
		left = make(map[int64]time.Duration)
		return c.Each(ctx, r.log.SQL.TimesLeft, nil, []any{&id, &seconds}, func() error {
			d := sharedlog.Left(seconds) - sharedlog.Left(-seconds)
			if before, ok := left[id]; !ok || d > before {
				left[id] = d
			}
			return nil
		})
	})
	_, marked = left[0]
	return left, marked, err
}

func (r roster) Store(ctx context.Context, left map[int64]time.Duration) error {
	return r.log.storeDeadlines(ctx, left)
}

func (r roster) Mark(ctx context.Context, set bool) error {
	return r.log.try(ctx, func(ctx context.Context, c Conn) error { return c.MarkDeadlines(ctx, set) })
}

func (r roster) Renew(ctx context.Context, id int64, ttl time.Duration) (bool, error) {
	return r.log.RenewLease(ctx, id, ttl)
}
