package workload

import (
	"context"
	"crypto/rand"
	mathrand "math/rand/v2"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/bench/internal/systems"
)

// Trickle starts the load for a fault: ten small writes a second through each node, and some larger
// ones through the sick node. stop returns the writes of each healthy node.
func Trickle(ctx context.Context, s *systems.Server, f systems.Fault) (stop func() [][]Write, _ error) {
	type stream struct {
		node, size int
		interval   time.Duration
	}
	streams := []stream{{systems.Sick, 3000, time.Second}}
	if f.Large {
		streams = []stream{{systems.Sick, 100_000, 5 * time.Second}}
	}
	for i := range s.Processes() {
		streams = append(streams, stream{i, 400, 100 * time.Millisecond})
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	writes := make([][]Write, len(streams))
	stop = func() (healthy [][]Write) {
		cancel()
		running.Wait()
		for i, one := range streams {
			if f.Spares(one.node) {
				healthy = append(healthy, writes[i])
			}
		}
		return healthy
	}
	for i, one := range streams {
		c, err := s.NodeClient(one.node)
		if err != nil {
			stop()
			return nil, err
		}
		running.Go(func() {
			defer c.Close()
			writes[i] = createSteadily(ctx, c, one.interval, one.size)
		})
	}
	return stop, nil
}

// Write is one write of Trickle.
type Write struct {
	Began, Ended time.Time
	Failed       bool
}

// createSteadily begins a create in each interval until ctx ends, whether or not the earlier ones have ended.
// Each gets the 5 s that a controller allows for one attempt to renew its lease.
func createSteadily(ctx context.Context, c *clientv3.Client, interval time.Duration, size int) (all []Write) {
	var mu sync.Mutex
	var writes sync.WaitGroup
	for tick := time.Tick(interval); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			writes.Wait()
			return all
		}
		writes.Go(func() {
			systems.Sleep(ctx, mathrand.N(interval)) // so that the nodes do not write in step
			bounded, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			began := time.Now()
			_, err := succeeded(createTxn(bounded, c, prefix+rand.Text(), value(size)))
			mu.Lock()
			defer mu.Unlock()
			if ctx.Err() == nil {
				all = append(all, Write{began, time.Now(), err != nil})
			}
		})
	}
}
