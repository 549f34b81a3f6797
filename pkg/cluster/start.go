package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/format/clusterid"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/durable"
	"github.com/keelson-io/keelson/pkg/etcddir"
	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/listen"
	"github.com/keelson-io/keelson/pkg/raftlog"
	"github.com/keelson-io/keelson/pkg/space"
)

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

// onceThereIsRoom calls fn, which opens data, again until the disk is not full.
func onceThereIsRoom[T any](ctx context.Context, log *logrus.Entry, fn func() (T, error)) (T, error) {
	for said := false; ; said = true {
		got, err := fn()
		if !errors.Is(err, eventlog.ErrFull) && !space.IsFull(err) {
			return got, err
		}
		if !said {
			log.WithError(err).Error("the disk is full, and the data cannot be opened: waiting for free space")
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return got, ctx.Err()
		}
	}
}

// adoptClusterID settles the ID that clients see when a single server's database becomes
// that of a new cluster's node; see raftlog.Log.StoredClusterID. A node that begins alone
// keeps the ID. One that begins with others is empty, and must agree with them.
func (n *Node) adoptClusterID(ctx context.Context) error {
	if n.set.known || len(n.first) == 0 || !sqlite.IsDatabase(filepath.Join(n.dir, sqlite.FileName)) {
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

// hasData reports whether a single server has written to the data directory.
func (n *Node) hasData(ctx context.Context) (bool, error) {
	if !sqlite.IsDatabase(filepath.Join(n.dir, sqlite.FileName)) {
		return false, nil
	}
	log, err := sqlite.Open(ctx, sqlite.Options{Dir: n.dir, Space: n.space, Logger: n.log})
	if err != nil {
		return false, err
	}
	head, err := log.Head(ctx)
	return head > 0, errors.Join(err, log.Close())
}

// retry repeats try until it succeeds or returns a driver.ErrConfig, and logs each new reason,
// and the same one again every minute.
func (n *Node) retry(ctx context.Context, try func() error) error {
	said, saidAt := "", time.Now()
	for {
		err := try()
		if err == nil || errors.Is(err, driver.ErrConfig) || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
		if why := err.Error(); why != said || time.Since(saidAt) > time.Minute {
			n.log.WithError(err).Warn("cannot join the cluster yet; trying again")
			said, saidAt = why, time.Now()
		}
		select {
		case <-time.After(joinPause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
