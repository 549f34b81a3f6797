package postgres

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

const (
	failoverInstances = 2
	failoverWriters   = 4
)

// pair is a primary with a replica, and the instances that know both.
type pair struct {
	*cluster
	replication
}

// replication connects a primary and its replica.
type replication interface {
	// caughtUp waits until the replica has everything that the primary has committed.
	caughtUp()

	// disconnect ends the replication: later commits are lost if the primary is lost.
	disconnect()

	// failOver kills the primary for good and promotes the replica.
	failOver()
}

// streaming is a PostgreSQL with an asynchronous standby.
type streaming struct {
	t                *testing.T
	primary, standby *harness.Postgres
	serving          *harness.Postgres // the current one of the two
}

func startPair(t *testing.T) *pair { return startPairVia(t, false) }

// startPairVia can put a proxy before the primary. While that answers for a dead primary,
// instances do not declare writes lost.
func startPairVia(t *testing.T, proxied bool) *pair {
	t.Helper()
	primary := harness.StartPostgres(t)
	s := &streaming{t: t, primary: primary, standby: primary.StartStandby(t), serving: primary}
	p := &pair{cluster: &cluster{t: t, log: func() []faults.Event { return readLog(t, s.serving) }}, replication: s}
	for n := range failoverInstances {
		i := &instance{name: string(rune('a' + n))}
		dir := primary.Dir
		if proxied {
			i.proxy = harness.StartProxy(t, dir)
			dir = i.proxy.Dir
		}
		url := harness.PostgresURL(dir+","+s.standby.Dir, schema, "target_session_attrs=read-write")
		i.Server = startInstance(t, i.name, url)
		p.instances = append(p.instances, i)
	}
	keepLog(t, primary)
	return p
}

func (s *streaming) caughtUp() {
	s.t.Helper()
	position := query(s.t, s.primary, "SELECT pg_current_wal_flush_lsn()")[0]
	harness.Eventually(s.t, "the standby catches up", func() bool {
		return query(s.t, s.standby, "SELECT pg_last_wal_replay_lsn() >= '"+position+"'")[0] == "t"
	})
}

func (s *streaming) disconnect() {
	s.t.Helper()
	query(s.t, s.standby, "ALTER SYSTEM SET primary_conninfo = ''")
	query(s.t, s.standby, "SELECT pg_reload_conf()")
	harness.Eventually(s.t, "the standby does not receive any more", func() bool {
		return query(s.t, s.standby, "SELECT count(*) FROM pg_stat_wal_receiver")[0] == "0"
	})
}

func (s *streaming) failOver() {
	s.t.Helper()
	if err := s.primary.Kill(); err != nil {
		s.t.Fatal(err)
	}
	if done := query(s.t, s.standby, "SELECT pg_promote()"); done[0] != "t" {
		s.t.Fatalf("pg_promote: %q", done)
	}
	s.serving = s.standby
}

// shown records everything that clients were ever shown: the event of each revision.
type shown struct {
	t *testing.T

	mu sync.Mutex
	// Guarded by mu.
	byRevision map[int64]faults.Event
	answered   map[int64]string // keys of puts, by the revision in their answers
	highest    int64

	puts  atomic.Int64 // answered puts
	reads atomic.Int64 // attempted reads
}

func newShown(t *testing.T) *shown {
	return &shown{t: t, byRevision: map[int64]faults.Event{}, answered: map[int64]string{}}
}

// see records what a client was shown. A revision must always stand for the same event.
func (s *shown) see(who string, e faults.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if before, ok := s.byRevision[e.Revision]; ok && before != e {
		s.t.Errorf("%s is shown %+v; before, that revision was shown as %+v", who, e, before)
	}
	s.byRevision[e.Revision] = e
	s.highest = max(s.highest, e.Revision)
}

func (s *shown) newest() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.highest
}

// write puts keys that no other writer uses, until ctx ends.
func (s *shown) write(ctx context.Context, c *clientv3.Client, writer int) {
	for n := 0; ctx.Err() == nil; n++ {
		time.Sleep(faults.ClientRest)
		before := s.newest()
		e := faults.Event{Kind: "put", Key: fmt.Sprintf("key/%d", n%50), Value: fmt.Sprintf("%d-%d", writer, n)}
		try, cancel := context.WithTimeout(ctx, 5*time.Second)
		resp, err := c.Put(try, e.Key, e.Value)
		cancel()
		if err != nil {
			continue
		}
		if e.Revision = resp.Header.Revision; e.Revision <= before {
			s.t.Errorf("a put was answered with revision %d after %d had been shown", e.Revision, before)
		}
		s.see("a writer", e)
		s.mu.Lock()
		s.answered[e.Revision] = e.Value
		s.mu.Unlock()
		s.puts.Add(1)
	}
}

