package harness

import (
	"fmt"
	"os"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clustertest"
)

// InCluster reports whether KEELSON_TEST_DATASTORE makes tests run in clusters.
func InCluster() bool { return os.Getenv("KEELSON_TEST_DATASTORE") == "cluster" }

// inCluster reports whether a server that a test starts is a node of a cluster. An etcd
// is a node only if it is the backend to test. Where keelson is compared with etcd, a
// single etcd gives the same responses.
func inCluster(backend Backend) bool {
	return InCluster() && (backend == Keelson || os.Getenv("KEELSON_TEST_BACKEND") == string(Etcd))
}

// StartCluster starts the nodes of a cluster, each as StartServer starts a single server,
// and waits until they are healthy.
func StartCluster(t testing.TB, backend Backend, args ...string) []*Server {
	t.Helper()
	return clustertest.Start(newNodes(t, backend, program(t, backend), args)...)
}

// NewNodes returns a keelson for each member, with default timing and a directory of its own. None runs yet.
func NewNodes(t testing.TB, members clustertest.Members, args ...string) (nodes []*Server) {
	t.Helper()
	for _, m := range members {
		nodes = append(nodes, NewServer(t, Keelson, KeelsonBinary(t), append(members.Flags(m.Name), args...)...))
	}
	return nodes
}

// newNodes returns the nodes of a cluster, all with the same settings. They share a
// directory: etcd takes the names of its peers' sockets as relative to its working
// directory.
func newNodes(t testing.TB, backend Backend, program string, settings []string) []*Server {
	t.Helper()
	dir := TempDir(t)
	members := clustertest.NewMembers(dir, "node0", "node1", "node2")
	if backend == Etcd {
		for i := range members {
			members[i].PeerURL = fmt.Sprint("unix://peer:", i)
		}
	}
	nodes := make([]*Server, len(members))
	for i, number := range []string{"", "1", "2"} { // the first is like a server without a cluster
		s, m := newServer(t, backend, program, dir, number), members[i]
		s.AddArgs(append(members.Flags(m.Name), "--listen-peer-urls", m.PeerURL, "--initial-advertise-peer-urls", m.PeerURL)...)
		// This is the longest timeout with which a lease may be as short as without a
		// cluster. A long timeout avoids elections on a busy machine.
		s.AddArgs("--heartbeat-interval", "50", "--election-timeout", "1300")
		s.AddArgs(settings...)
		nodes[i], s.Nodes = s, nodes
	}
	return nodes
}
