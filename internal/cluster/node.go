package cluster

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/keelson-io/keelson/internal/base/iolock"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cluster/backfill"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/cluster/relay"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/cluster/snapshotlock"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/space"
	"github.com/keelson-io/keelson/pkg/raftlog"
	"github.com/keelson-io/keelson/pkg/server"
)

const (
	// joinTimeout is how long a node that joins asks one of the others.
	joinTimeout = 5 * time.Second

	// changeTimeout is how long it waits for the leader, which calls back, and commits up to two changes.
	changeTimeout = 3 * joinTimeout

	// joinPause is between the tries to join.
	joinPause = 500 * time.Millisecond

	// noLeaderElections is how many election timeouts there may be no leader
	// before streams that want one end, as in etcd.
	noLeaderElections = 3

	// unusedTimeout is how long a node of a new cluster asks one of the others.
	unusedTimeout = 2 * time.Second

	peerConns = 256
)

// Node is a data directory that is a node's of a cluster: SQLite, replicated by a
// Raft log.
type Node struct {
	host   system.Host
	set    *settings
	dir    string
	cfg    *driver.Config
	log    *logrus.Entry
	server driver.Server
	space  *space.Watch

	id     raftlog.Identity
	self   clusterspec.Member
	first  []clusterspec.Member // the members of a new cluster; nil if this node joins one
	joined []clusterspec.Member // the members, for a node that has no data yet
	peers  *raftlog.Peers
	trips  roundTrips
	opened bool // the log was opened before
	gate   gate

	process    string // random
	relocator  *relocator
	rivals     *rivals
	departures departures
	registrar  registrar
	facts      roster.Facts
	invitation memberfile.Invitation // at the start

	neighbors    neighbors
	notes        dutyNotes
	snapshotLock snapshotlock.Taker

	lessorTerm atomic.Uint64 // in which the lessor runs, or ran last

	diskTimes   diskTimes
	slowSyncLog jobs.Limiter

	witness  witnessKeeper
	backfill *backfill.Node // nil without ShareHistory

	admitting iolock.Mutex // held during each change of the roster

	noRoom atomic.Bool // this node leads, and no majority of the nodes has room for writes

	comparer comparer

	waitsFor atomic.Pointer[string] // before this node is ready; empty: nothing

	certs     *listen.Certs // nil without TLS
	listeners []system.Listener
	mux       *listen.Mux
	api       *server.Server // nil until it serves, as grpc and http are
	grpc      *grpc.Server
	http      *http.Server

	led   *driver.Health // there is a leader, or was a moment ago
	relay *relay.Switch

	running *jobs.Group    // nil until it serves
	visits  sync.WaitGroup // of lookAgain
}

var (
	_ driver.Backend = (*Node)(nil)
	_ server.Cluster = (*Node)(nil)
)

// IDs returns the IDs of the cluster and of this node.
func (n *Node) IDs() (cluster, node uint64) { return n.id.Cluster, n.id.Node }

// IsNew reports whether this is the first start of the node.
func (n *Node) IsNew() bool { return !n.set.known }

// Term returns the term of the leader.
func (n *Node) Term() uint64 { return n.newest().Status().Term }

// MinLeaseTTL returns the shortest TTL of a lease, in seconds.
func (n *Node) MinLeaseTTL() int64 { return n.set.minLeaseTTL() }

// PeerURLs returns the URLs at which the node listens for other nodes.
func (n *Node) PeerURLs() []endpoint.URL { return n.set.listen }

// Certificates returns the certificates that other nodes see, or nil without TLS.
func (n *Node) Certificates() *listen.Certs { return n.certs }

// WaitsFor says, for people, what the node waits for before it is ready. It is empty if the node waits for nothing.
func (n *Node) WaitsFor() string { return *n.waitsFor.Load() }

// credentials are those of connections to other nodes; nil without TLS.
func (n *Node) credentials() credentials.TransportCredentials {
	return n.reportingCredentials(new(atomic.Pointer[error]))
}

func (n *Node) reportingCredentials(failed *atomic.Pointer[error]) credentials.TransportCredentials {
	if n.certs == nil {
		return nil
	}
	return &noting{TransportCredentials: n.certs.Credentials(), gate: &n.gate, failed: failed}
}

// connect opens connections to the members, and closes those to removed nodes.
func (n *Node) connect(ms raftlog.Members) {
	var err error
	if known := len(ms.Members) + len(ms.Removed); known > 1 {
		err = layout.Shared.Write(n.dir)
	} else if known == 1 {
		err = layout.Solo.Write(n.dir)
	}
	if err != nil {
		n.log.WithError(err).Warn("cannot record that the database belongs to a cluster; trying again at the next start")
	}
	n.relocator.useMembers(ms)
}

// Run implements driver.Backend.
func (n *Node) Run(ctx context.Context) {
	n.space.Run(ctx, driver.Reclaim(n.server, n.log))
}

// MakeRoom implements driver.Backend.
func (n *Node) MakeRoom() bool { return n.space.GiveUp() }

// Serve receives what other nodes send: Raft messages, and requests that they forward to the leader, which api answers.
// It calls ready once clients get answers, and failed if it cannot continue. Clients reach this node at clientURLs.
func (n *Node) Serve(api *server.Server, clientURLs []string, ready func(), failed func(error)) {
	n.self.ClientURLs = clientURLs
	n.grpc = grpc.NewServer(slices.Concat(n.rivals.strangerOptions(failed), api.PeerOptions(), raftpeer.ServerOptions(), listen.GRPCOptions(), n.gateOptions())...)
	n.api = api
	api.Register(n.grpc)
	api.RegisterForwarded(n.grpc)
	n.comparer.serveHash(n.grpc)
	n.witness.serve(n.grpc)
	n.serveRemoval(n.grpc)
	n.serveDuties(n.grpc)
	n.serveSnapshotLock(n.grpc)
	n.serveJoin(n.grpc)
	if n.backfill != nil {
		n.backfill.Register(n.grpc)
	}
	n.peers.Serve(n.grpc, n.newest())
	n.mux = listen.NewMux(n.log, 0, peerConns)
	plain := http.NewServeMux()
	plain.Handle("/version", api.Handler()) // as etcd's
	n.http = listen.NewHTTPServer(n.log, plain)
	n.running = jobs.Start(context.Background(), failed, n.tasks(ready)...)
}

// newest is the log that was opened last.
func (n *Node) newest() *raftlog.Log { return n.server.Now().Log.(*nodeLog).Log }

// Close implements driver.Backend.
func (n *Node) Close() error {
	n.running.Cancel()
	errs := []error{n.closeListeners()}
	if n.grpc != nil {
		n.grpc.Stop()
		_ = n.http.Close()
		_ = n.mux.Close()
		n.api.Close()
	}
	_ = n.running.Wait() // the server has heard of each failure
	n.visits.Wait()
	n.neighbors.close()
	return errors.Join(append(errs, n.peers.Close())...)
}

func (n *Node) closeListeners() error {
	var errs []error
	for _, l := range n.listeners {
		if err := l.Close(); !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
