package simulation

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/net/dialing"
)

const (
	dataPrefix = "/registry/configmaps/"
	nodePrefix = "/registry/minions/"

	callTimeout     = 5 * time.Second
	writeInterval   = 6 * time.Second // on each machine, on average
	compactInterval = 20 * time.Second
)

// clients stand for Kubernetes, and remember what keelson has told them.
type clients struct {
	w      *world
	random *rand.Rand
	booted chan struct{} // closed and replaced when a machine boots

	sent   map[string]bool  // all keys that were ever put
	acked  map[string]write // those that the data must have
	newest write            // by revision
	cache  map[string]bool  // the watcher's copy of the keys
	relist func()           // restarts the watcher
	locks  []*lock
}

// write is an acknowledged put.
type write struct {
	key      string
	revision int64
	via      *machine
	backedUp bool
}

// localClient is a machine's kube-apiserver.
type localClient struct {
	pb.KVClient
	*grpc.ClientConn
	w   *world
	ctx context.Context // ends with the power
}

func newClients(w *world) *clients {
	c := &clients{w: w, random: rand.New(rand.NewPCG(1, 1)), booted: make(chan struct{}), sent: map[string]bool{}, acked: map[string]write{}}
	c.relist = func() {}
	w.background(c.watch)
	w.background(c.compact)
	c.startLocks()
	return c
}

// startLocal starts the clients of a machine that boots.
func (c *clients) startLocal(m *machine) *localClient {
	p := m.spawn(func(p *process) { <-p.ctx.Done() })
	h := system.On(p)
	conn := must(grpc.NewClient(cli.PackagedServer(h), dialing.From(h), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: time.Second, MaxDelay: time.Second}})))
	context.AfterFunc(p.ctx, func() { _ = conn.Close() })
	l := &localClient{KVClient: pb.NewKVClient(conn), ClientConn: conn, w: c.w, ctx: p.ctx}
	close(c.booted)
	c.booted = make(chan struct{})
	c.w.background(func() {
		for registered := false; m.role != stray && l.pause(c.jitter(writeInterval)); {
			c.put(m, "")
			if !registered && m.enabled { // a kubelet does so once, and cannot give itself a role
				registered = c.register(m, m.name, false)
			}
		}
	})
	return l
}

func (c *clients) jitter(mean time.Duration) time.Duration {
	return time.Duration(c.random.Int64N(int64(2 * mean)))
}

// pause reports whether the machine still has power.
func (l *localClient) pause(d time.Duration) (on bool) {
	l.w.unlocked(func() { on = jobs.Sleep(l.ctx, d) })
	return on && l.ctx.Err() == nil
}

// call makes a request on m. It returns nil if that fails.
func call[Response any](m *machine, request func(context.Context, *localClient) (*Response, error)) (response *Response) {
	l := m.local
	if l == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(l.ctx, callTimeout)
	defer cancel()
	m.w.unlocked(func() { response, _ = request(ctx, l) }) // callers expect failures
	return response
}

// anyMachine waits for a machine that the load balancer knows.
func (c *clients) anyMachine() *machine {
	for {
		running := slices.DeleteFunc(c.w.with(wanted), func(m *machine) bool { return !m.on })
		if len(running) > 0 {
			return running[c.random.IntN(len(running))]
		}
		c.w.await(c.booted)
	}
}

// put writes a new key on m, and reports whether that was acknowledged.
func (c *clients) put(m *machine, value string) bool {
	key, before := fmt.Sprintf("%s%05d", dataPrefix, len(c.sent)), c.newest
	c.sent[key] = true
	got := call(m, func(ctx context.Context, l *localClient) (*pb.PutResponse, error) {
		return l.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
	})
	if got == nil {
		return false
	}
	if m.role == outlived { // such machines may continue as a cluster: see docs/cluster-recovery.md
		return true
	}
	done := write{key: key, revision: got.Header.Revision, via: m}
	c.acked[key] = done
	if done.revision <= before.revision && !c.w.rewound {
		c.w.fail(ruleOneCluster, "%s has acknowledged revision %d, after %s had acknowledged %d", m, done.revision, before.via, before.revision)
	}
	if done.revision > c.newest.revision {
		c.newest = done
	}
	return true
}

func prefixEnd(prefix string) []byte { return []byte(prefix[:len(prefix)-1] + "0") }

