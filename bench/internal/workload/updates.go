package workload

import (
	"context"
	"crypto/rand"
	mathrand "math/rand/v2"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// objectWrites is how often an object is written before a new one replaces it. kine's reads slow down with each version.
const objectWrites = 20

// Updates writes objects of 1 KiB with kube-apiserver's compare-and-swap. No two writes conflict.
type Updates struct {
	Servers    []*clientv3.Client
	From, Till time.Time // earlier writes warm up, and no write begins later

	mu sync.Mutex
	// Guarded by mu, until Arrive or Saturate returns.
	idle      map[int][]*object // by server
	Took      []time.Duration   // of the writes that began after From, also of failed ones
	Completed int               // between From and Till
	All       int
	Failed    int
	Err       error // of the last failed write
}

// Arrive starts writes at random times and on random servers, without waiting for earlier ones. The seed decides both.
func (u *Updates) Arrive(ctx context.Context, perSecond int, seed uint64) {
	var writes sync.WaitGroup
	defer writes.Wait()
	rnd := mathrand.New(mathrand.NewPCG(seed, 0))
	for at := time.Now(); at.Before(u.Till) && ctx.Err() == nil; {
		time.Sleep(time.Until(at))
		server := rnd.IntN(len(u.Servers))
		writes.Go(func() { u.write(ctx, server) })
		at = at.Add(time.Duration(rnd.ExpFloat64() * float64(time.Second) / float64(perSecond)))
	}
}

// Saturate spreads clients over the servers. Each writes without a pause.
func (u *Updates) Saturate(ctx context.Context, clients int) {
	var running sync.WaitGroup
	defer running.Wait()
	for i := range clients {
		running.Go(func() {
			for time.Now().Before(u.Till) && ctx.Err() == nil {
				u.write(ctx, i%len(u.Servers))
			}
		})
	}
}

func (u *Updates) write(ctx context.Context, server int) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // as long as leader election allows
	defer cancel()
	o := u.take(server)
	began := time.Now()
	err := o.put(ctx, u.Servers[server], value(kib))
	ended := time.Now()
	o.step++

	u.mu.Lock()
	defer u.mu.Unlock()
	u.All++
	if began.After(u.From) {
		u.Took = append(u.Took, ended.Sub(began))
	}
	if err != nil {
		u.Failed++
		u.Err = err
		return
	}
	if ended.After(u.From) && ended.Before(u.Till) {
		u.Completed++
	}
	if o.step < objectWrites {
		u.idle[server] = append(u.idle[server], o)
	}
}

// take returns an object that nobody is writing.
func (u *Updates) take(server int) *object {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.idle == nil {
		u.idle = map[int][]*object{}
	}
	idle := u.idle[server]
	if len(idle) == 0 {
		return &object{key: prefix + rand.Text()}
	}
	u.idle[server] = idle[1:]
	return idle[0]
}
