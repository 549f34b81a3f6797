package workload

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Writes is what the clients of one server have measured.
type Writes struct {
	Took   []time.Duration // of each write, also of failed ones
	Failed int
}

// WritePods lets n clients create, update and delete pods of 1 KiB for d, or with puts, overwrite one.
// Each waits for pause before each write. A write gets as long as leader election allows.
func WritePods(ctx context.Context, c *clientv3.Client, n int, puts bool, d time.Duration, pause func() time.Duration) (w Writes) {
	var mu sync.Mutex
	var clients sync.WaitGroup
	end := time.Now().Add(d)
	for range n {
		clients.Go(func() {
			for pod := (&object{key: prefix + rand.Text()}); ctx.Err() == nil; {
				time.Sleep(min(pause(), time.Until(end)))
				if !time.Now().Before(end) {
					return
				}
				if pod.revision == 0 && !puts {
					pod = &object{key: prefix + rand.Text()}
				}
				bounded, cancel := context.WithTimeout(ctx, 10*time.Second)
				began := time.Now()
				var err error
				if puts {
					_, err = c.Put(bounded, pod.key, value(kib))
				} else {
					err = pod.live(bounded, c, value(kib))
				}
				took := time.Since(began)
				cancel()
				mu.Lock()
				if w.Took = append(w.Took, took); err != nil {
					w.Failed++
				}
				mu.Unlock()
			}
		})
	}
	clients.Wait()
	return w
}
