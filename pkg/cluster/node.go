// Package cluster is a server that is a node of a cluster. Each node has its own copy
// of the data, which package raftlog replicates; here are its place among the members,
// its way to the leader, its readiness and its disk.
package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/datastore"
	"github.com/keelson-io/keelson/pkg/durable"
	"github.com/keelson-io/keelson/pkg/etcddir"
	"github.com/keelson-io/keelson/pkg/listen"
	"github.com/keelson-io/keelson/pkg/raftlog"
	"github.com/keelson-io/keelson/pkg/server"
	"github.com/keelson-io/keelson/pkg/space"
)

const (
	// joinTimeout is how long a node that joins asks one of the others.
	joinTimeout = 5 * time.Second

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
	set    *settings
	dir    string
	cfg    *driver.Config
	log    *logrus.Entry
	server driver.Server
	space  *space.Watch

	id     raftlog.Identity
	self   raftlog.Member
	first  []raftlog.Member // the members of a new cluster; nil if this node joins one
	joined []raftlog.Member // the members, for a node that has no data yet
	peers  *raftlog.Peers
	trips  roundTrips
	opened bool // the log was opened before
	gate   gate

	witness witnessKeeper

	admitting sync.Mutex // held by addNewcomer

	founded  time.Time    // when this process began with an empty data directory; else zero
	strayLog atomic.Int64 // when a node of another cluster was last logged, in Unix seconds

	strayAt atomic.Pointer[time.Time] // when such a node last called
	rival   atomic.Pointer[profile]   // a node of another cluster that answers at --join

	movedFrom atomic.Pointer[[]string] // this member's peer URLs at the start, if it was not found there

	claiming sync.Mutex // held while layout.Claimed is written

	noRoom atomic.Bool // this node leads, and no majority of the nodes has room for writes

	uncompared atomic.Int64 // how often a node's data could not be compared

	suspect chan struct{} // from suspectDamage to findDamage

	waitsFor atomic.Pointer[string] // before this node is ready; empty: nothing

	certs     *listen.Certs // nil without TLS
	listeners []net.Listener
	mux       *listen.Mux
	api       *server.Server // nil until it serves, as grpc and http are
	grpc      *grpc.Server
	http      *http.Server

	led *driver.Health // there is a leader, or was a moment ago

	cancel  context.CancelFunc
	running sync.WaitGroup
}

var _ datastore.Node = (*Node)(nil)

// Is reports whether a server with cfg and its data in dir is a node of a cluster. The
// error says which setting of cfg cannot work.
func Is(dir string, cfg *driver.Config) (bool, error) {
	set, err := resolve(dir, cfg)
	return set != nil, err
}

