package workload

import (
	"context"
	"fmt"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	tenantClients = 8
	tenantPods    = 64

	// tenantPatience is how long a write or its event may take.
	tenantPatience = 5 * time.Second
)

// Tenant is a control plane whose pods come and go. Unlike the other workloads, it counts failed
// writes and continues.
type Tenant struct {
	client *clientv3.Client
	prefix string

	mu     sync.Mutex
	result Churn // mu
	stored int   // mu; acknowledged creates and updates, each of which must cause an event
}

// Churn is what a tenant has measured.
type Churn struct {
	Writes, Failed int
	Cause          error           // of the first failure
	Lags           []time.Duration // of the events; one that never arrived counts as tenantPatience
}

// OpenTenant starts the watches of a tenant with the keys below prefix. They end with client.
func OpenTenant(ctx context.Context, client *clientv3.Client, prefix string) (*Tenant, error) {
	t, env := &Tenant{client: client, prefix: prefix + "pods/"}, &Env{clients: []*clientv3.Client{client}}
	for i := range clusterResources - 1 {
		if _, err := env.watch(ctx, 1, fmt.Sprintf("%sresource-%02d/", prefix, i), clientv3.WithProgressNotify()); err != nil {
			return nil, err
		}
	}
	head, err := client.Get(ctx, t.prefix, clientv3.WithPrefix(), clientv3.WithLimit(1))
	if err != nil {
		return nil, err
	}
	events := client.Watch(client.Ctx(), t.prefix, clientv3.WithPrefix(), clientv3.WithRev(head.Header.Revision+1), clientv3.WithProgressNotify())
	go func() {
		for resp := range events {
			t.mu.Lock()
			for _, event := range resp.Events {
				if event.Type == clientv3.EventTypePut {
					t.result.Lags = append(t.result.Lags, age(event.Kv.Value))
				}
			}
			t.mu.Unlock()
		}
	}()
	return t, nil
}

// Run writes rate times a second for d, and waits for the events. It may be called once.
func (t *Tenant) Run(ctx context.Context, rate int, d time.Duration) (Churn, error) {
	pods := make(chan *object, tenantPods)
	for i := range tenantPods {
		pods <- &object{key: fmt.Sprintf("%sdefault/pod-%d", t.prefix, i)}
	}
	began := time.Now()
	_, err := pacedLoop(ctx, tenantClients, rate, d, func(ctx context.Context, i int) error {
		due := began.Add(time.Duration(i) * time.Second / time.Duration(rate))
		bounded, cancel := context.WithDeadline(ctx, due.Add(tenantPatience))
		defer cancel()
		pod := <-pods
		err := pod.live(bounded, t.client, stamped(2*kib))
		t.mu.Lock()
		defer t.mu.Unlock()
		t.result.Writes++
		if err != nil {
			if t.result.Failed++; t.result.Cause == nil {
				t.result.Cause = err
			}
			pod = &object{key: fmt.Sprintf("%sdefault/pod-%d", t.prefix, tenantPods+i)} // the old one's revision is unknown
		} else if pod.step > 0 {
			t.stored++
		}
		pods <- pod
		return ctx.Err()
	})
	for end, tick := time.Now().Add(tenantPatience), time.Tick(10*time.Millisecond); ; <-tick {
		t.mu.Lock()
		result, missing := t.result, t.stored-len(t.result.Lags)
		t.mu.Unlock()
		if missing > 0 && err == nil && time.Now().Before(end) {
			continue
		}
		result.Lags = append([]time.Duration(nil), result.Lags...)
		for range missing {
			result.Lags = append(result.Lags, tenantPatience)
		}
		return result, err
	}
}
