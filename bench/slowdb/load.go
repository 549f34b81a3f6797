package main

import (
	"context"
	"crypto/rand"
	mathrand "math/rand/v2"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/bench/internal/systems"
)

const (
	prefix   = "/registry/configmaps/"
	deadline = 34 * time.Second // kube-apiserver's
	warmUp   = 3 * time.Second
)

// write is the result of one request.
type write struct {
	server int
	took   time.Duration
	err    error
}

// load is independent clients: none waits for another.
type load struct {
	clients sync.WaitGroup

	mu       sync.Mutex
	counting bool           // mu
	pending  sync.WaitGroup // the counted writes; grows under mu
	writes   []write        // mu
}

// measure returns the writes that begin within window of the fault's start. The fault and the load continue until these have ended.
func measure(ctx context.Context, s *systems.Server, fault systems.Fault, window time.Duration) ([]write, error) {
	var l load
	defer l.clients.Wait()
	writing, stop := context.WithCancel(ctx)
	defer stop()
	for i := range s.Processes() {
		c, err := s.NodeClient(i)
		if err != nil {
			return nil, err
		}
		defer c.Close()
		l.clients.Go(func() {
			for range c.Watch(writing, prefix, clientv3.WithPrefix(), clientv3.WithPrevKV()) {
				continue // as for kube-apiserver, the server must fetch all changes
			}
		})
		l.clients.Go(func() { l.repeat(writing, c, i, time.Second/3, 500) })
		if fault.Large && i == systems.Sick {
			l.clients.Go(func() { l.repeat(writing, c, i, 5*time.Second, 100_000) })
		}
	}
	systems.Sleep(ctx, warmUp)
	l.count(true)
	err := fault.Play(ctx, s, window)
	l.count(false)
	l.pending.Wait()
	return l.writes, err
}

func (l *load) count(on bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counting = on
}

// repeat creates an object about once per interval.
func (l *load) repeat(ctx context.Context, c *clientv3.Client, server int, interval time.Duration, size int) {
	for ctx.Err() == nil {
		systems.Sleep(ctx, interval/2+mathrand.N(interval))
		l.mu.Lock()
		counts := l.counting
		if counts {
			l.pending.Add(1)
		}
		l.mu.Unlock()
		l.clients.Go(func() {
			began := time.Now()
			err := create(ctx, c, size)
			if !counts {
				return
			}
			defer l.pending.Done()
			l.mu.Lock()
			defer l.mu.Unlock()
			l.writes = append(l.writes, write{server, time.Since(began), err})
		})
	}
}

func create(ctx context.Context, c *clientv3.Client, size int) error {
	ctx, cancel := context.WithTimeout(ctx, deadline)
	defer cancel()
	key, value := prefix+"default/"+rand.Text(), make([]byte, size)
	_, _ = rand.Read(value) // it never fails
	_, err := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).Then(clientv3.OpPut(key, string(value))).Commit()
	return err
}
