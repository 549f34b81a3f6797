package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// object is a key that only one request at a time writes.
type object struct {
	mu       sync.Mutex
	key      string
	revision int64
	step     int // in the life of a pod
}

func (o *object) put(ctx context.Context, c *clientv3.Client, value string) (err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.revision == 0 {
		o.revision, err = succeeded(createTxn(ctx, c, o.key, value))
	} else {
		o.revision, err = succeeded(updateTxn(ctx, c, o.key, value, o.revision))
	}
	return err
}

// podSteps is how often a pod is written before its deletion: it is created and bound,
// and its status changes three times.
const podSteps = 5

// live does the next step in the life of a pod, from its creation to its deletion.
func (o *object) live(ctx context.Context, c *clientv3.Client, value string) error {
	if o.step < podSteps {
		o.step++
		return o.put(ctx, c, value)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	_, err := succeeded(deleteTxn(ctx, c, o.key, o.revision))
	o.revision, o.step = 0, 0
	return err
}

// The requests of a cluster of 1,000 nodes in one second.
const (
	clusterNodes = 1000
	podsPerNode  = 5

	leaseUpdates  = 100 // each node renews its lease every 10 s
	podWrites     = 60  // 10 pods come and go, 6 writes each
	eventCreates  = 30
	singleGets    = 25
	statusUpdates = 3 // each node reports its status every 5 minutes

	// These do not grow with the nodes: kube-apiserver serves most lists from its cache.
	podPages  = 1
	podCounts = 1

	// kube-apiserver watches each resource once.
	clusterResources = 60
)

// clusterMix returns the requests of one second, shuffled. nodes is a multiple of clusterNodes.
func clusterMix(nodes int) []byte {
	perThousand := strings.Repeat("l", leaseUpdates) + strings.Repeat("p", podWrites) + strings.Repeat("e", eventCreates) +
		strings.Repeat("g", singleGets) + strings.Repeat("s", statusUpdates)
	kinds := []byte(strings.Repeat(perThousand, nodes/clusterNodes) + strings.Repeat("L", podPages) + strings.Repeat("c", podCounts))
	rand.New(rand.NewPCG(1, 2)).Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	return kinds
}

func clusterRate(nodes int) int { return len(clusterMix(nodes)) }

// cluster sends this mix of requests.
type cluster struct {
	env         *Env
	leases      []*object
	nodes       []*object
	pods        chan *object // pods that no request writes at the moment
	leaseEvents *fanOut
	eventLease  clientv3.LeaseID
	events      atomic.Int64
}

func openCluster(ctx context.Context, e *Env) (Runner, error) {
	c, err := newCluster(ctx, e, clusterNodes)
	if err != nil {
		return nil, err
	}
	return &runner{run: c.run, check: c.check}, c.grow(ctx, clusterNodes)
}

// newCluster returns a cluster without nodes that can grow to most nodes. It starts the
// watches of kube-apiserver, which ask for no previous values since Kubernetes 1.38.
func newCluster(ctx context.Context, e *Env, most int) (*cluster, error) {
	if err := e.connect(clusterResources); err != nil {
		return nil, err
	}
	lease, err := e.client(0).Grant(ctx, leaseTTL)
	if err != nil {
		return nil, err
	}
	c := &cluster{env: e, pods: make(chan *object, most*podsPerNode), eventLease: lease.ID}
	if c.leaseEvents, err = e.watch(ctx, 1, "/registry/leases/", clientv3.WithProgressNotify()); err != nil {
		return nil, err
	}
	busy := []string{"/registry/pods/", "/registry/events/", "/registry/minions/"}
	for i := range clusterResources - 1 {
		resource := fmt.Sprintf("/registry/resource-%02d/", i)
		if i < len(busy) {
			resource = busy[i]
		}
		if _, err := e.watch(ctx, 1, resource, clientv3.WithProgressNotify()); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func (c *cluster) check(ctx context.Context) error {
	return c.env.expectCount(ctx, "/registry/events/", int(c.events.Load()))
}

// grow adds nodes with their leases and pods. The pods are at all steps of their lives.
func (c *cluster) grow(ctx context.Context, nodes int) error {
	had := len(c.nodes)
	var pods []*object
	for i := had; i < nodes; i++ {
		c.leases = append(c.leases, &object{key: fmt.Sprintf("/registry/leases/kube-node-lease/node-%06d", i)})
		c.nodes = append(c.nodes, &object{key: fmt.Sprintf("/registry/minions/node-%06d", i)})
	}
	for i := had * podsPerNode; i < nodes*podsPerNode; i++ {
		pod := &object{key: fmt.Sprintf("/registry/pods/namespace-%02d/pod-%07d", i%50, i), step: i % (podSteps + 1)}
		if c.pods <- pod; pod.step > 0 {
			pods = append(pods, pod)
		}
	}
	if err := errors.Join(c.create(ctx, pods, 2*kib), c.create(ctx, c.nodes[had:], 8*kib), c.create(ctx, c.leases[had:], kib/2)); err != nil {
		return err
	}
	_, err := c.leaseEvents.wait(ctx, nodes-had)
	return err
}

// create stores new objects, many in a transaction if the server accepts that.
func (c *cluster) create(ctx context.Context, objects []*object, size int) error {
	if !c.env.Bulk {
		return c.env.each(ctx, len(objects), func(ctx context.Context, client *clientv3.Client, i int) error {
			return objects[i].put(ctx, client, stamped(size))
		})
	}
	groups := slices.Collect(slices.Chunk(objects, bulkPuts/4))
	return c.env.each(ctx, len(groups), func(ctx context.Context, client *clientv3.Client, i int) error {
		var puts []clientv3.Op
		for _, o := range groups[i] {
			puts = append(puts, clientv3.OpPut(o.key, stamped(size)))
		}
		revision, err := succeeded(client.Txn(ctx).Then(puts...).Commit())
		for _, o := range groups[i] {
			o.revision = revision
		}
		return err
	})
}

func (c *cluster) run(ctx context.Context, d time.Duration) (Measured, error) {
	var renewed atomic.Int64
	kinds := clusterMix(len(c.nodes))
	m, err := pacedLoop(ctx, c.env.Clients, len(kinds), d, func(ctx context.Context, i int) error {
		kind := kinds[i%len(kinds)]
		if kind == 'l' {
			renewed.Add(1)
		}
		return c.do(ctx, c.env.client(i), kind)
	})
	if err != nil {
		return m, err
	}
	seen, err := c.leaseEvents.wait(ctx, int(renewed.Load()))
	m.Extra = map[string]float64{"watch_p99_us": p99us(seen)}
	return m, err
}

func (c *cluster) do(ctx context.Context, client *clientv3.Client, kind byte) error {
	switch kind {
	case 'l':
		return c.leases[rand.IntN(len(c.leases))].put(ctx, client, stamped(kib/2))
	case 's':
		return c.nodes[rand.IntN(len(c.nodes))].put(ctx, client, value(8*kib))
	case 'p':
		pod := <-c.pods
		defer func() { c.pods <- pod }()
		return pod.live(ctx, client, value(2*kib))
	case 'e':
		name := fmt.Sprintf("/registry/events/namespace-%02d/pod.%016x", rand.IntN(50), c.events.Add(1))
		_, err := succeeded(createTxn(ctx, client, name, value(kib), clientv3.WithLease(c.eventLease)))
		return err
	case 'g': // Kubernetes 1.38 asks only for the revision, and then reads its cache
		resp, err := client.Get(ctx, "/registry/minions")
		if err == nil && len(resp.Kvs) != 0 {
			err = errors.New("a get of the bare prefix found a key")
		}
		return err
	case 'L':
		resp, err := client.Get(ctx, "/registry/pods/", clientv3.WithPrefix(), clientv3.WithLimit(pageSize))
		if err == nil && len(resp.Kvs) != pageSize {
			err = fmt.Errorf("a page has %d pods", len(resp.Kvs))
		}
		return err
	default:
		resp, err := client.Get(ctx, "/registry/minions/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err == nil && resp.Count != int64(len(c.nodes)) {
			err = fmt.Errorf("the count of nodes is %d", resp.Count)
		}
		return err
	}
}

// The writes of an idle Kubernetes with one node: three leaders renew their leases every
// 2 s; the node and the API server renew theirs every 10 s; every 10 s a pod's status
// changes or an event is created; every 5 minutes the node reports its status.
const (
	edgeTick       = time.Second
	edgeCompaction = 5 * time.Minute
)

// openEdge sends these writes in real time. If they came faster, a server could combine
// writes that are separate in reality.
func openEdge(ctx context.Context, e *Env) (Runner, error) {
	if err := e.connect(1); err != nil {
		return nil, err
	}
	c := e.client(0)
	names := []string{"leases/leader-0", "leases/leader-1", "leases/leader-2", "leases/node", "leases/apiserver", "pods/pod", "minions/node"}
	objects := make([]*object, len(names))
	for i, name := range names {
		objects[i] = &object{key: "/registry/" + name} // the continuous backup ships leases later
	}
	writes := func(second int) (due []*object) {
		if second%2 == 0 {
			due = append(due, objects[:3]...)
		}
		if second%10 == 0 {
			due = append(due, objects[3:6]...)
		}
		if second%300 == 0 {
			due = append(due, objects[6])
		}
		return due
	}
	return &runner{run: func(ctx context.Context, d time.Duration) (Measured, error) {
		var m Measured
		var compacted int64 // the revision for the next compaction
		began := time.Now()
		tick := time.NewTicker(edgeTick)
		defer tick.Stop()
		for second := 1; time.Since(began) < d; second++ {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return m, ctx.Err()
			}
			for _, o := range writes(second) {
				size := kib / 2
				switch o {
				case objects[5]:
					size = 2 * kib
				case objects[6]:
					size = 8 * kib
				}
				start := time.Now()
				if err := o.put(ctx, c, value(size)); err != nil {
					return m, err
				}
				m.Latencies = append(m.Latencies, time.Since(start))
			}
			if second%int(edgeCompaction/edgeTick) == 0 {
				if compacted > 0 {
					if _, err := c.Compact(ctx, compacted); err != nil {
						return m, err
					}
				}
				compacted = objects[0].revision
			}
		}
		m.Ops, m.Elapsed = len(m.Latencies), time.Since(began)
		return m, nil
	}}, nil
}
