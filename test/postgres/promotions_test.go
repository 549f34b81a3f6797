package postgres

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestRandomPromotions: a database loses a random suffix of its commits, of any kind, again and again. Afterwards every server, and one
// that starts then, has exactly the keys, leases and history that follow from the appends which have survived.
func TestRandomPromotions(t *testing.T) {
	tier.Scheduled(t, "promotions")
	testPromotions(t, testaid.Seed(t, 1), faults.Number(t, "KEELSON_CRASH_ROUNDS", 60))
}

// TestFewPromotions is a short run of TestRandomPromotions with a fixed seed.
func TestFewPromotions(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	testPromotions(t, 1, 3)
}

func testPromotions(t *testing.T, seed, rounds uint64) {
	t.Logf("KEELSON_SEED=%d", seed)
	for n, setup := range []struct {
		name        string
		start       func(t *testing.T, synchronous bool) replicated
		synchronous bool
	}{
		{"PostgreSQL/synchronous", startReplicatedPostgres, true},
		{"PostgreSQL/asynchronous", startReplicatedPostgres, false},
		{"MariaDB/semi-synchronous", startReplicatedMariaDB, true},
		{"MariaDB/asynchronous", startReplicatedMariaDB, false},
	} {
		t.Run(setup.name, func(t *testing.T) {
			t.Parallel()
			p := startPromotions(t, setup.start(t, setup.synchronous), setup.synchronous, rand.New(rand.NewPCG(seed, uint64(n))))
			for round := range rounds {
				p.round(round + 1)
				if p.rnd.IntN(3) > 0 || round+1 == rounds { // otherwise the damage of several faults adds up
					p.settle()
					p.verify()
				}
			}
		})
	}
}

// promotions is servers with a history on a replicated database. Only the test's goroutine makes choices, and none depends on a
// response, so a seed repeats the requests and the faults. It cannot repeat their timing.
type promotions struct {
	t           *testing.T
	rnd         *rand.Rand
	db          replicated
	link        *link
	synchronous bool
	servers     []*instance
	clients     []*clientv3.Client // one for each server
	told        *told

	names  int      // of keys, values and leases so far
	keys   []string // not yet deleted; a deleted key is never used again, so that its return cannot be hidden
	leases []int64  // not yet revoked
}

const (
	modelPrefix = "/model/"

	// requestLimit ends the wait of a client. The server continues with a request that it has begun.
	requestLimit = 3 * time.Second
)

func startPromotions(t *testing.T, db replicated, synchronous bool, rnd *rand.Rand) *promotions {
	p := &promotions{t: t, rnd: rnd, db: db, synchronous: synchronous, told: new(told)}
	for n := range 2 + rnd.IntN(2) {
		i := p.startServer(string(rune('a' + n)))
		p.servers, p.clients = append(p.servers, i), append(p.clients, i.client(t))
		if n == 0 {
			db.keepRecords()
		}
	}
	p.link = db.addReplica()
	return p
}

func (p *promotions) startServer(name string) *instance {
	s := harness.StartServer(p.t, harness.Keelson, "--name", name, "--datastore", p.db.url(), "--history-retention=24h")
	return &instance{name: name, Server: s}
}

// round is one fault. The replica falls behind at a random message while clients send a random number of requests and then pause.
// It usually takes over after a random time, and otherwise catches up.
func (p *promotions) round(number uint64) {
	t, rnd := p.t, p.rnd
	p.send(t.Context(), 3, p.plan(10+rnd.IntN(30), 5))
	if !p.synchronous {
		p.told.risk()
	}
	p.db.caughtUp()

	before := p.plan(rnd.IntN(10), 5)
	after := p.plan(1, 75)
	after = append(after, p.plan(pick(rnd, 0, 0, 0, 0, 1, 20), 20)...)
	parallel, messages := 1+rnd.IntN(3), rnd.IntN(pick(rnd, 4, 8, 8, 24))
	severs, promotes := rnd.IntN(2) == 0, rnd.IntN(8) > 0
	outage := faults.UpTo(rnd, 2*time.Second)
	if p.synchronous && rnd.IntN(4) > 0 { // long enough for servers to give up on their commits, and to try again
		outage = faults.UpTo(rnd, 20*time.Second)
	}
	t.Logf("round %d: the replica stalls %d messages into %d requests, the first a %s, for %v; cut off: %t; promoted: %t",
		number, messages, len(after), after[0].name, outage.Round(time.Millisecond), severs, promotes)

	p.send(t.Context(), parallel, before)
	stalled := p.link.stallAfter(messages)
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	clients.Go(func() { p.send(ctx, parallel, after) })
	select {
	case <-stalled:
	case <-time.After(2 * time.Second): // the requests have caused fewer messages
		p.link.stallNow()
	}
	if severs {
		p.link.sever()
	}
	time.Sleep(outage)
	if promotes {
		p.db.failOver()
		p.link = p.db.addReplica()
	} else {
		p.link.resume()
	}
	cancel()
	clients.Wait()
	p.told.endRisk()
	p.serve()
}

