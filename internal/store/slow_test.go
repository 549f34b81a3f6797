package store

import (
	"context"
	"fmt"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/eventlog/rebase"
)

// slowLog keeps a lock, which is granted in order of arrival, through each slow commit.
type slowLog struct {
	*memlog.Log
	lock   chan struct{}
	commit time.Duration
}

func (l slowLog) Append(ctx context.Context, b *eventlog.Batch) error {
	return l.turn(ctx, b.Base, func(missed []eventlog.Batch) (*eventlog.Batch, error) {
		if len(missed) > 0 {
			return nil, eventlog.ErrStale
		}
		return b, nil
	})
}

func (l slowLog) turn(ctx context.Context, after eventlog.Position, build func([]eventlog.Batch) (*eventlog.Batch, error)) error {
	l.lock <- struct{}{}
	defer func() { <-l.lock }()
	missed, err := l.Tail(ctx, after, math.MaxInt)
	if err != nil {
		return err
	}
	b, err := build(missed)
	if err != nil || len(b.Records) == 0 {
		return err
	}
	time.Sleep(l.commit)
	return l.Log.Append(ctx, b)
}

// rebased ignores the terms, because all writes have different keys.
func (l slowLog) rebased(ctx context.Context, b *eventlog.Batch, _ rebase.Terms) (stored []eventlog.Batch, err error) {
	err = l.turn(ctx, b.Base, func(missed []eventlog.Batch) (*eventlog.Batch, error) {
		records := 0
		for _, m := range missed {
			records += len(m.Records)
		}
		stored = append(missed, rebase.Move(b, len(missed), records))
		return &stored[len(missed)], nil
	})
	return stored, err
}

// TestSlowCommits: once the servers have noticed, a write waits for one commit of each, plus one.
func TestSlowCommits(t *testing.T) {
	for _, commit := range []time.Duration{100 * time.Millisecond, 3 * time.Second} {
		for servers := 1; servers <= 5; servers++ {
			synctest.Test(t, func(t *testing.T) {
				const perCommit, settled, commits = 4, 20, 60
				limit := time.Duration(servers+1) * commit * 11 / 10
				disk, lock := &memlog.Disk{}, make(chan struct{}, 1)
				var stores []*fixture
				for range servers {
					l := slowLog{disk.Open(nil), lock, commit}
					stores = append(stores, openOn(t, disk, l, Options{AppendInTurn: l.turn, AppendRebased: l.rebased}))
				}
				var clients sync.WaitGroup
				defer clients.Wait()
				for i := 0; i < perCommit*commits && !t.Failed(); i++ {
					for j, f := range stores {
						clients.Go(func() {
							began := time.Now()
							err := f.putWithin(t, 0, fmt.Sprint(i, "/", j))
							if late := i > perCommit*settled && time.Since(began) > limit; err != nil || late {
								t.Errorf("%d servers, commits of %v: %v after %v", servers, commit, err, time.Since(began))
							}
						})
					}
					time.Sleep(commit / perCommit)
				}
			})
		}
	}
}
