package clitest

import (
	"fmt"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/clustertest"
)

// Cluster runs each member as a child process in Dir.
type Cluster struct {
	Dir        string
	Members    clustertest.Members // the initial cluster
	Flags, Env []string            // of all members
	Nodes      map[string]*Process // the last process of each member

	t   *testing.T
	own map[string][]string // the flags of single members
}

// NewCluster starts no member yet.
func NewCluster(t *testing.T, names ...string) *Cluster {
	dir := testaid.ShortDir(t)
	return &Cluster{t: t, Dir: dir, Members: clustertest.NewMembers(dir, names...), Nodes: map[string]*Process{}}
}

// Endpoint returns the client URL of a member.
func (c *Cluster) Endpoint(name string) string { return clustertest.NewMember(c.Dir, name).ClientURL }

// At returns the flag that sends a command to a member.
func (c *Cluster) At(name string) string { return " --endpoints=" + c.Endpoint(name) }

// Start starts a member without waiting for it. args override all other flags, for this start only.
func (c *Cluster) Start(name string, args ...string) *Process {
	place := []string{"--data-dir=" + name, "--listen-client-urls=" + c.Endpoint(name)}
	c.Nodes[name] = StartProcess(c.t, c.Dir, c.Env, slices.Concat(c.Members.Flags(name), place, c.Flags, c.own[name], args)...)
	return c.Nodes[name]
}

// StartAll starts the initial cluster, and waits until all members serve.
func (c *Cluster) StartAll(args ...string) *Cluster {
	var nodes []node
	for _, m := range c.Members {
		nodes = append(nodes, node{c, m.Name, args})
	}
	clustertest.Start(nodes...)
	return c
}

// Stop shuts a member down.
func (c *Cluster) Stop(name string) {
	c.Nodes[name].Signal(syscall.SIGTERM)
	c.Nodes[name].Ends()
}

// Kill crashes a member.
func (c *Cluster) Kill(name string) {
	c.Nodes[name].Signal(syscall.SIGKILL)
	c.Nodes[name].Ends()
}

// node implements clustertest.Node.
type node struct {
	cluster *Cluster
	name    string
	args    []string
}

func (n node) Start()      { n.cluster.Start(n.name, n.args...) }
func (n node) AwaitReady() { n.cluster.Nodes[n.name].Says(Ready) }

// StartPair starts the members n0 and n1, so that either one alone has no majority. n0 also
// accepts certificates, whose names are users.
func StartPair(t *testing.T) *Cluster {
	c, ca := NewCluster(t, "n0", "n1"), certtest.New(t)
	ca.Write(t, filepath.Join(c.Dir, "ca.crt"))
	for _, name := range []string{"localhost", "root", "app"} {
		ca.Issue(t, c.Dir, name)
	}
	c.Flags = []string{"--heartbeat-interval=20", "--election-timeout=500", "--bcrypt-cost=4"}
	c.own = map[string][]string{"n0": {
		"--listen-client-urls=" + c.Endpoint("n0") + ",unixs://" + c.Dir + "/localhost", "--advertise-client-urls=" + c.Endpoint("n0"),
		"--cert-file=localhost.crt", "--key-file=localhost.key", "--trusted-ca-file=ca.crt", "--client-cert-auth",
	}, "n1": {"--advertise-client-urls=" + c.Endpoint("n1")}}
	return c.StartAll()
}

// As returns the flags that reach n0 of StartPair with a user's certificate.
func (c *Cluster) As(user string) string {
	return fmt.Sprintf(" --from=unixs://%[1]s/localhost --cacert=%[1]s/ca.crt --cert=%[1]s/%[2]s.crt --key=%[1]s/%[2]s.key", c.Dir, user)
}
