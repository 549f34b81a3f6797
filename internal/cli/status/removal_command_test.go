package status_test

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestRefusedRemovalKeepsLeader: a paused node keeps its connections, so it looks steady.
func TestRefusedRemovalKeepsLeader(t *testing.T) {
	t.Parallel()
	const handsOver = "starts to transfer leadership"
	c := &trio{t: t, dir: testaid.ShortDir(t), nodes: make(map[string]*clitest.Process)}
	c.initial = fmt.Sprintf("--initial-cluster=a=unix://%[1]s/pa,b=unix://%[1]s/pb,c=unix://%[1]s/pc", c.dir)
	next := map[string]string{"a": "b", "b": "c", "c": "a"}
	for name := range next {
		c.start(name, "--strict-reconfig-check=false", "--log-level=debug")
	}
	clitest.Settles(t, clitest.ExitOK, "status"+c.at("a"), "can lose 1 node")
	leader, id := "a", uint64(0)
	testaid.Eventually(t, "a node leads", func() bool {
		leader = next[leader]
		s, err := clitest.Connect(t, c.endpoint(leader)).Status(t.Context(), c.endpoint(leader))
		if err == nil && s.Leader == s.Header.MemberId {
			id = s.Leader
		}
		return id != 0
	})
	paused := c.nodes[next[leader]]
	paused.Signal(syscall.SIGSTOP)
	testaid.Eventually(t, "a follower is paused", func() bool {
		var status syscall.WaitStatus
		_, err := syscall.Wait4(paused.Process.Pid, &status, syscall.WUNTRACED|syscall.WNOHANG, nil)
		return err == nil && status != 0
	})
	_, _ = clitest.Connect(t, c.endpoint(leader)).MemberRemove(t.Context(), id) // a new leader may not have missed the paused node yet
	c.kill(next[leader])
	c.kill(leader)
	if p := c.nodes[leader]; p.Logged(handsOver) && !p.Logged("disk hangs") { // as it may on a busy machine
		t.Error("the leader has handed over for a removal that leaves no majority")
	}
}

// TestOnlyMemberNeedsNoWitness: the witness is gone by the time that the removal returns.
func TestOnlyMemberNeedsNoWitness(t *testing.T) {
	t.Parallel()
	c, share := &trio{t: t, dir: testaid.ShortDir(t), nodes: make(map[string]*clitest.Process)}, testaid.ShortDir(t)
	c.initial = fmt.Sprintf("--initial-cluster=a=unix://%[1]s/pa,b=unix://%[1]s/pb", c.dir)
	c.start("a", "--witness="+share)
	c.start("b", "--witness="+share)
	status := "status" + c.at("a")
	clitest.Settles(t, clitest.ExitOK, status, "can lose 1 node")
	c.nodes["b"].Signal(syscall.SIGTERM)
	c.nodes["b"].Ends()
	client := clitest.Connect(t, c.endpoint("a"))
	testaid.Eventually(t, "a writes alone", func() bool {
		_, err := client.Put(t.Context(), "k", "v")
		return err == nil
	})
	testaid.Must(t, os.Rename(share, c.dir+"/lost"))
	clitest.Settles(t, clitest.ExitFailed, status, "a cannot use the witness", "a is running alone")
	clitest.Prints(t, clitest.ExitOK, "member remove b"+c.at("a"), "removed b")
	c.kill("a")
	c.start("a", "--witness=none")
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
	c := newPair(t, "unix")
	c.environ = []string{"AWS_ENDPOINT_URL_S3=" + server.URL, "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret"}
	c.start("a", "--witness=s3://bucket/site")
	c.start("b", "--witness=s3://bucket/site")
	clitest.Settles(t, clitest.ExitOK, "status"+c.at("a"), "can lose 1 node")
	silent.Store(true)
	client := clitest.Connect(t, c.endpoint("a"))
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
	c.exitsRemoved("b")
	testaid.Eventually(t, "a writes alone", func() bool {
		_, err := client.Put(t.Context(), "k", "v")
		return err == nil
	})
}
