package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// These workloads read data with many resources, most of which is not in keelson's cache.

// listResource lists a random resource, in pages unless limit is 0.
func listResource(limit int64) func(ctx context.Context, e *Env, client int) error {
	return func(ctx context.Context, e *Env, client int) error {
		return list(ctx, e.client(client), resource(rand.IntN(e.Data.Resources)), limit, e.Data.perResource())
	}
}

// openListAll lets each client list every resource once, as kube-apiservers do when their
// store is back. Each has its own connection and its own order.
func openListAll(_ context.Context, e *Env) (Runner, error) {
	return &runner{run: func(ctx context.Context, _ time.Duration) (Measured, error) {
		left := make([][]int, e.Clients) // only the client uses its element
		for client := range left {
			left[client] = rand.Perm(e.Data.Resources)
		}
		return closedLoop(ctx, e.Clients, time.Hour, func(ctx context.Context, client int) (bool, error) {
			mine := left[client]
			if len(mine) == 0 {
				return false, nil
			}
			left[client] = mine[1:]
			return true, streamList(ctx, e.client(client), resource(mine[0]), e.Data.perResource())
		})
	}}, e.connect(e.Clients * clientsPerConnection)
}

// pastRevisions is how far in the past the watches of openPast begin.
const pastRevisions = 50_000

// openPast watches a random resource from the past, until the watch has caught up. Like
// the caches of kube-apiserver 1.38, it asks for no previous values.
func openPast(ctx context.Context, e *Env) (Runner, error) {
	if err := e.connect(e.Clients); err != nil {
		return nil, err
	}
	revisions, err := e.revisions(ctx)
	if err != nil {
		return nil, err
	}
	newest := make([]int64, e.Data.Resources)
	for i, revision := range revisions {
		n := i / e.Data.perResource()
		newest[n] = max(newest[n], revision)
	}
	return read(func(ctx context.Context, e *Env, client int) error {
		n := rand.IntN(e.Data.Resources)
		return watchPast(ctx, e.client(client), resource(n), newest[n]-pastRevisions, newest[n])
	})(ctx, e)
}

// watchPast receives the events of a prefix with revisions in [from, to]. All must be
// updates, and the last one must have revision to.
func watchPast(ctx context.Context, c *clientv3.Client, prefix string, from, to int64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for resp := range c.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(from)) {
		if err := resp.Err(); err != nil {
			return err
		}
		for _, event := range resp.Events {
			kv := event.Kv
			if kv.ModRevision < from || len(kv.Value) == 0 {
				return fmt.Errorf("the event of %s at revision %d is out of order or incomplete", kv.Key, kv.ModRevision)
			}
			from = kv.ModRevision + 1
		}
		if from > to {
			return nil
		}
	}
	return errors.Join(fmt.Errorf("the watch of %s ended before revision %d", prefix, to), ctx.Err())
}
