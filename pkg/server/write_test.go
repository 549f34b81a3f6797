package server

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/internal/testaid"
)

var errAway = fmt.Errorf("%w: %w", store.ErrUnavailable, driver.ErrUnavailable)

func TestCallWrite(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		err              error
		outage, deadline time.Duration
		fixed            bool
		took             time.Duration
	}{
		"a failover":           {err: errAway, outage: 20 * s, deadline: 34 * s, took: 20 * s},
		"lost commits":         {err: errors.Join(store.ErrStopped, eventlog.ErrLost), outage: 20 * s, deadline: 34 * s},
		"a long outage":        {err: errAway, outage: time.Hour, deadline: 34 * s, took: 34 * s},
		"a distant deadline":   {err: errAway, outage: time.Hour, deadline: 2 * time.Hour, took: time.Minute},
		"no deadline":          {err: errAway, outage: 20 * s},
		"a fixed timeout":      {err: errAway, outage: 20 * s, deadline: 34 * s, fixed: true},
		"an unknown outcome":   {err: errors.Join(store.ErrUnknownOutcome, errAway), outage: 20 * s, deadline: 34 * s},
		"a rejected request":   {err: errors.Join(eventlog.ErrRejected, errAway), outage: 20 * s, deadline: 34 * s},
		"a permanent refusal":  {err: store.ErrUnavailable, outage: 20 * s, deadline: 34 * s},
		"a store that stopped": {err: store.ErrStopped, outage: 20 * s, deadline: 34 * s},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := &Server{cfg: Config{RequestTimeout: DefaultRequestTimeout}, data: onlyGeneration{}, fixedTimeout: c.fixed}
			ctx, began := t.Context(), time.Now()
			if c.deadline > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, c.deadline)
				defer cancel()
			}
			_, err := callWrite(ctx, server, func(Store, context.Context, any) (any, error) {
				if time.Since(began) < c.outage {
					return nil, c.err
				}
				return "done", nil
			}, nil)
			if took := time.Since(began); took != c.took || (err == nil) != (took == c.outage) {
				t.Errorf("%s: %v after %v", name, err, took)
			}
		})
	}
}

// TestOnlyWritesAreRepeated: the datastore is away for one attempt of each call.
func TestOnlyWritesAreRepeated(t *testing.T) {
	var attempts atomic.Int64
	fail := func() error {
		if attempts.Add(1) == 1 {
			return errAway
		}
		return store.ErrNoSpace
	}
	m := startMember(t, memberOptions{
		config: func(c *Config) { c.RequestTimeout = 0 },
		wrap:   func(s Store) Store { return failingStore{s, fail} },
	})
	calls := m.calls()
	for name, want := range map[string]int64{"Put": 2, "DeleteRange": 2, "Txn": 2, "Compact": 2, "LeaseGrant": 2, "LeaseRevoke": 2, "Range": 1} {
		attempts.Store(0)
		if err := calls[name](testaid.Context(t)); attempts.Load() != want {
			t.Errorf("%s: %v after %d attempts, want %d", name, err, attempts.Load(), want)
		}
	}
}