// Open finds out who the node is whose data is in dir, and listens for the others.
func Open(ctx context.Context, dir string, cfg *driver.Config, owner driver.Server) (*Node, error) {
	set, err := resolve(dir, cfg)
	if err == nil && !set.known && set.DiscoverySRV != "" {
		found := *cfg
		if err := discover(ctx, cfg.Name, &found.Cluster); err != nil {
			return nil, err
		}
		set, err = resolve(dir, &found)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", driver.ErrConfig, err)
	}
	n := &Node{
		set: set, dir: dir, cfg: cfg, log: cfg.Logger, server: owner, space: space.NewOfNode(dir, cfg.Logger),
		self: set.self, led: driver.NewHealth(), trips: newRoundTrips(),
	}
	n.waitsFor.Store(new(waitsForLeader))
	if err := n.checkClaimed(); err != nil {
		return nil, err
	}
	if set.makes && set.tls.TrustedCAFile != "" {
		n.log.Warn("--peer-auto-tls makes a self-signed certificate, which nodes with --peer-trusted-ca-file refuse unless that file contains it: replace --peer-auto-tls with --peer-cert-file and --peer-key-file from that CA")
	}
	if set.makes {
		if set.tls.CertFile, set.tls.KeyFile, err = listen.SelfSigned(filepath.Join(dir, layout.Certificates, "peer"), set.listen, cfg.SelfSignedCertValidity); err != nil {
			return nil, durable.Explain(err, dir)
		}
	}
	if set.secure {
		if n.certs, err = listen.LoadCertsPatiently(ctx, set.tls, n.log); err != nil {
			return nil, fmt.Errorf("%w: peers: %w", driver.ErrConfig, err)
		}
	}
	awaitWitness := func(ctx context.Context) error {
		return n.retry(ctx, func() error { return n.checkWitnessUnused(ctx) })
	}
	steps := []func(context.Context) error{awaitWitness, n.identify, n.adoptClusterID, n.listen}
	if !set.known && set.automatic {
		steps = []func(context.Context) error{n.listen, n.findCluster, n.adoptClusterID}
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return nil, errors.Join(err, n.closeListeners())
		}
	}
	n.self.ID = n.id.Node
	n.suspect = make(chan struct{}, 1)
	n.peers = raftlog.NewPeers(raftlog.PeersOptions{
		Cluster: n.id.Cluster, ID: n.id.Node, Dir: dir, Credentials: n.credentials(), OnRoundTrip: n.trips.observe,
		OnDamage: n.suspectDamage, HeartbeatInterval: n.set.HeartbeatInterval, Logger: n.log,
	})
	return n, nil
}

func (n *Node) listen(ctx context.Context) error {
	for _, u := range n.set.listen {
		l, err := listen.Patiently(ctx, u, listen.SocketOptions{ReusePort: n.cfg.ReusePort}, n.log)
		if err != nil {
			return err
		}
		n.listeners = append(n.listeners, l)
	}
	return nil
}

// IDs implements datastore.Node.
func (n *Node) IDs() (cluster, node uint64) { return n.id.Cluster, n.id.Node }

// IsNew implements datastore.Node.
func (n *Node) IsNew() bool { return !n.set.known }

// Term implements datastore.Node.
func (n *Node) Term() uint64 { return n.newest().Status().Term }

// MinLeaseTTL implements datastore.Node.
func (n *Node) MinLeaseTTL() int64 { return n.set.minLeaseTTL() }

// PeerURLs implements datastore.Node.
func (n *Node) PeerURLs() []listen.URL { return n.set.listen }

// Certificates implements datastore.Node.
func (n *Node) Certificates() *listen.Certs { return n.certs }

// WaitsFor implements datastore.Node.
func (n *Node) WaitsFor() string { return *n.waitsFor.Load() }

// credentials are those of connections to other nodes; nil without TLS.
func (n *Node) credentials() credentials.TransportCredentials {
	if n.certs == nil {
		return nil
	}
	return &noting{TransportCredentials: n.certs.Credentials(), gate: &n.gate}
}

