package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/startup"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/cluster/relay"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/cluster/witnessbucket"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/clusterid"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/etcddir"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/space"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// A node starts in this order:
//
//	inspect   resolve reads the node's identity, and checkClaimed the marker of an earlier stop
//	          a removed node asks its cluster whether it may join again (removed.go)
//	decide    identify resumes, founds or joins a cluster; the rules of --join are in formation.go
//	prepare   restore, adoptClusterID and force change the closed data; checkRemoved stops a removed node that was not forced
//	open      raftlog.Open locks the directory
//	recheck   under that lock it checks the identity again, and that a joining node has no data;
//	          checkMoved then looks for a running original of this directory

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
	if set.known && memberfile.RequestIn(dir) == memberfile.Requested {
		set.ForceNewCluster, set.requested = true, true
	}
	n := &Node{
		set: set, host: cfg.Host, dir: dir, cfg: cfg, log: cfg.Logger, server: owner, space: space.NewOfNode(dir, cfg.Logger),
		self: set.self, led: driver.NewHealth(), trips: newRoundTrips(), diskTimes: newDiskTimes(), relay: relay.NewSwitch(),
		process: rand.Text(), facts: roster.Facts{Hardware: memberfile.Hardware(cfg.Host, dir)},
		invitation: memberfile.LoadInvitation(dir),
	}
	if !set.SizeGenerated {
		n.facts.Setting = set.ClusterSize
	}
	n.departures.node, n.registrar.node = n, n
	n.relocator = newRelocator(n)
	n.rivals = &rivals{node: n}
	n.waitsFor.Store(new(waitsForLeader))
	if err := n.rivals.checkClaimed(); err != nil {
		return nil, err
	}
	if err := n.loadCertificates(ctx); err != nil {
		return nil, err
	}
	emptied, err := rejoiner{n}.prepare(ctx)
	if err != nil {
		return nil, err
	}
	if emptied {
		return Open(ctx, dir, cfg, owner)
	}
	if err := n.identify(ctx); err != nil {
		return nil, errors.Join(err, n.closeListeners())
	}
	n.self.ID = n.id.Node
	n.comparer = comparer{node: n, suspect: make(chan struct{}, 1)}
	n.witness.node = n
	n.peers = raftlog.NewPeers(raftpeer.Options{
		Cluster: n.id.Cluster, ID: n.id.Node, Dir: dir, Credentials: n.credentials(), OnRoundTrip: n.trips.observe,
		OnDamage: n.comparer.suspectDamage, HeartbeatInterval: n.set.HeartbeatInterval, Logger: n.log, Actions: n.cfg.Actions, Host: n.host,
	})
	return n, nil
}

func (n *Node) loadCertificates(ctx context.Context) (err error) {
	set := n.set
	if set.makes {
		dir := filepath.Join(n.dir, layout.Certificates, "peer")
		set.tls.CertFile, set.tls.KeyFile, err = listen.SelfSigned(dir, n.cfg.Host.Name(), set.listen, n.cfg.SelfSignedCertValidity)
		if err != nil {
			return durable.Explain(err, n.dir)
		}
	}
	if set.secure {
		if n.certs, err = listen.LoadCertsPatiently(ctx, set.tls, n.log); err != nil {
			return fmt.Errorf("%w: peers: %w", driver.ErrConfig, err)
		}
	}
	return nil
}

