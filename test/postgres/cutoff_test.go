package postgres

import (
	"context"
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestCutOff: an instance that cannot reach the database says so, within a bounded time,
// to requests without a deadline, so that clients continue with another instance. It still
// answers serializable reads and keeps its watches, and serves again when the database is back.
func TestCutOff(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, how := range []struct {
		name  string
		begin func(*instance)
	}{
		{"connections are refused", func(i *instance) { i.proxy.Cut() }},
		{"answers do not come", func(i *instance) { i.proxy.Stall() }},
	} {
		t.Run(how.name, func(t *testing.T) {
			t.Parallel()
			testCutOff(t, how.begin)
		})
	}
}

// bound limits a request to an instance without a database on a busy machine: keelson
// itself waits for 5 s.
const bound = faults.Patience

func testCutOff(t *testing.T, begin func(*instance)) {
	c := startCluster(t, 2)
	cut, whole := c.instances[0].client(t), c.instances[1].client(t)
	if _, err := cut.Put(t.Context(), "k", "before"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	demanding := cut.Watch(clientv3.WithRequireLeader(ctx), "k", clientv3.WithCreatedNotify())
	patient := cut.Watch(ctx, "k", clientv3.WithCreatedNotify())
	for _, w := range []clientv3.WatchChan{demanding, patient} {
		if resp := <-w; !resp.Created {
			t.Fatalf("a new watch: %+v", resp)
		}
	}

	begin(c.instances[0])
	requestsFail(t, cut)
	stale, err := cut.Get(t.Context(), "k", clientv3.WithSerializable())
	if err != nil || len(stale.Kvs) != 1 || string(stale.Kvs[0].Value) != "before" {
		t.Errorf("a serializable read without the database: %v, %v", stale, err)
	}
	if _, err := whole.Put(t.Context(), "k", "after"); err != nil {
		t.Errorf("a put through the other instance: %v", err)
	}

	c.instances[0].proxy.Resume()
	took := faults.Retry(t, "a put through the instance that was cut off", func(ctx context.Context) error {
		_, err := cut.Put(ctx, "k", "again")
		return err
	})
	t.Logf("it serves %v after the database is back", took.Round(time.Millisecond))
	for _, w := range []clientv3.WatchChan{demanding, patient} {
		for last := ""; last != "again"; {
			resp := <-w
			if len(resp.Events) == 0 {
				t.Fatalf("a watch has ended: %v", resp.Err())
			}
			last = string(resp.Events[len(resp.Events)-1].Kv.Value)
		}
	}
}

// TestLongCutOff: after two minutes, an instance sends its watches to other instances, and it holds no write.
func TestLongCutOff(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, start := range map[string]func(*testing.T, int) *cluster{"PostgreSQL": startDirect, "MariaDB": startOnMariaDB} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testLongCutOff(t, start(t, 1).instances[0])
		})
	}
}

func testLongCutOff(t *testing.T, i *instance) {
	c := i.client(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute+bound)
	defer cancel()
	watch := c.Watch(clientv3.WithRequireLeader(ctx), "k", clientv3.WithCreatedNotify())
	if resp := <-watch; !resp.Created {
		t.Fatalf("a new watch: %+v", resp)
	}
	i.proxy.Cut()
	began := time.Now()
	resp := <-watch
	if took := time.Since(began); !errors.Is(resp.Err(), rpctypes.ErrNoLeader) || took < 2*time.Minute {
		t.Errorf("the watch ends with %v after %v", resp.Err(), took)
	}
	put := func(ctx context.Context) error {
		_, err := c.Put(ctx, "k", "")
		return err
	}
	short, cancel := context.WithTimeout(ctx, 34*time.Second)
	defer cancel()
	if err := put(short); !errors.Is(err, rpctypes.ErrNoLeader) || short.Err() != nil {
		t.Errorf("a put with a deadline: %v", err)
	}
	i.proxy.Resume()
	took := faults.Retry(t, "a put after the outage", put)
	t.Logf("it serves %v after the database is back", took.Round(time.Millisecond))
}

// requestsFail checks that requests which need the database get Unavailable.
func requestsFail(t *testing.T, c *clientv3.Client) {
	t.Helper()
	// Not through c itself, which retries.
	kv, leases := pb.NewKVClient(c.ActiveConnection()), pb.NewLeaseClient(c.ActiveConnection())
	key := []byte("k")
	for name, request := range map[string]func(context.Context) error{
		"get": func(ctx context.Context) error { _, err := kv.Range(ctx, &pb.RangeRequest{Key: key}); return err },
		"put": func(ctx context.Context) error { _, err := kv.Put(ctx, &pb.PutRequest{Key: key}); return err },
		"grant": func(ctx context.Context) error {
			_, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 60})
			return err
		},
	} {
		ctx, cancel := context.WithCancel(t.Context()) // a write would wait for a deadline
		limit := time.AfterFunc(bound, cancel)
		asked := time.Now()
		err := request(ctx)
		limit.Stop()
		cancel()
		took := time.Since(asked).Round(time.Millisecond)
		if status.Code(err) != codes.Unavailable {
			t.Errorf("a %s without the database gives %v after %v", name, err, took)
			continue
		}
		t.Logf("a %s without the database gives %q after %v", name, err, took)
	}
}