func pick[T any](rnd *rand.Rand, from ...T) T { return from[rnd.IntN(len(from))] }

// serve waits until every server writes and reads. Requests that their clients gave up are then decided, too.
func (p *promotions) serve() {
	for n, i := range p.servers {
		faults.Serves(p.t, i.Server, p.clients[n], i.name, "a fault")
	}
}

// settle deletes most keys and compacts through each server. That removes the tombstones, which would hide a forgotten version.
func (p *promotions) settle() {
	var deletes []request
	for range len(p.keys) * 3 / 4 {
		deletes = append(deletes, request{"delete", pick(p.rnd, p.clients...), p.planDelete()})
	}
	p.send(p.t.Context(), 3, deletes)
	for n, c := range p.clients {
		faults.Retry(p.t, "a compaction through "+p.servers[n].name, func(context.Context) error {
			// On a busy machine, a compaction outlasts the limit of an attempt, and each retry would add another.
			ctx, cancel := context.WithTimeout(p.t.Context(), faults.Patience)
			defer cancel()
			resp, err := c.Put(ctx, "settled", "")
			if err == nil {
				_, err = c.Compact(ctx, resp.Header.Revision, clientv3.WithCompactPhysical())
			}
			return err
		})
	}
	p.serve()
}

// verify compares the running servers and a new one with the model, and ends the test at the first difference.
func (p *promotions) verify() {
	t := p.t
	m := newModel(t, p.db.keptRecords(), p.told)
	fresh := p.startServer("fresh")
	for _, i := range append([]*instance{fresh}, p.servers...) {
		m.compare(i)
	}
	testaid.Must(t, fresh.Stop())
	checkData(t, p.db.url())
	if t.Failed() {
		t.FailNow()
	}
	for key, value := range m.purged {
		harness.Eventually(t, "the database no longer has the purged value of "+key, func() bool {
			return !p.db.stores([]byte(value[len(value)/2:][:16]))
		})
	}
	t.Logf("verified: %d keys, %d leases, %d versions, %d purges; %d acknowledged writes are lost",
		len(m.keys), len(m.leases), len(m.versions), len(m.purged), m.lost)
}

// request is a step of a client. It may fail: the model learns its outcome from the database.
type request struct {
	name   string
	client *clientv3.Client
	do     action
}

type action func(context.Context, *clientv3.Client)

// send sends requests in order, several at a time, and returns when all have ended.
func (p *promotions) send(ctx context.Context, parallel int, requests []request) {
	queue := make(chan request, len(requests))
	for _, r := range requests {
		queue <- r
	}
	close(queue)
	var senders sync.WaitGroup
	for range parallel {
		senders.Go(func() {
			for r := range queue {
				limited, cancel := context.WithTimeout(ctx, requestLimit)
				r.do(limited, r.client)
				cancel()
			}
		})
	}
	senders.Wait()
}

// plan chooses n requests. A percentage of them are compactions and purges, which cause commits other than appends.
func (p *promotions) plan(n, percent int) (requests []request) {
	kinds := map[string]func() action{
		"put": p.planPut, "delete": p.planDelete, "grant": p.planGrant, "revoke": p.planRevoke,
		"compaction": p.planCompaction, "purge": p.planPurge,
	}
	for range n {
		name := pick(p.rnd, "put", "put", "put", "put", "put", "put", "put", "put", "put", "delete", "delete", "grant", "revoke")
		if p.rnd.IntN(100) < percent {
			name = pick(p.rnd, "compaction", "compaction", "compaction", "compaction", "purge")
		}
		requests = append(requests, request{name, pick(p.rnd, p.clients...), kinds[name]()})
	}
	return requests
}

func (p *promotions) newName(prefix string) string {
	p.names++
	return fmt.Sprint(prefix, p.names)
}

