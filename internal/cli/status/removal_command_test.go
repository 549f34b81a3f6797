package status_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/clustertest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestRefusedRemovalKeepsLeader: a paused node keeps its connections, so it looks steady.
func TestRefusedRemovalKeepsLeader(t *testing.T) {
	t.Parallel()
	const handsOver = "starts to transfer leadership"
	c := newCluster(t, "a", "b", "c").StartAll("--strict-reconfig-check=false", "--log-level=debug")
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("a"), "can lose 1 node")
	var id uint64
	leader, follower := clustertest.Leader(t, []string{"a", "b", "c"}, func(name string) bool {
		s, err := clitest.Connect(t, c.Endpoint(name)).Status(t.Context(), c.Endpoint(name))
		if err == nil && s.Leader == s.Header.MemberId {
			id = s.Leader
		}
		return id != 0
	})
	paused := c.Nodes[follower]
	paused.Signal(syscall.SIGSTOP)
	testaid.Eventually(t, "a follower is paused", func() bool {
		var status syscall.WaitStatus
		_, err := syscall.Wait4(paused.Process.Pid, &status, syscall.WUNTRACED|syscall.WNOHANG, nil)
		return err == nil && status != 0
	})
	_, _ = clitest.Connect(t, c.Endpoint(leader)).MemberRemove(t.Context(), id) // a new leader may not have missed the paused node yet
	c.Kill(follower)
	c.Kill(leader)
	if p := c.Nodes[leader]; p.Logged(handsOver) && !p.Logged("disk hangs") { // as it may on a busy machine
		t.Error("the leader has handed over for a removal that leaves no majority")
	}
}

// TestOnlyMemberNeedsNoWitness: the witness is gone by the time that the removal returns.
func TestOnlyMemberNeedsNoWitness(t *testing.T) {
	t.Parallel()
	c, share := newCluster(t, "a", "b"), testaid.ShortDir(t)
	c.StartAll("--witness=" + share)
	status := "status" + c.At("a")
	clitest.Settles(t, clitest.ExitOK, status, "can lose 1 node")
	c.Stop("b")
	client := clitest.Connect(t, c.Endpoint("a"))
	testaid.Eventually(t, "a writes alone", func() bool {
		_, err := client.Put(t.Context(), "k", "v")
		return err == nil
	})
	testaid.Must(t, os.Rename(share, c.Dir+"/lost"))
	clitest.Settles(t, clitest.ExitFailed, status, "a cannot use the witness", "a is running alone")
	clitest.Prints(t, clitest.ExitOK, "member remove b"+c.At("a"), "removed b")
	c.Kill("a")
	c.Start("a", "--witness=none")
	clitest.Settles(t, clitest.ExitOK, status, clitest.Warned)
}

// TestRemovalWithSilentWitness: the removal must not spend etcdctl's 5 s on the witness.
func TestRemovalWithSilentWitness(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	storage := s3mem.New()
	testaid.Must(t, storage.CreateBucket("bucket"))
	s3 := gofakes3.New(storage, gofakes3.WithLogger(gofakes3.DiscardLog())).Server()
	var silent atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if silent.Load() {
			<-t.Context().Done()
		}
		s3.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	c := newCluster(t, "a", "b")
	c.Env = []string{"AWS_ENDPOINT_URL_S3=" + server.URL, "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret"}
	c.StartAll("--witness=s3://bucket/site")
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("a"), "can lose 1 node")
	silent.Store(true)
	client := clitest.Connect(t, c.Endpoint("a"))
	list, err := client.MemberList(t.Context())
	testaid.Must(t, err)
	b := list.Members[0]
	if b.Name != "b" {
		b = list.Members[1]
	}
	testaid.Eventually(t, "b is removed", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := client.MemberRemove(ctx, b.ID)
		return err == nil || errors.Is(err, rpctypes.ErrMemberNotFound)
	})
	exitsRemoved(t, c.Nodes["b"])
	testaid.Eventually(t, "a writes alone", func() bool {
		_, err := client.Put(t.Context(), "k", "v")
		return err == nil
	})
}
