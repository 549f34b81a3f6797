package status_test

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/clustertest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// newCluster returns members that advertise the same socket, as on separate machines. So only the
// peer port leads from one to another.
func newCluster(t *testing.T, names ...string) *clitest.Cluster {
	c := clitest.NewCluster(t, names...)
	c.Flags = []string{"--heartbeat-interval=50", "--election-timeout=1000", "--advertise-client-urls=" + c.Endpoint("same")}
	return c
}

func startTrio(t *testing.T) *clitest.Cluster {
	c := newCluster(t, "a", "b", "c").StartAll()
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("a"), "can lose 1 node", "leader up 0", "follower up 0", clitest.Warned)
	return c
}

func exitsRemoved(t *testing.T, p *clitest.Process) {
	t.Helper()
	if code := p.Ends(); code != clitest.ExitRemoved {
		t.Errorf("a removed node exits with code %d", code)
	}
}

func TestStatusOfCluster(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := startTrio(t)
	status, list := "status"+c.At("a"), "member list"+c.At("a")
	page := clitest.Visit(t, c.Endpoint("a"))
	page.Shows(clitest.Warned, true)
	page.Shows("can lose 1 node", true)

	c.Nodes["c"].Signal(syscall.SIGSTOP)
	clitest.Settles(t, clitest.ExitFailed, status, "c voter down", "no answer in time", "cannot lose another node", "keelson member remove c")
	c.Kill("c")
	clitest.Settles(t, clitest.ExitOK, list, "leader up", "follower up", "voter down", "!stale")
	clitest.Settles(t, clitest.ExitFailed, status+" -o json", `"unreachable"`)
	clitest.Settles(t, clitest.ExitFailed, "member remove b"+c.At("a"), "would have no majority: first start or remove c", "nothing was changed")
	clitest.Settles(t, clitest.ExitFailed, "member leave"+c.At("a"), "would have no majority")
	page.Shows("keelson member remove c", true)

	c.Kill("b")
	clitest.Settles(t, clitest.ExitFailed, status, "There is no majority", "1 of 3", "Start the nodes that are down", "!member remove")
	clitest.Settles(t, clitest.ExitOK, list, "may be stale", "not serving")
	clitest.Settles(t, clitest.ExitFailed, "member remove c"+c.At("a"), "retrying", "no majority", "nothing was changed")
	c.Start("b")
	c.Start("c")
	clitest.Settles(t, clitest.ExitOK, status, "can lose 1 node", clitest.Warned)

	c.Kill("c")
	clitest.Settles(t, clitest.ExitFailed, status, "keelson member remove c")
	clitest.Settles(t, clitest.ExitOK, "member remove c --dry-run -y"+c.At("a"), "would remove c")
	clitest.Settles(t, clitest.ExitUsage, "member remove C"+c.At("a"), `did you mean "c"`)
	clitest.Settles(t, clitest.ExitUsage, "member remove "+c.Dir+"/pc/"+c.At("a"), `did you mean "c"`)
	clitest.Settles(t, clitest.ExitUsage, "member remove "+c.Endpoint("same")+c.At("a"), "is a client URL")
	clitest.Settles(t, clitest.ExitUsage, "member leave b"+c.At("a"), "is not the node at --endpoints")
	clitest.Settles(t, clitest.ExitUsage, "member remove"+c.At("a"), "name one member")
	clitest.Prints(t, clitest.ExitOK, "member remove c"+c.At("a"), "removed c")
	clitest.Prints(t, clitest.ExitOK, "member remove c -o json"+c.At("a"), `"name": "c"`, `"changed": false`)
	clitest.Prints(t, clitest.ExitOK, "member remove c"+c.At("a"), "nothing to remove; the members are a, b")
	clitest.Settles(t, clitest.ExitUsage, "member remove cp9"+c.At("a"), "no present or former member")
	clitest.Settles(t, clitest.ExitOK, status, "two voting nodes", clitest.Warned)
}

