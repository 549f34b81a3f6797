package harness

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// galeraProvider is the library with which MariaDB becomes a Galera node, where Debian
// installs it.
const galeraProvider = "/usr/lib/galera/libgalera_smm.so"

// Galera is a Galera Cluster of MariaDB servers on loopback. Its methods are for one
// goroutine at a time.
type Galera struct{ Nodes []*GaleraNode }

// GaleraNode is a node of a Galera Cluster.
type GaleraNode struct{ *MySQL }

// StartGalera starts a cluster that ends with the test. The test fails if Galera is not
// installed.
func StartGalera(t testing.TB, nodes int, settings ...string) *Galera {
	t.Helper()
	if _, err := os.Stat(galeraProvider); err != nil {
		t.Fatalf("Galera is not installed: install mariadb-server and galera-4: %v", err)
	}
	var members []string
	for range nodes {
		members = append(members, FreeAddress(t))
	}
	g := &Galera{}
	for i, member := range members {
		m := mysqlFor(t, slices.Concat(Listening(t), []string{
			"innodb-buffer-pool-size=32M", "binlog-format=ROW", "innodb-autoinc-lock-mode=2",
			"wsrep-on=ON", "wsrep-provider=" + galeraProvider, "wsrep-node-name=" + strconv.Itoa(i), "wsrep-node-address=" + member,
			"wsrep-cluster-address=gcomm://" + strings.Join(members, ","), "wsrep-sst-method=rsync", "wsrep-sst-receive-address=" + FreeAddress(t),
			"wsrep-provider-options=gmcast.listen_addr=tcp://" + member + ";ist.recv_addr=" + FreeAddress(t) + ";gcache.size=16M",
		}, settings)...)
		if err := m.install(); err != nil {
			t.Fatal(err)
		}
		g.Nodes = append(g.Nodes, &GaleraNode{m})
	}
	first := g.Nodes[0]
	if err := first.db.Start("--wsrep-new-cluster"); err != nil {
		t.Fatal(err)
	}
	if err := first.synced(); err != nil {
		t.Fatal(err)
	}
	for _, n := range g.Nodes[1:] {
		if err := n.join(); err != nil {
			t.Fatal(err)
		}
	}
	return g
}

// URL returns the URL of a database. keelson tries the nodes in order, beginning with
// number first.
func (g *Galera) URL(first int, database string) string {
	var servers []*MySQL
	for i := range g.Nodes {
		servers = append(servers, g.Nodes[(first+i)%len(g.Nodes)].MySQL)
	}
	return MySQLServersURL(database, servers...)
}

// join starts the node, and waits until it takes part in the cluster.
func (n *GaleraNode) join(flags ...string) error {
	if err := n.db.StartWithoutInit(flags...); err != nil {
		return err
	}
	return n.synced()
}

// synced waits until the node takes part in the cluster.
func (n *GaleraNode) synced() error {
	return n.db.Process().WaitReady(patience, func(context.Context) error {
		rows, err := n.Query("SHOW STATUS LIKE 'wsrep_local_state_comment'")
		if err == nil && !slices.Equal(rows, []string{"wsrep_local_state_comment\tSynced"}) {
			return fmt.Errorf("the node has not joined: %q", rows)
		}
		return err
	})
}

// recovered matches the position that a killed node reports.
var recovered = regexp.MustCompile(`WSREP: Recovered position: *([0-9a-f-]+):(-?[0-9]+)`)

// position returns the newest write that a killed node has. MariaDB's systemd unit asks
// for it in the same way.
func (n *GaleraNode) position() (text string, seqno int64, err error) {
	out, err := n.db.Command("--wsrep-recover").CombinedOutput()
	if err != nil {
		return "", 0, fmt.Errorf("--wsrep-recover: %w: %s", err, out)
	}
	found := recovered.FindSubmatch(out)
	if found == nil {
		return "", 0, fmt.Errorf("--wsrep-recover says no position: %s", out)
	}
	seqno, err = strconv.ParseInt(string(found[2]), 10, 64)
	return string(found[1]) + ":" + string(found[2]), seqno, err
}

// Start starts a killed node while others run, and returns when it takes part again.
func (n *GaleraNode) Start() error {
	at, _, err := n.position()
	if err != nil {
		return err
	}
	return n.join("--wsrep-start-position=" + at)
}

// Start starts a cluster after all nodes were killed. It begins with the node that has
// the newest write, as Galera's manual says.
func (g *Galera) Start() error {
	type node struct {
		*GaleraNode
		at    string
		seqno int64
	}
	var nodes []node
	for _, n := range g.Nodes {
		at, seqno, err := n.position()
		if err != nil {
			return err
		}
		nodes = append(nodes, node{n, at, seqno})
	}
	slices.SortStableFunc(nodes, func(a, b node) int { return cmp.Compare(b.seqno, a.seqno) })
	if err := nodes[0].bootstrap(nodes[0].at); err != nil {
		return err
	}
	for _, n := range nodes[1:] {
		if err := n.join("--wsrep-start-position=" + n.at); err != nil {
			return err
		}
	}
	return nil
}

// Bootstrap starts a stopped node as the first one of a new cluster, even if other nodes
// have newer data.
func (n *GaleraNode) Bootstrap() error {
	at, _, err := n.position()
	if err != nil {
		return err
	}
	return n.bootstrap(at)
}

func (n *GaleraNode) bootstrap(at string) error {
	state := n.db.Path("data/grastate.dat")
	text, err := os.ReadFile(state)
	if err != nil {
		return err
	}
	if err := os.WriteFile(state, []byte(strings.Replace(string(text), "safe_to_bootstrap: 0", "safe_to_bootstrap: 1", 1)), 0o644); err != nil {
		return err
	}
	return n.join("--wsrep-start-position="+at, "--wsrep-new-cluster")
}

// Stop ends a node in an orderly way, which the others notice.
func (n *GaleraNode) Stop() error { return n.db.Process().Stop() }

// Kill kills all nodes at once (kill -9).
func (g *Galera) Kill() error {
	for _, n := range g.Nodes {
		if p := n.db.Process(); p != nil {
			p.ExpectExit()
			_ = p.Cmd.Process.Kill() // it may have ended already
		}
	}
	for _, n := range g.Nodes {
		if err := n.Kill(); err != nil {
			return err
		}
	}
	return nil
}

// Pause pauses a node until Continue. The others then think that it is dead.
func (n *GaleraNode) Pause() error { return syscall.Kill(n.db.Process().PID(), syscall.SIGSTOP) }

// Continue continues a paused node.
func (n *GaleraNode) Continue() error { return syscall.Kill(n.db.Process().PID(), syscall.SIGCONT) }

// CutOff disconnects a node from the others, or connects it again.
func (n *GaleraNode) CutOff(off bool) error {
	isolate := "0"
	if off {
		isolate = "1"
	}
	_, err := n.Query("SET GLOBAL wsrep_provider_options = 'gmcast.isolate=" + isolate + "'")
	return err
}