func (p *promotions) planPut() action {
	if len(p.keys) < 3 || p.rnd.IntN(3) == 0 {
		p.keys = append(p.keys, p.newName(modelPrefix+"key-"))
	}
	put := record{kind: eventlog.KindPut, key: pick(p.rnd, p.keys...), value: p.newName("value-")}
	if len(p.leases) > 0 && p.rnd.IntN(4) == 0 {
		put.lease = pick(p.rnd, p.leases...)
	}
	return func(ctx context.Context, c *clientv3.Client) { p.put(ctx, c, put) }
}

func (p *promotions) put(ctx context.Context, c *clientv3.Client, put record) (_ record, ok bool) {
	acknowledge := p.told.begin()
	resp, err := c.Put(ctx, put.key, put.value, clientv3.WithLease(clientv3.LeaseID(put.lease)))
	if err != nil {
		return put, false
	}
	put.revision = resp.Header.Revision
	acknowledge(put)
	return put, true
}

// take removes a random element.
func take[T any](rnd *rand.Rand, from *[]T) T {
	all := *from
	at, last := rnd.IntN(len(all)), len(all)-1
	taken := all[at]
	all[at], *from = all[last], all[:last]
	return taken
}

func (p *promotions) planDelete() action {
	if len(p.keys) == 0 {
		return p.planPut()
	}
	key := take(p.rnd, &p.keys)
	return func(ctx context.Context, c *clientv3.Client) {
		acknowledge := p.told.begin()
		if resp, err := c.Delete(ctx, key); err == nil && resp.Deleted > 0 {
			acknowledge(record{kind: eventlog.KindDelete, revision: resp.Header.Revision, key: key})
		}
	}
}

// planGrant grants a lease that outlasts the test.
func (p *promotions) planGrant() action {
	p.names++
	id := int64(p.names)
	p.leases = append(p.leases, id)
	return func(ctx context.Context, c *clientv3.Client) {
		acknowledge := p.told.begin()
		if _, err := clientv3.RetryLeaseClient(c).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: 24 * 3600}); err == nil {
			acknowledge(record{kind: eventlog.KindLeaseGrant, lease: id})
		}
	}
}

func (p *promotions) planRevoke() action {
	if len(p.leases) < 3 {
		return p.planGrant()
	}
	id := take(p.rnd, &p.leases)
	return func(ctx context.Context, c *clientv3.Client) {
		acknowledge := p.told.begin()
		if _, err := c.Revoke(ctx, clientv3.LeaseID(id)); err == nil {
			acknowledge(record{kind: eventlog.KindLeaseRevoke, lease: id})
		}
	}
}

func (p *promotions) planCompaction() action {
	behind := pick[int64](p.rnd, 0, 0, 1, 5)
	var options []clientv3.CompactOption
	if p.rnd.IntN(2) == 0 {
		options = append(options, clientv3.WithCompactPhysical())
	}
	return func(ctx context.Context, c *clientv3.Client) {
		if resp, err := c.Get(ctx, "settled"); err == nil {
			_, _ = c.Compact(ctx, resp.Header.Revision-behind, options...) // no outcome changes the model
		}
	}
}

// planPurge leaks a value, replaces it and purges it. The value is random, so compression leaves it recognizable.
func (p *promotions) planPurge() action {
	key, value := p.newName(modelPrefix+"secret-"), make([]byte, 2<<10)
	for i := range value {
		value[i] = byte(p.rnd.Uint32())
	}
	return func(ctx context.Context, c *clientv3.Client) {
		if _, ok := p.put(ctx, c, record{kind: eventlog.KindPut, key: key, value: string(value)}); !ok {
			return
		}
		replaced, ok := p.put(ctx, c, record{kind: eventlog.KindPut, key: key, value: "replaced"})
		if !ok {
			return
		}
		p.told.notePurge(purgeRequest{replaced: replaced, value: string(value)})
		acknowledge := p.told.begin()
		keys := []*historypb.Range{{Key: []byte(key)}}
		if resp, err := historypb.NewPurgeClient(c.ActiveConnection()).Purge(ctx, &historypb.PurgeRequest{Ranges: keys}); err == nil {
			acknowledge(purgeAt(resp.Revision))
			p.told.notePurge(purgeRequest{replaced: replaced, value: string(value), revision: resp.Revision})
		}
	}
}
