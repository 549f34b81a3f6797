package cluster

import (
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestPausedLeader: requests that were forwarded to a leader that has gone silent are
// answered soon after another node leads, and take effect at most once.
func TestPausedLeader(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.serve("the start", c.nodes...) // so that the nodes are connected
	// An election may come before the requests. Such a round is valid, but shows nothing.
	for round := 0; pauseLeader(t, c, fmt.Sprint("paused/", round, "/")) == 0; round++ {
		if round == 5 {
			t.Fatal("no request was passed on")
		}
	}
}

// pauseLeader returns how many requests were passed on to the paused leader.
func pauseLeader(t *testing.T, c *cluster, prefix string) int32 {
	old := c.leader()
	through := c.others(old)[0]
	raw := pb.NewKVClient(through.client.ActiveConnection())
	faults.Signal(t, old.Server, syscall.SIGSTOP)
	began := time.Now()
	unknown := status.Convert(rpctypes.ErrGRPCTimeoutDueToLeaderFail)
	var requests sync.WaitGroup
	var passedOn atomic.Int32
	var took atomic.Int64
	const n = 20
	for i := range n {
		requests.Go(func() {
			_, err := raw.Put(t.Context(), &pb.PutRequest{Key: fmt.Append(nil, prefix, i)})
			switch got := status.Convert(err); {
			case err == nil: // sent when the old leader was known to be gone
			case got.Code() == unknown.Code() && got.Message() == unknown.Message():
				passedOn.Add(1)
				took.Store(int64(time.Since(began)))
			default:
				t.Errorf("a put through a node that follows a paused leader: %v, want %v", err, unknown.Message())
			}
		})
	}
	c.serve("a pause of the leader", c.others(old)...)
	served := time.Since(began)
	requests.Wait()
	t.Logf("another node leads after %v; the last of %d requests that were passed on was answered after %v",
		served.Round(time.Millisecond), passedOn.Load(), time.Duration(took.Load()).Round(time.Millisecond))
	// They time out after 7 seconds. On a machine so slow that an election takes nearly
	// as long, the test cannot tell the difference.
	if served < 3*time.Second && took.Load() > int64(6*time.Second) {
		t.Error("they were not answered before they had timed out")
	}
	faults.Signal(t, old.Server, syscall.SIGCONT)
	c.serve("the leader goes on", c.nodes...)
	for i := range n {
		resp, err := faults.Get(t, through.client, fmt.Sprint(prefix, i))
		if err != nil || len(resp.Kvs) > 0 && resp.Kvs[0].Version != 1 {
			t.Errorf("key %d: %v, %v", i, resp, err)
		}
	}
	return passedOn.Load()
}
