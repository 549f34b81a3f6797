package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Pods are objects of 1 KiB.
type Pods []object

// CreatePods creates n of them.
func CreatePods(ctx context.Context, c *clientv3.Client, n int) (Pods, error) {
	pods := make(Pods, n)
	for i := range pods {
		pods[i].key = fmt.Sprint(prefix, i)
		if err := pods[i].put(ctx, c, value(kib)); err != nil {
			return nil, err
		}
	}
	return pods, nil
}

// Update updates random pods at random moments for d, and compacts as often as kube-apiserver.
// Every system gets the same sequence.
func (pods Pods) Update(ctx context.Context, c *clientv3.Client, perSecond float64, d time.Duration) error {
	random, began := rand.New(rand.NewPCG(1, 1)), time.Now()
	const interval = 5 * time.Minute
	compaction := min(d, interval) - 10*time.Second // so that its work falls into the window
	for due := time.Duration(0); due < d; due += time.Duration(random.ExpFloat64() / perSecond * float64(time.Second)) {
		time.Sleep(time.Until(began.Add(due)))
		pod := &pods[random.IntN(len(pods))]
		err := pod.put(ctx, c, value(kib))
		if err == nil && due > compaction {
			compaction += interval
			_, err = c.Compact(ctx, pod.revision)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