// Open implements driver.Backend.
func (n *Node) Open(ctx context.Context, _ driver.Log) (driver.Log, error) {
	opt := raftlog.Options{
		Dir:               n.dir,
		WALDir:            n.set.WALDir,
		Cluster:           n.id.Cluster,
		ID:                n.id.Node,
		Members:           n.first,
		OnMembers:         n.connect,
		Transport:         n.peers,
		HeartbeatInterval: n.set.HeartbeatInterval,
		ElectionTimeout:   n.set.ElectionTimeout,
		SnapshotCount:     n.set.SnapshotCount,
		Space:             n.space,
		Logger:            n.log,
	}
	starting := !n.opened
	if starting {
		if err := n.force(ctx, opt); err != nil {
			return nil, withRescue(fmt.Errorf("--force-new-cluster: %w", err))
		}
		n.opened = true
	}
	log, err := onceThereIsRoom(ctx, n.log, func() (*raftlog.Log, error) { return raftlog.Open(ctx, opt) })
	if err != nil {
		return nil, withRescue(err)
	}
	if starting {
		if err := n.checkMoved(ctx, log); err != nil {
			return nil, errors.Join(err, log.Close())
		}
	}
	if len(log.Members().Members) == 0 {
		if n.joined == nil {
			if err := n.join(ctx); err != nil {
				return nil, errors.Join(err, log.Close())
			}
		}
		n.connect(raftlog.Members{Members: n.joined})
	}
	id, err := log.StoredClusterID(ctx)
	if err != nil {
		return nil, errors.Join(err, log.Close())
	}
	n.cfg.ReportClusterID(cmp.Or(id, n.id.Cluster))
	if err := etcddir.Mark(n.dir); err != nil {
		n.log.WithError(err).Warn("an etcd started on this data directory by mistake may not notice that the data is keelson's")
	}
	n.peers.Use(log)
	return &nodeLog{Log: log, node: n}, nil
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
	if self, ok := ms.Member(n.id.Node); ok {
		n.peers.Advertise(addresses(self.PeerURLs)...)
	}
	for _, m := range ms.Members {
		if m.ID == n.id.Node {
			continue
		}
		if err := n.peers.Set(m.ID, addresses(m.PeerURLs)...); err != nil {
			n.log.WithError(err).Error("a node has a peer URL that cannot be used")
		}
	}
	for _, id := range ms.Removed {
		n.peers.Remove(id)
	}
}

// Run implements driver.Backend.
func (n *Node) Run(ctx context.Context) {
	n.space.Run(ctx, driver.Reclaim(n.server, n.log))
}

// MakeRoom implements driver.Backend.
func (n *Node) MakeRoom() bool { return n.space.GiveUp() }

// Serve implements datastore.Node.
func (n *Node) Serve(api *server.Server, clientURLs []string, ready func(), failed func(error)) {
	n.self.ClientURLs = clientURLs
	n.grpc = grpc.NewServer(slices.Concat(n.strangerOptions(failed), api.PeerOptions(), raftlog.ServerOptions(), listen.GRPCOptions(), n.gateOptions())...)
	n.api = api
	api.Register(n.grpc)
	api.RegisterForwarded(n.grpc)
	n.serveHash(n.grpc)
	n.serveWitness(n.grpc)
	n.serveRemoval(n.grpc)
	serveJoin(n.grpc, n.joinHandlers())
	n.peers.Serve(n.grpc, n.newest())
	n.mux = listen.NewMux(n.log, 0, peerConns)
	plain := http.NewServeMux()
	plain.Handle("/version", api.Handler()) // as etcd's
	n.http = listen.NewHTTPServer(n.log, plain)
	n.running.Go(func() { failed(listen.IgnoreClosed(n.http.Serve(n.mux.HTTP()))) })
	n.running.Go(func() { failed(listen.IgnoreClosed(n.grpc.Serve(n.mux.GRPC()))) })
	for _, l := range n.listeners {
		n.running.Go(func() { failed(n.mux.Serve(l, n.certs)) })
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	n.running.Go(func() { n.watchLeader(ctx) })
	n.running.Go(func() { n.watchDisks(ctx) })
	n.running.Go(func() { n.findDamage(ctx) })
	n.running.Go(func() { n.keepWitness(ctx) })
	n.running.Go(func() { failed(n.becomeReady(ctx, ready)) })
	if len(n.set.Join) > 0 {
		n.running.Go(func() { failed(n.watchRivals(ctx)) })
	}
	if n.set.CorruptCheckTime > 0 {
		n.running.Go(func() { n.compareOften(ctx) })
	}
}

// newest is the log that was opened last.
func (n *Node) newest() *raftlog.Log { return n.server.Now().Log.(*nodeLog).Log }

// Close implements driver.Backend.
func (n *Node) Close() error {
	if n.cancel != nil {
		n.cancel()
	}
	errs := []error{n.closeListeners()}
	if n.grpc != nil {
		n.grpc.Stop()
		_ = n.http.Close()
		_ = n.mux.Close()
		n.api.Close()
	}
	n.running.Wait()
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
