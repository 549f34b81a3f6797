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
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// trio is a cluster whose nodes advertise the same socket, as on separate machines. So only the
// peer port leads from one to another.
type trio struct {
	t       *testing.T
	dir     string
	initial string
	environ []string
	nodes   map[string]*clitest.Process
}

func startTrio(t *testing.T) *trio {
	c := &trio{t: t, dir: testaid.ShortDir(t), nodes: make(map[string]*clitest.Process)}
	c.initial = fmt.Sprintf("--initial-cluster=a=unix://%[1]s/pa,b=unix://%[1]s/pb,c=unix://%[1]s/pc", c.dir)
	for _, name := range []string{"a", "b", "c"} {
		c.start(name)
	}
	clitest.Settles(t, clitest.ExitOK, "status"+c.at("a"), "can lose 1 node", "leader up 0", "follower up 0", clitest.Warned)
	return c
}

func (c *trio) endpoint(name string) string { return "unix://" + c.dir + "/" + name + ".sock" }

func (c *trio) at(name string) string { return " --endpoints=" + c.endpoint(name) }

func (c *trio) start(name string, args ...string) {
	c.nodes[name] = clitest.StartProcess(c.t, c.dir, c.environ, append([]string{
		"--name=" + name, "--data-dir=" + name, c.initial, "--heartbeat-interval=50", "--election-timeout=1000",
		"--listen-client-urls=" + c.endpoint(name), "--advertise-client-urls=" + c.endpoint("same"),
	}, args...)...)
}

func (c *trio) kill(name string) {
	c.nodes[name].Signal(syscall.SIGKILL)
	c.nodes[name].Ends()
}

func (c *trio) exitsRemoved(name string) {
	c.t.Helper()
	if code := c.nodes[name].Ends(); code != clitest.ExitRemoved {
		c.t.Errorf("%s exits with code %d", name, code)
	}
}

func TestStatusOfCluster(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := startTrio(t)
	status, list := "status"+c.at("a"), "member list"+c.at("a")
	page := clitest.Visit(t, c.endpoint("a"))
	page.Shows(clitest.Warned, true)
	page.Shows("can lose 1 node", true)

	c.nodes["c"].Signal(syscall.SIGSTOP)
	clitest.Settles(t, clitest.ExitFailed, status, "c voter down", "no answer in time", "cannot lose another node", "keelson member remove c")
	c.kill("c")
	clitest.Settles(t, clitest.ExitOK, list, "leader up", "follower up", "voter down", "!stale")
	clitest.Settles(t, clitest.ExitFailed, status+" -o json", `"unreachable"`)
	clitest.Settles(t, clitest.ExitFailed, "member remove b"+c.at("a"), "would have no majority: first start or remove c", "nothing was changed")
	clitest.Settles(t, clitest.ExitFailed, "member leave"+c.at("a"), "would have no majority")
	page.Shows("keelson member remove c", true)

	c.kill("b")
	clitest.Settles(t, clitest.ExitFailed, status, "There is no majority", "1 of 3", "Start the nodes that are down", "!member remove")
	clitest.Settles(t, clitest.ExitOK, list, "may be stale", "not serving")
	clitest.Settles(t, clitest.ExitFailed, "member remove c"+c.at("a"), "retrying", "no majority", "nothing was changed")
	c.start("b")
	c.start("c")
	clitest.Settles(t, clitest.ExitOK, status, "can lose 1 node", clitest.Warned)

	c.kill("c")
	clitest.Settles(t, clitest.ExitFailed, status, "keelson member remove c")
	clitest.Settles(t, clitest.ExitOK, "member remove c --dry-run -y"+c.at("a"), "would remove c")
	clitest.Settles(t, clitest.ExitUsage, "member remove C"+c.at("a"), `did you mean "c"`)
	clitest.Settles(t, clitest.ExitUsage, "member remove "+c.dir+"/pc/"+c.at("a"), `did you mean "c"`)
	clitest.Settles(t, clitest.ExitUsage, "member remove "+c.endpoint("same")+c.at("a"), "is a client URL")
	clitest.Settles(t, clitest.ExitUsage, "member leave b"+c.at("a"), "is not the node at --endpoints")
	clitest.Settles(t, clitest.ExitUsage, "member remove"+c.at("a"), "name one member")
	clitest.Prints(t, clitest.ExitOK, "member remove c"+c.at("a"), "removed c")
	clitest.Prints(t, clitest.ExitOK, "member remove c -o json"+c.at("a"), `"name": "c"`, `"changed": false`)
	clitest.Prints(t, clitest.ExitOK, "member remove c"+c.at("a"), "nothing to remove; the members are a, b")
	clitest.Settles(t, clitest.ExitUsage, "member remove cp9"+c.at("a"), "no present or former member")
	clitest.Settles(t, clitest.ExitOK, status, "two voting nodes", clitest.Warned)
}

