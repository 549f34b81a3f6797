package server

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/codes"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/internal/testaid"
)

// database is the Data of a shared database that a test can take away.
type database struct {
	Data
	polls *driver.Health

	mu       sync.Mutex
	state    DatabaseState // mu; without Outage
	err      error         // mu; of every call to the store
	reopened chan struct{} // mu; nil unless the data is being opened again
}

func startOnDatabase(t *testing.T) (*member, *database) {
	t.Helper()
	d := &database{polls: driver.NewHealth()}
	return startMember(t, memberOptions{config: func(c *Config) {
		d.Data = c.Data
		c.Data, c.Leader, c.Database, c.RequestTimeout = d, d.polls.Answers, d.current, 0
	}}), d
}

func (d *database) current() DatabaseState {
	d.mu.Lock()
	defer d.mu.Unlock()
	state := d.state
	state.Outage = d.polls.Outage()
	return state
}

func (d *database) Serving(ctx context.Context) (Generation, error) {
	d.mu.Lock()
	reopened, err := d.reopened, d.err
	d.mu.Unlock()
	g := d.Newest()
	if reopened != nil {
		select {
		case <-reopened:
		case <-ctx.Done():
			return g, ctx.Err()
		}
	} else if err != nil {
		g.Store = awayStore{failingStore{g.Store, func() error { return err }}}
	}
	return g, nil
}

// leave makes every call to the store fail with err.
func (d *database) leave(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.err = err
	d.polls.Set(false)
}

// reopen ends the generation. lost says that it has ended with a loss.
func (d *database) reopen(lost bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.reopened, d.state.Lost = make(chan struct{}), lost
	d.polls.Set(false)
}

// resume serves again, after the given number of losses.
func (d *database) resume(losses int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.reopened != nil {
		close(d.reopened)
	}
	d.reopened, d.err, d.state = nil, nil, DatabaseState{Losses: losses}
	d.polls.Set(true)
}

type awayStore struct{ failingStore }

func (s awayStore) ChangeAuth(ctx context.Context, _ func(*auth.State) ([]eventlog.Record, error)) (store.AuthChanged, error) {
	return store.AuthChanged{}, s.fail(ctx)
}

// writes returns a write of each kind. Each succeeds once on a new member.
func (m *member) writes(t *testing.T) map[string]func(context.Context) error {
	t.Helper()
	_, err := m.lease.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: 5, TTL: 3600})
	testaid.Must(t, err)
	_, err = m.kv.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
	testaid.Must(t, err)
	writes := map[string]func(context.Context) error{
		"RoleAdd": func(ctx context.Context) error {
			_, err := m.auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "r"})
			return err
		},
		"Unlock": func(ctx context.Context) error {
			_, err := v3lockpb.NewLockClient(m.conn).Unlock(ctx, &v3lockpb.UnlockRequest{Key: []byte("k")})
			return err
		},
		"LeaseRevoke by a client that retries": func(ctx context.Context) error {
			_, err := m.client.Revoke(ctx, 5)
			if errors.Is(err, rpctypes.ErrLeaseNotFound) { // the other revoke was faster
				return nil
			}
			return err
		},
		"LeaseRevoke": func(ctx context.Context) error {
			_, err := m.lease.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 5})
			if codeOf(err) == codes.NotFound {
				return nil
			}
			return err
		},
	}
	for _, name := range []string{"Put", "DeleteRange", "Txn", "Compact", "LeaseGrant"} {
		writes[name] = m.calls()[name]
	}
	return writes
}

// begin starts calls with a deadline, unless that is 0, and returns a function that waits for their results.
func begin(t *testing.T, deadline time.Duration, calls map[string]func(context.Context) error) func() map[string]error {
	var mu sync.Mutex
	var running sync.WaitGroup
	results := map[string]error{}
	for name, call := range calls {
		running.Go(func() {
			ctx := t.Context()
			if deadline > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, deadline)
				defer cancel()
			}
			err := call(ctx)
			mu.Lock()
			defer mu.Unlock()
			results[name] = err
		})
	}
	synctest.Wait()
	return func() map[string]error {
		running.Wait()
		return results
	}
}

func wantCodes(t *testing.T, results map[string]error, want codes.Code) {
	t.Helper()
	for name, err := range results {
		if codeOf(err) != want {
			t.Errorf("%s: %v, want %v", name, err, want)
		}
	}
}