// read sends linearizable reads until ctx ends. An answer must never be older than what
// any client was shown before.
func (s *shown) read(ctx context.Context, c *clientv3.Client) {
	for ctx.Err() == nil {
		time.Sleep(faults.ClientRest)
		before := s.newest()
		try, cancel := context.WithTimeout(ctx, 5*time.Second)
		resp, err := c.Get(try, "key/", clientv3.WithPrefix())
		cancel()
		s.reads.Add(1)
		if err != nil {
			continue
		}
		if resp.Header.Revision < before {
			s.t.Errorf("a read was answered at revision %d after %d had been shown", resp.Header.Revision, before)
		}
		for _, kv := range resp.Kvs {
			s.see("a reader", faults.Event{Revision: kv.ModRevision, Kind: "put", Key: string(kv.Key), Value: string(kv.Value)})
		}
	}
}

// watch watches until ctx ends. When it is told that it missed something, it reports this
// on missed and lists again, as an informer does.
func (s *shown) watch(ctx context.Context, who string, c *clientv3.Client, missed chan<- int64) {
	for next := int64(2); ctx.Err() == nil; {
		for resp := range c.Watch(clientv3.WithRequireLeader(ctx), "key/", clientv3.WithPrefix(), clientv3.WithRev(next)) {
			if err := resp.Err(); err != nil {
				if ctx.Err() == nil && !errors.Is(err, rpctypes.ErrCompacted) {
					s.t.Logf("the watch on %s ended: %v", who, err)
				}
				break
			}
			for _, ev := range resp.Events {
				s.see("the watch on "+who, faults.EventOf(ev))
				next = ev.Kv.ModRevision + 1
			}
		}
		resp, err := c.Get(ctx, "key/", clientv3.WithPrefix())
		if err != nil {
			continue
		}
		for _, kv := range resp.Kvs {
			s.see("a list on "+who, faults.Event{Revision: kv.ModRevision, Kind: "put", Key: string(kv.Key), Value: string(kv.Value)})
		}
		next = resp.Header.Revision + 1
		missed <- resp.Header.Revision
	}
}

// failover is the load of the tests below.
type failover struct {
	*pair
	*shown
	missed  []chan int64 // one for the watch on each instance
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func startFailover(t *testing.T, p *pair) *failover {
	f := &failover{pair: p, shown: newShown(t)}
	ctx, cancel := context.WithCancel(context.Background())
	f.cancel = cancel
	t.Cleanup(f.end)
	for n, i := range f.instances {
		f.missed = append(f.missed, make(chan int64, 1000))
		for w := range failoverWriters {
			c := i.client(t)
			f.running.Go(func() { f.write(ctx, c, n*failoverWriters+w) })
		}
		reader, watcher := i.client(t), i.client(t)
		f.running.Go(func() { f.read(ctx, reader) })
		f.running.Go(func() { f.watch(ctx, i.name, watcher, f.missed[n]) })
	}
	return f
}

func (f *failover) end() {
	f.cancel()
	f.running.Wait()
}

// progress waits until n more puts are answered.
func (f *failover) progress(n int64) {
	f.t.Helper()
	target := f.puts.Load() + n
	harness.Eventually(f.t, "puts are answered", func() bool { return f.puts.Load() >= target })
}

// TestFailover: a standby with all the data takes over. No instance is restarted, nothing
// is lost, and no watch is interrupted.
func TestFailover(t *testing.T) {
	tier.Full(t)
	eachPair(t, testFailover)
}

// eachPair runs a test on each kind of pair.
func eachPair(t *testing.T, test func(*testing.T, *failover)) {
	for name, start := range map[string]func(*testing.T) *pair{"PostgreSQL": startPair, "MariaDB": startSemiSync} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, startFailover(t, start(t)))
		})
	}
}

