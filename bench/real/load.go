package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/bench/internal/systems"
)

const (
	writers       = 100
	pageSize      = 500
	compactEvery  = 5 * time.Second
	eventPatience = time.Minute
)

// load plays kube-apiservers. Each object belongs to one writer.
type load struct {
	*objects
	clients   []*clientv3.Client
	revisions []int64 // of each object
	previous  []int64 // the revision before that
}

// write creates or updates object i as kube-apiserver does.
func (l *load) write(ctx context.Context, i int) error {
	k, revision := key(i), l.revisions[i]
	for {
		resp, err := l.clients[i%writers%len(l.clients)].Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(k), "=", revision)).
			Then(clientv3.OpPut(k, string(l.value(i, revision)))).Else(clientv3.OpGet(k)).Commit()
		switch {
		case errors.Is(err, rpctypes.ErrTooManyRequests): // etcd's back pressure
			systems.Sleep(ctx, 50*time.Millisecond)
			continue
		case err != nil:
			return err
		case !resp.Succeeded:
			return fmt.Errorf("%s is not at revision %d", k, revision)
		}
		l.previous[i], l.revisions[i] = revision, resp.Header.Revision
		return nil
	}
}

// writeAll lets each writer write the objects that next chooses for it, until that is negative. It returns the latencies.
func (l *load) writeAll(ctx context.Context, next func(writer, done int) int) ([]time.Duration, error) {
	took := make([][]time.Duration, writers)
	group, ctx := errgroup.WithContext(ctx)
	for w := range writers {
		group.Go(func() error {
			for i := next(w, 0); i >= 0; i = next(w, len(took[w])) {
				start := time.Now()
				if err := l.write(ctx, i); err != nil {
					return err
				}
				took[w] = append(took[w], time.Since(start))
			}
			return nil
		})
	}
	err := group.Wait()
	return slices.Concat(took...), err
}

// writeFirst writes the first n objects once.
func (l *load) writeFirst(ctx context.Context, n int) ([]time.Duration, error) {
	return l.writeAll(ctx, func(writer, done int) int {
		if i := writer + done*writers; i < n {
			return i
		}
		return -1
	})
}

// update updates random objects for some time, beside a watch with previous values and compactions. A rate of 0 has no limit.
func (l *load) update(ctx context.Context, rate float64, length time.Duration) ([]time.Duration, error) {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var seen atomic.Int64
	watch := l.clients[0].Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithCreatedNotify())
	seen.Store((<-watch).Header.Revision)
	go func() {
		for resp := range watch {
			if err := resp.Err(); err != nil {
				stop(err)
			} else if n := len(resp.Events); n > 0 {
				seen.Store(resp.Events[n-1].Kv.ModRevision)
			}
		}
	}()
	go func() {
		for ctx.Err() == nil {
			revision := seen.Load()
			systems.Sleep(ctx, compactEvery)
			_ = l.compact(ctx, revision) // the last one of the phase reports errors
		}
	}()
	end := time.Now().Add(length)
	took, err := l.writeAll(ctx, func(writer, _ int) int {
		if rate > 0 {
			systems.Sleep(ctx, min(time.Until(end), time.Duration(rand.ExpFloat64()*writers/rate*float64(time.Second))))
		}
		if time.Now().After(end) {
			return -1
		}
		return writer + writers*rand.IntN(l.count/writers)
	})
	for newest := slices.Max(l.revisions); err == nil && seen.Load() < newest; systems.Sleep(ctx, 10*time.Millisecond) {
		if err = context.Cause(ctx); err == nil && time.Since(end) > eventPatience {
			err = fmt.Errorf("the watch is at revision %d, not %d", seen.Load(), newest)
		}
	}
	return took, err
}

func (l *load) compact(ctx context.Context, revision int64) error {
	if _, err := l.clients[0].Compact(ctx, revision); !errors.Is(err, rpctypes.ErrCompacted) {
		return err
	}
	return nil
}

// list reads all objects in pages, and returns the latency of each page. It checks the first value of each.
func (l *load) list(ctx context.Context) (took []time.Duration, _ error) {
	index := make(map[string]int, l.count)
	for i := range l.count {
		index[key(i)] = i
	}
	for from, found := prefix, 0; found < l.count; {
		start := time.Now()
		resp, err := l.clients[0].Get(ctx, from, clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)), clientv3.WithLimit(pageSize))
		if err != nil {
			return nil, err
		}
		if len(resp.Kvs) == 0 {
			return nil, fmt.Errorf("the list has %d objects, not %d", found, l.count)
		}
		took = append(took, time.Since(start))
		if i := index[string(resp.Kvs[0].Key)]; !bytes.Equal(resp.Kvs[0].Value, l.value(i, l.previous[i])) {
			return nil, fmt.Errorf("%s has another value than was written", key(i))
		}
		from, found = string(resp.Kvs[len(resp.Kvs)-1].Key)+"\x00", found+len(resp.Kvs)
	}
	return took, nil
}