// list returns the keys with a prefix as of now, or nil.
func list(m *machine, prefix string) (keys map[string]bool, revision int64) {
	got := call(m, func(ctx context.Context, l *localClient) (*pb.RangeResponse, error) {
		return l.Range(ctx, &pb.RangeRequest{Key: []byte(prefix), RangeEnd: prefixEnd(prefix), KeysOnly: true})
	})
	if got == nil {
		return nil, 0
	}
	keys = map[string]bool{}
	for _, kv := range got.Kvs {
		keys[string(kv.Key)] = true
	}
	return keys, got.Header.Revision
}

// register stores the Node of m under a name. One that exists stays as it is, unless it gets the role of a control plane.
func (c *clients) register(m *machine, name string, controlPlane bool) bool {
	key, labels := []byte(nodePrefix+name), ""
	txn := &pb.TxnRequest{Compare: []*pb.Compare{isAbsent(key)}}
	if controlPlane {
		txn.Compare, labels = nil, `"node-role.kubernetes.io/control-plane":""`
	}
	const node = `{"apiVersion":"v1","kind":"Node","metadata":{"name":%q,"labels":{%s}},"status":{"addresses":[{"address":%q}]}}`
	txn.Success = putOp(&pb.PutRequest{Key: key, Value: fmt.Appendf(nil, node, name, labels, m.ip)})
	return call(c.anyMachine(), func(ctx context.Context, l *localClient) (*pb.TxnResponse, error) { return l.Txn(ctx, txn) }) != nil
}

func isAbsent(key []byte) *pb.Compare {
	return &pb.Compare{Key: key, Target: pb.Compare_CREATE, TargetUnion: &pb.Compare_CreateRevision{}}
}

func putOp(r *pb.PutRequest) []*pb.RequestOp {
	return []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: r}}}
}

// deleteNode is kubectl delete node. It gives up after a while, and reports whether it has succeeded.
func (c *clients) deleteNode(m *machine) bool {
	deleted := c.w.within(30*time.Second, func() bool {
		running := slices.ContainsFunc(c.w.with(wanted), func(m *machine) bool { return m.on })
		return running && call(c.anyMachine(), func(ctx context.Context, l *localClient) (*pb.DeleteRangeResponse, error) {
			return l.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(nodePrefix + m.name)})
		}) != nil
	})
	if deleted {
		m.lostNode = true
		c.w.note("the Node %s is deleted", m)
	}
	return deleted
}

// compact is like kube-apiserver's, but more frequent.
func (c *clients) compact() {
	for revision := int64(0); ; c.w.sleep(compactInterval) {
		m := c.anyMachine()
		if revision > 0 {
			call(m, func(ctx context.Context, l *localClient) (*pb.CompactionResponse, error) {
				return l.Compact(ctx, &pb.CompactionRequest{Revision: revision})
			})
		}
		_, revision = list(m, nodePrefix)
	}
}

// watch is an informer: it lists once, resumes its watch on any machine, and lists again only if it is told to.
func (c *clients) watch() {
	var revision int64
	forget := func() { revision = 0 }
	for c.relist = forget; ; c.w.sleep(time.Second) {
		if m := c.anyMachine(); revision == 0 {
			c.cache, revision = list(m, dataPrefix)
		} else {
			revision = c.follow(m.local, revision)
			c.relist = forget
		}
	}
}

// follow applies the events after a revision to the cache. It returns the revision at which to resume, or 0.
func (c *clients) follow(l *localClient, revision int64) int64 {
	ctx, cancel := context.WithTimeout(l.ctx, 20*time.Second) // its machine may be cut off
	defer cancel()
	c.relist = func() {
		revision = 0
		cancel()
	}
	create := &pb.WatchCreateRequest{Key: []byte(dataPrefix), RangeEnd: prefixEnd(dataPrefix), StartRevision: revision + 1}
	var stream pb.Watch_WatchClient
	var err error
	c.w.unlocked(func() {
		if stream, err = pb.NewWatchClient(l.ClientConn).Watch(ctx); err == nil {
			err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
		}
	})
	for err == nil {
		var got *pb.WatchResponse
		c.w.unlocked(func() { got, err = stream.Recv() })
		if got.GetCompactRevision() != 0 || revision == 0 {
			return 0
		}
		for _, event := range got.GetEvents() {
			if event.Kv.ModRevision <= revision {
				c.w.fail(ruleWatch, "a watch has delivered revision %d after %d", event.Kv.ModRevision, revision)
			}
			revision, c.cache[string(event.Kv.Key)] = event.Kv.ModRevision, true
		}
	}
	return revision
}

// missing returns the acknowledged writes that keys lacks, the oldest first.
func missing(acked map[string]write, keys map[string]bool) (lost []write) {
	for _, key := range slices.Sorted(maps.Keys(acked)) {
		if !keys[key] {
			lost = append(lost, acked[key])
		}
	}
	return lost
}