// identify sets the IDs of the cluster and of this node, and opens the listeners.
func (n *Node) identify(ctx context.Context) error {
	var steps []func(context.Context) error
	switch {
	case n.set.known:
		steps = append(steps, n.resume, n.listen)
	case n.set.automatic: // the other nodes call back
		steps = append(steps, n.listen, n.findCluster, n.adoptClusterID)
	case n.set.InitialClusterState == driver.ClusterStateNew:
		steps = append(steps, n.listen, n.bootstrap, n.adoptClusterID)
	default:
		steps = append(steps, n.join, n.listen)
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	startup.Wait(ctx, "opening "+n.dir)
	return nil
}

func (n *Node) listen(ctx context.Context) error {
	for _, u := range n.set.listen {
		l, err := listen.Patiently(ctx, u, listen.SocketOptions{ReusePort: n.cfg.ReusePort, Host: n.host}, n.log)
		if err != nil {
			return err
		}
		lendable, ok := l.(system.Listener) // see serveEarly
		if !ok {
			return errors.Join(fmt.Errorf("listen on %s: the listener has no deadlines", u), l.Close())
		}
		n.listeners = append(n.listeners, lendable)
	}
	return nil
}

// Open implements driver.Backend.
func (n *Node) Open(ctx context.Context, _ driver.Log) (driver.Opened, error) {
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
		Actions:           n.cfg.Actions,
		OnSync:            n.synced,
		OnDatabaseWrite:   func(took time.Duration) { n.diskTimes.write.Observe(took.Seconds()) },
		OpenWitness:       witnessbucket.Opener(n.set.s3),
	}
	starting := !n.opened
	if starting {
		if err := n.force(ctx, opt); err != nil {
			return driver.Opened{}, withRescue(fmt.Errorf("--force-new-cluster: %w", err))
		}
		if err := checkRemoved(n.dir); err != nil {
			return driver.Opened{}, err
		}
		n.opened = true
	}
	log, err := openWhenSpace(ctx, opt)
	if err != nil {
		return driver.Opened{}, withRescue(err)
	}
	if starting {
		if err := n.relocator.checkMoved(ctx, log); err != nil {
			return driver.Opened{}, errors.Join(err, log.Close())
		}
	}
	if len(log.Members().Members) == 0 {
		if n.joined == nil {
			if err := n.join(ctx); err != nil {
				return driver.Opened{}, errors.Join(err, log.Close())
			}
		}
		n.connect(raftlog.Members{Members: n.joined})
	}
	id, err := log.StoredClusterID(ctx)
	if err != nil {
		return driver.Opened{}, errors.Join(err, log.Close())
	}
	if err := etcddir.Mark(n.dir); err != nil {
		n.log.WithError(err).Warn("an etcd started on this data directory by mistake may not notice that the data is keelson's")
	}
	n.peers.Use(log)
	return driver.Opened{
		Log: &nodeLog{Log: log, node: n}, Appends: driver.Appends{Pipeline: log.Pipeline()},
		EraseApplied: log.EraseApplied, ClusterID: cmp.Or(id, n.id.Cluster),
	}, nil
}

// openWhenSpace opens the log, and waits while the disk is full.
func openWhenSpace(ctx context.Context, opt raftlog.Options) (*raftlog.Log, error) {
	var limit jobs.Limiter
	for {
		log, err := raftlog.Open(ctx, opt)
		if !errors.Is(err, eventlog.ErrFull) && !space.IsFull(err) {
			return log, err
		}
		if limit.Allow("", jobs.Never) {
			startup.Wait(ctx, "waiting for free space: "+err.Error())
			opt.Logger.WithError(err).Error("the disk is full, and the data cannot be opened: waiting for free space")
		}
		if !jobs.Sleep(ctx, time.Second) {
			return nil, ctx.Err()
		}
	}
}

// adoptClusterID settles the ID that clients see when a single server's database becomes
// that of a new cluster's node; see raftlog.Log.StoredClusterID. A node that begins alone
// keeps the ID. One that begins with others is empty, and must agree with them.
func (n *Node) adoptClusterID(ctx context.Context) error {
	if len(n.first) == 0 || !sqlite.IsDatabase(filepath.Join(n.dir, layout.Database)) {
		return nil
	}
	log, err := sqlite.Open(ctx, sqlite.Options{Dir: n.dir, Space: n.space, Logger: n.log})
	if err != nil {
		return err
	}
	head, err := log.Head(ctx)
	switch {
	case err != nil:
	case len(n.first) == 1:
		var id uint64
		if id, err = log.ClusterID(ctx, n.id.Cluster); err == nil && id == 0 {
			err = log.SetClusterID(ctx, clusterid.Legacy)
		}
	case head == 0:
		err = log.SetClusterID(ctx, n.id.Cluster)
	}
	return errors.Join(err, log.Close())
}

// hasData reports whether a single server has written to the data directory. The file names cannot
// tell, because a server that was only started leaves the same ones.
func (n *Node) hasData(ctx context.Context) (bool, error) {
	if !sqlite.IsDatabase(filepath.Join(n.dir, layout.Database)) {
		return false, nil
	}
	log, err := sqlite.Open(ctx, sqlite.Options{Dir: n.dir, Space: n.space, Logger: n.log})
	if err != nil {
		return false, err
	}
	head, err := log.Head(ctx)
	return head > 0, errors.Join(err, log.Close())
}

// retry repeats try until it succeeds or returns a driver.ErrConfig or errFinal, and logs each new reason,
// and the same one again every minute.
func (n *Node) retry(ctx context.Context, try func() error) error {
	var limit jobs.Limiter
	for began := time.Now(); ; {
		err := try()
		if err == nil || errors.Is(err, driver.ErrConfig) || errors.Is(err, errFinal) || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
		n.cfg.ReportWait(ctx, err)
		level := logrus.WarnLevel
		if time.Since(began) < 30*time.Second { // nodes that start together wait for each other
			level = logrus.InfoLevel
		}
		if limit.Allow(err.Error(), time.Minute) {
			n.log.WithError(err).Log(level, "cannot join the cluster yet; trying again")
		}
		if !jobs.Sleep(ctx, joinPause) {
			return ctx.Err()
		}
	}
}
