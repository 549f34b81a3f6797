package workload

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Writes is what the clients of one server have measured.
type Writes struct {
	Took   []time.Duration // of each write, also of failed ones
	Failed int
}

// Create lets n clients create objects of 1 KiB for d. Each waits for pause between its writes.
// A write that has begun gets as long as kube-apiserver's leader election allows.
func Create(ctx context.Context, c *clientv3.Client, n int, d time.Duration, pause func() time.Duration) (w Writes) {
	var mu sync.Mutex
	var clients sync.WaitGroup
	end := time.Now().Add(d)
	for range n {
		clients.Go(func() {
			for i, name := 0, rand.Text(); time.Now().Before(end) && ctx.Err() == nil; i++ {
				bounded, cancel := context.WithTimeout(ctx, 10*time.Second)
				began := time.Now()
				_, err := succeeded(createTxn(bounded, c, fmt.Sprintf("%s%s/%d", prefix, name, i), value(kib)))
				took := time.Since(began)
				cancel()
				mu.Lock()
				if w.Took = append(w.Took, took); err != nil {
					w.Failed++
				}
				mu.Unlock()
				time.Sleep(pause())
			}
		})
	}
	clients.Wait()
	return w
}