// TestNoWriteOutlivesLoss: wherever a write waits, it fails if the data that it would reach has lost writes.
func TestNoWriteOutlivesLoss(t *testing.T) {
	away := func(d *database) { d.leave(errAway) }
	reopens := func(d *database) { d.reopen(false) }
	loses := func(d *database) { d.reopen(true) }
	stays := func(*database) {}
	for name, c := range map[string]struct {
		before, after func(*database) // the arrival of the writes
		losses        int
	}{
		"it waits when the loss is found":       {away, loses, 1},
		"it arrives after that":                 {loses, stays, 1},
		"the loss is found in the new data":     {away, reopens, 1},
		"it arrives before that":                {reopens, stays, 1},
		"the loss falls between two attempts":   {away, stays, 1},
		"a failover loses nothing":              {away, stays, 0},
		"the data is opened again without loss": {away, reopens, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, d := startOnDatabase(t)
				writes, want := m.writes(t), codes.OK
				position := m.store.Position()
				c.before(d)
				results := begin(t, 34*time.Second, writes)
				time.Sleep(time.Second)
				c.after(d)
				time.Sleep(time.Second)
				d.resume(c.losses)
				if c.losses > 0 {
					want = codes.Aborted
				}
				wantCodes(t, results(), want)
				if applied := m.store.Position() > position; applied != (want == codes.OK) {
					t.Errorf("writes were applied: %t", applied)
				}
				testaid.Must(t, writes["Put"](t.Context()))
			})
		})
	}
}

// TestLossInvitesNoRetry: etcd's client would repeat a revoke after these errors, and a read should be repeated.
func TestLossInvitesNoRetry(t *testing.T) {
	for _, cause := range []error{store.ErrStopped, store.ErrUnknownOutcome, rpctypes.ErrGRPCInvalidAuthToken} {
		synctest.Test(t, func(t *testing.T) {
			m, d := startOnDatabase(t)
			calls := m.calls()
			d.Data = onlyGeneration{Generation{Store: failingStore{m.store, func() error {
				d.resume(d.current().Losses + 1)
				return cause
			}}}}
			wantError(t, calls["LeaseRevoke"](t.Context()), errLostWrites)
			_, err := m.kv.Txn(t.Context(), &pb.TxnRequest{})
			wantError(t, err, toStatus(t.Context(), cause))
		})
	}
}

// TestLoginSurvivesLoss: if it failed, so would the reads and watches of its client.
func TestLoginSurvivesLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, d := startOnDatabase(t)
		must := succeeds(t)
		must(m.client.UserAdd(t.Context(), "root", "secret"))
		must(m.client.UserGrantRole(t.Context(), "root", "root"))
		must(m.client.AuthEnable(t.Context()))
		d.reopen(true)
		time.AfterFunc(time.Second, func() { d.resume(1) })
		must(m.auth.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "root", Password: "secret"}))
	})
}

// TestClaimIsWithdrawnAfterLoss: otherwise it would block the lock until its lease ends.
func TestClaimIsWithdrawnAfterLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, d := startOnDatabase(t)
		lock := func(ctx context.Context) error {
			_, err := v3lockpb.NewLockClient(m.conn).Lock(ctx, &v3lockpb.LockRequest{Name: []byte("l")})
			return err
		}
		testaid.Must(t, lock(t.Context()))
		results := begin(t, time.Second, map[string]func(context.Context) error{"the second client": lock})
		d.resume(1)
		if err := results()["the second client"]; err == nil {
			t.Error("the lock has two holders")
		}
		synctest.Wait()
		if n := m.store.Keys(); n != 1 {
			t.Errorf("the lock has %d claims", n)
		}
	})
}

// TestLongOutageRefusesWrites: new writes wait during the first 34 s of an outage, and then fail at once until it ends.
func TestLongOutageRefusesWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, d := startOnDatabase(t)
		writes := m.writes(t)
		d.leave(errAway)
		time.Sleep(33 * time.Second)
		early := begin(t, 34*time.Second, writes)
		time.Sleep(2 * time.Second)
		began := time.Now()
		delete(writes, "LeaseRevoke by a client that retries")
		for _, err := range begin(t, 34*time.Second, writes)() {
			wantError(t, err, rpctypes.ErrGRPCNoLeader)
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("the refusals took %v", took)
		}
		d.resume(0)
		testaid.Must(t, writes["Put"](t.Context()))
		wantCodes(t, early(), codes.OK)
	})
}

// TestSlowDatabaseRefusesNoWrite: a database that commits is not away, even if all polls time out.
func TestSlowDatabaseRefusesNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, d := startOnDatabase(t)
		d.polls.Set(false)
		for range 10 {
			time.Sleep(10 * time.Second)
			testaid.Must(t, m.calls()["Put"](t.Context()))
		}
	})
}