// TestReusedName: a repeated removal leaves a later member with the same name alone, and status names that one by its ID.
func TestReusedName(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	c := startTrio(t)
	clitest.Prints(t, clitest.ExitOK, "member remove c -o json"+c.At("b"), `"changed": true`)
	exitsRemoved(t, c.Nodes["c"])
	client, id := clitest.Connect(t, c.Endpoint("a")), ""
	testaid.Eventually(t, "another c is added", func() bool {
		_, _ = client.MemberAdd(t.Context(), []string{"unix://" + c.Dir + "/pc"}) // the list has the outcome
		list, _ := client.MemberList(t.Context())
		for _, m := range (*pb.MemberListResponse)(list).GetMembers() {
			if m.Name == "" {
				id = fmt.Sprintf("%x", m.ID)
			}
		}
		return id != ""
	})
	c.Start("c", "--data-dir=later", "--initial-cluster-state=existing")
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("a"), "can lose 1 node", clitest.Warned)
	clitest.Settles(t, clitest.ExitFailed, "member remove c"+c.At("a"), "was already removed", "use its ID "+id, "nothing was changed")
	c.Kill("c")
	clitest.Settles(t, clitest.ExitFailed, "status"+c.At("a"), "keelson member remove "+id)
	clitest.Prints(t, clitest.ExitOK, "member remove "+id+c.At("a"), "removed c")
}

// TestResize follows the advice for a cluster that has too few and too many members.
func TestResize(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	c := startTrio(t)
	for _, bad := range []string{"", " 0", " three", " 3 5", " 33"} {
		clitest.Settles(t, clitest.ExitUsage, "member resize"+bad+c.At("a"), "give the number of nodes")
	}
	for size, problem := range map[string]string{"5": "3 members, but its size is 5", "2": "1 more than its size of 2"} {
		clitest.Prints(t, clitest.ExitOK, "member resize --dry-run -o json "+size+c.At("a"), `"changed": false`)
		clitest.Prints(t, clitest.ExitOK, "member resize -o json "+size+c.At("b"), `"changed": true`)
		clitest.Prints(t, clitest.ExitOK, "member resize "+size+c.At("c"), "nothing was changed")
		clitest.Settles(t, clitest.ExitFailed, "status"+c.At("a"), problem, "keelson member resize 3")
		clitest.Prints(t, clitest.ExitOK, "member resize 3"+c.At("a"), "now has the size 3")
		clitest.Settles(t, clitest.ExitOK, "status"+c.At("c"), "can lose 1 node", clitest.Warned)
	}
}

func TestStatusOfLearner(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	c := startTrio(t)
	status, client := "status"+c.At("a"), clitest.Connect(t, c.Endpoint("a"))
	add := func() (id uint64) {
		testaid.Eventually(t, "the learner is added", func() bool {
			_, _ = client.MemberAddAsLearner(t.Context(), []string{"unix://" + c.Dir + "/pd"}) // the list has the outcome
			if list, err := client.MemberList(t.Context()); err == nil {
				for _, m := range list.Members {
					if m.IsLearner {
						id = m.ID
					}
				}
			}
			return id != 0
		})
		return id
	}
	remove := fmt.Sprintf("member remove %x", add())
	clitest.Settles(t, clitest.ExitFailed, status, "has never started", "can lose 1 node", "keelson "+remove)
	clitest.Prints(t, clitest.ExitOK, remove+c.At("b"), "removed")
	clitest.Settles(t, clitest.ExitOK, status, clitest.Warned)

	id := add()
	c.Members = clustertest.NewMembers(c.Dir, "a", "b", "c", "d")
	c.Start("d", "--initial-cluster-state=existing")
	for _, via := range []string{"a", "d"} {
		clitest.Settles(t, clitest.ExitFailed, "status"+c.At(via), "d learner up 0", fmt.Sprintf("etcdctl member promote %x", id))
	}
	clitest.Settles(t, clitest.ExitFailed, "member leave"+c.At("d"), "run keelson member remove on a voting node")
	testaid.Eventually(t, "the learner is promoted", func() bool {
		_, err := client.MemberPromote(t.Context(), id)
		return err == nil || errors.Is(err, rpctypes.ErrMemberNotLearner)
	})
	clitest.Settles(t, clitest.ExitOK, status, "d follower up", clitest.Warned)
}