func testFailover(t *testing.T, f *failover) {
	f.progress(200)
	// No writes for a moment, so that everything acknowledged is replicated.
	f.end()
	for _, i := range f.instances { // cancelled puts may still be queued, and this one waits behind them
		if _, err := i.client(t).Put(t.Context(), "drained", ""); err != nil {
			t.Fatal(err)
		}
	}
	f.caughtUp()
	before := f.newest()
	watching := faults.NewWatchers(t)
	for _, i := range f.instances {
		watching.Add(i.name, i.client(t), 2)
	}
	f.failOver()
	c := faults.NewClient(t, f.endpoints()...)
	took := faults.Retry(t, "a put after the failover", func(ctx context.Context) error {
		resp, err := c.Put(ctx, "last", "")
		if err == nil && resp.Header.Revision <= before {
			t.Errorf("revision %d after %d", resp.Header.Revision, before)
		}
		return err
	})
	for _, i := range f.instances {
		f.alive(t, i)
	}
	resp, err := c.Get(t.Context(), "last")
	if err != nil {
		t.Fatal(err)
	}
	log := f.log()
	faults.CheckLog(t, log, resp.Header.Revision)
	events := watching.Check(log, resp.Header.Revision)
	if lost := f.compare(t, log); lost != 0 {
		t.Errorf("%d of %d acknowledged puts are lost", lost, f.puts.Load())
	}
	t.Logf("%v after the failover the first put was answered; %d puts, none lost, %d watched events", took, f.puts.Load(), events)
}

func (f *failover) alive(t *testing.T, i *instance) {
	t.Helper()
	select {
	case <-i.Done():
		t.Fatalf("%s has ended:\n%s", i.name, i.LogTail(5))
	default:
	}
}

// compare checks that the log has everything that was ever shown, and returns how many
// acknowledged writes are missing.
func (f *failover) compare(t *testing.T, log []faults.Event) (lost int) {
	t.Helper()
	committed := map[int64]faults.Event{}
	for _, e := range log {
		committed[e.Revision] = e
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for revision, e := range f.byRevision {
		if got, ok := committed[revision]; ok && got != e {
			t.Errorf("revision %d is %+v in the log and was shown as %+v", revision, got, e)
		}
	}
	for revision := range f.answered {
		if _, ok := committed[revision]; !ok {
			lost++
		}
	}
	return lost
}

// TestFailoverThatLoses: a standby without the newest commits takes over, while clients
// write, read and watch. No revision is used twice, every watch is told that it missed
// something, and keelson serves again without a restart.
func TestFailoverThatLoses(t *testing.T) {
	tier.Full(t)
	eachPair(t, testFailoverThatLoses)
}

func testFailoverThatLoses(t *testing.T, f *failover) {
	f.progress(200)
	f.caughtUp()
	kept := f.newest() // the standby has at least everything up to here
	f.caughtUp()
	f.disconnect()
	f.progress(200)
	last := f.newest()
	f.failOver()
	began := time.Now()
	for _, i := range f.instances {
		f.serveAgain(t, i)
	}
	t.Logf("all instances serve %v after the failover", time.Since(began).Round(time.Millisecond))
	f.progress(200)
	for n, i := range f.instances {
		f.watchWasTold(t, i, f.missed[n], last)
	}
	f.end()
	log := f.log()
	lost := f.compare(t, log)
	if lost == 0 {
		t.Error("nothing was lost: the test did not test anything")
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for revision := range f.answered {
		if revision <= kept && !contains(log, revision) {
			t.Errorf("revision %d was acknowledged and replicated, and is lost", revision)
		}
	}
	t.Logf("%d puts, %d of them lost; the revision went from %d to %d", f.puts.Load(), lost, last, f.highest)
}

func contains(log []faults.Event, revision int64) bool {
	at := faults.From(log, revision)
	return len(at) > 0 && at[0].Revision == revision
}

// serveAgain waits until an instance serves again without a restart.
func (f *failover) serveAgain(t *testing.T, i *instance) {
	t.Helper()
	c := i.client(t)
	faults.Retry(t, "a put through "+i.name+" after the failover", func(ctx context.Context) error {
		f.alive(t, i)
		_, err := c.Put(ctx, "alive", i.name)
		return err
	})
}

// watchWasTold waits until the watch on an instance has listed again, at a revision above
// everything shown before the failover.
func (f *failover) watchWasTold(t *testing.T, i *instance, missed <-chan int64, last int64) {
	t.Helper()
	limit := time.After(faults.Patience)
	for {
		select {
		case revision := <-missed:
			if revision > last {
				return
			}
		case <-limit:
			t.Fatalf("the watch on %s was not told that it missed something:\n%s", i.name, i.LogTail(10))
		}
	}
}