// watchLed returns a watch that requires a leader, after its creation.
func (m *member) watchLed(t *testing.T) (pb.Watch_WatchClient, error) {
	watch, err := pb.NewWatchClient(m.conn).Watch(wantLeader(t.Context()))
	testaid.Must(t, err)
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}
	_ = watch.Send(&pb.WatchRequest{RequestUnion: create}) // if it fails, Recv returns the reason
	_, err = watch.Recv()
	return watch, err
}

// TestWatchesOutlastOutage: outages of two minutes end no watch, however they add up. A longer one ends those that require a leader.
func TestWatchesOutlastOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, d := startOnDatabase(t)
		var watches []pb.Watch_WatchClient
		open := func() {
			watch, err := m.watchLed(t)
			testaid.Must(t, err)
			watches = append(watches, watch)
		}
		open()
		for range 2 {
			d.leave(errAway)
			time.Sleep(2 * time.Minute)
			open()
			d.resume(0)
			testaid.Must(t, m.calls()["Put"](t.Context()))
			for i, watch := range watches {
				if resp, err := watch.Recv(); len(resp.GetEvents()) != 1 {
					t.Fatalf("watch %d: %v, %v", i, resp, err)
				}
			}
		}
		d.leave(errAway)
		began := time.Now()
		time.Sleep(time.Minute)
		open()
		for _, watch := range watches {
			_, err := watch.Recv()
			wantError(t, err, rpctypes.ErrGRPCNoLeader)
			if took := time.Since(began); took != watchOutage {
				t.Errorf("a watch ended after %v", took)
			}
		}
		_, err := m.watchLed(t)
		wantError(t, err, rpctypes.ErrGRPCNoLeader)
	})
}

// TestOutageIsReportedAtOnce: only watches and their lists wait. Probes must fail, and renewals must move to another server.
func TestOutageIsReportedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, d := startOnDatabase(t)
		ctx := wantLeader(t.Context())
		renewals, err := m.lease.LeaseKeepAlive(ctx)
		testaid.Must(t, err)
		synctest.Wait()
		d.polls.Set(false)
		_, err = renewals.Recv()
		wantError(t, err, rpctypes.ErrGRPCNoLeader)
		wantError(t, m.calls()["Range"](ctx), rpctypes.ErrGRPCNoLeader)
		if resp, err := m.maintenance.Status(t.Context(), &pb.StatusRequest{}); err != nil || resp.Leader != 0 {
			t.Errorf("Status: %v, %v", resp, err)
		}
		if _, err := m.kv.Range(ctx, &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b")}); err != nil {
			t.Errorf("the list for a watch is refused: %v", err)
		}
	})
}

func TestRangeStreamWaits(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		err                     error
		since, outage, deadline time.Duration // the outage before and after the request
		took                    time.Duration
	}{
		"a failover":                {err: errAway, outage: 20 * s, deadline: 34 * s, took: 20 * s},
		"a store that is replaced":  {err: store.ErrStopped, outage: 20 * s, deadline: 34 * s, took: 20 * s},
		"a long election":           {err: store.ErrTimeout, outage: 20 * s, deadline: 34 * s, took: 20 * s},
		"a distant deadline":        {err: errAway, outage: 300 * s, deadline: time.Hour, took: 300 * s},
		"an early deadline":         {err: errAway, outage: 300 * s, deadline: 34 * s, took: 34 * s},
		"no deadline":               {err: errAway, outage: 120 * s, took: 120 * s},
		"no deadline, and no end":   {err: errAway, outage: time.Hour, took: watchOutage},
		"no deadline, long cut off": {err: errAway, since: time.Hour, outage: time.Hour},
		"an error that will stay":   {err: store.ErrCompacted, outage: 20 * s, deadline: 34 * s},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, d := startOnDatabase(t)
				d.leave(c.err)
				time.Sleep(c.since)
				began := time.Now()
				defer time.AfterFunc(c.outage-time.Millisecond, func() { d.resume(1) }).Stop()
				calls := m.calls()
				results := begin(t, c.deadline, map[string]func(context.Context) error{
					"linearizable": calls["RangeStream"], "serializable": calls["RangeStream serializable"],
				})
				for name, err := range results() {
					if took := time.Since(began); took != c.took || (err == nil) != (took == c.outage) {
						t.Errorf("%s: %v after %v", name, err, took)
					}
				}
			})
		})
	}
}