// TestReusedName: a repeated removal leaves a later member with the same name alone, and status names that one by its ID.
func TestReusedName(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	c := startTrio(t)
	clitest.Prints(t, clitest.ExitOK, "member remove c -o json"+c.at("b"), `"changed": true`)
	c.exitsRemoved("c")
	client, id := clitest.Connect(t, c.endpoint("a")), ""
	testaid.Eventually(t, "another c is added", func() bool {
		_, _ = client.MemberAdd(t.Context(), []string{"unix://" + c.dir + "/pc"}) // the list has the outcome
		list, _ := client.MemberList(t.Context())
		for _, m := range (*pb.MemberListResponse)(list).GetMembers() {
			if m.Name == "" {
				id = fmt.Sprintf("%x", m.ID)
			}
		}
		return id != ""
	})
	c.start("c", "--data-dir=later", "--initial-cluster-state=existing")
	clitest.Settles(t, clitest.ExitOK, "status"+c.at("a"), "can lose 1 node", clitest.Warned)
	clitest.Settles(t, clitest.ExitFailed, "member remove c"+c.at("a"), "was already removed", "use its ID "+id, "nothing was changed")
	c.kill("c")
	clitest.Settles(t, clitest.ExitFailed, "status"+c.at("a"), "keelson member remove "+id)
	clitest.Prints(t, clitest.ExitOK, "member remove "+id+c.at("a"), "removed c")
}

// TestResize follows the advice for a cluster that has too few and too many members.
func TestResize(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	c := startTrio(t)
	for _, bad := range []string{"", " 0", " three", " 3 5", " 33"} {
		clitest.Settles(t, clitest.ExitUsage, "member resize"+bad+c.at("a"), "give the number of nodes")
	}
	for size, problem := range map[string]string{"5": "3 members, but its size is 5", "2": "1 more than its size of 2"} {
		clitest.Prints(t, clitest.ExitOK, "member resize --dry-run -o json "+size+c.at("a"), `"changed": false`)
		clitest.Prints(t, clitest.ExitOK, "member resize -o json "+size+c.at("b"), `"changed": true`)
		clitest.Prints(t, clitest.ExitOK, "member resize "+size+c.at("c"), "nothing was changed")
		clitest.Settles(t, clitest.ExitFailed, "status"+c.at("a"), problem, "keelson member resize 3")
		clitest.Prints(t, clitest.ExitOK, "member resize 3"+c.at("a"), "now has the size 3")
		clitest.Settles(t, clitest.ExitOK, "status"+c.at("c"), "can lose 1 node", clitest.Warned)
	}
}

func TestStatusOfLearner(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	c := startTrio(t)
	status, client := "status"+c.at("a"), clitest.Connect(t, c.endpoint("a"))
	add := func() (id uint64) {
		testaid.Eventually(t, "the learner is added", func() bool {
			_, _ = client.MemberAddAsLearner(t.Context(), []string{"unix://" + c.dir + "/pd"}) // the list has the outcome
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
	clitest.Prints(t, clitest.ExitOK, remove+c.at("b"), "removed")
	clitest.Settles(t, clitest.ExitOK, status, clitest.Warned)

	id := add()
	c.start("d", c.initial+",d=unix://"+c.dir+"/pd", "--initial-cluster-state=existing")
	for _, via := range []string{"a", "d"} {
		clitest.Settles(t, clitest.ExitFailed, "status"+c.at(via), "d learner up 0", fmt.Sprintf("etcdctl member promote %x", id))
	}
	clitest.Settles(t, clitest.ExitFailed, "member leave"+c.at("d"), "run keelson member remove on a voting node")
	testaid.Eventually(t, "the learner is promoted", func() bool {
		_, err := client.MemberPromote(t.Context(), id)
		return err == nil || errors.Is(err, rpctypes.ErrMemberNotLearner)
	})
	clitest.Settles(t, clitest.ExitOK, status, "d follower up", clitest.Warned)
}
