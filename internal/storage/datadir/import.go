package datadir

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// target makes the database of a data directory.
type target struct {
	dir     string
	replace bool
	name    string      // driver.Config.ImportName
	cluster *newCluster // nil: the data is that of a server alone

	clusterID uint64 // of a server alone; 0: its first start decides
}

// Target implements driver.Offline.
func (p Place) Target(cfg *driver.Config, replace bool) (datalog.Target, error) {
	unfinished := layout.Inspect(string(p)).Marker == layout.Restoring // there is no data to protect
	t := &target{dir: string(p), replace: replace || unfinished, name: cfg.ImportName}
	if cfg.Cluster.InitialCluster == "" {
		t.clusterID = cfg.ImportClusterID()
		return t, nil
	}
	var err error
	if t.cluster, err = resolveNew(cfg); err != nil {
		return nil, err
	}
	return t, nil
}

// Check implements datalog.Target.
func (t *target) Check(context.Context) error {
	return cmp.Or(t.explain(sqlite.CheckImport(sqlite.ImportOptions{Dir: t.dir, Replace: t.replace})), t.checkWALDir())
}

// checkWALDir is needed in advance: the Raft log is created after the data is replaced.
func (t *target) checkWALDir() error {
	if t.cluster == nil {
		return nil
	}
	if err := raftlog.CheckWALDir(t.dir, t.cluster.walDir); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	return nil
}

// Begin implements datalog.Target.
func (t *target) Begin(context.Context) (datalog.Import, error) {
	if err := cmp.Or(t.explain(nil), t.checkWALDir()); err != nil {
		return nil, err
	}
	if err := layout.UnmarkStale(t.dir); err != nil {
		return nil, err
	}
	im := &importer{target: t}
	opt := sqlite.ImportOptions{Dir: t.dir, Replace: t.replace, Name: t.name, OnReplace: t.forget}
	opt.ClusterID = t.clusterID
	if t.cluster != nil {
		im.digest = sha256.New()
		before := layout.Inspect(t.dir)
		opt.OnInstalled = func() error {
			err := t.cluster.begin(t.dir, im.head.Position, binary.BigEndian.AppendUint64(im.digest.Sum(nil), uint64(im.head.Revision)))
			if err == nil && before.ForceUsed { // a leftover flag stays harmless
				err = durable.Write(filepath.Join(t.dir, layout.ForceUsed), nil)
			}
			return err
		}
	}
	var err error
	if im.Importer, err = sqlite.NewImporter(opt); err != nil {
		return nil, t.explain(err)
	}
	return im, nil
}

// forget removes what belongs to the replaced database.
func (t *target) forget() error {
	mark := layout.Unmark
	if t.cluster != nil {
		mark = layout.Restoring.Write
	}
	if err := mark(t.dir); err != nil {
		return err
	}
	if err := raftlog.Forget(t.dir); err != nil {
		return err
	}
	return archive.Forget(t.dir)
}

// explain turns an error of the driver into one of package datalog, or says that the
// directory belongs to a cluster node.
func (t *target) explain(err error) error {
	_, node, identifyErr := raftlog.Identify(t.dir)
	switch {
	case identifyErr != nil && !errors.Is(identifyErr, eventlog.ErrCorrupt):
		return identifyErr
	case (node || identifyErr != nil) && !t.replace:
		return errors.Join(identifyErr, fmt.Errorf("%w: %s is the data directory of a node of a cluster", datalog.ErrExists, t.dir))
	case errors.Is(err, sqlite.ErrExists):
		return fmt.Errorf("%w: %s", datalog.ErrExists, t.dir)
	case errors.Is(err, sqlite.ErrLocked):
		return fmt.Errorf("%w: %w", datalog.ErrInUse, err)
	}
	return err
}

// importer is an import into a data directory.
type importer struct {
	*sqlite.Importer
	target  *target
	head    eventlog.Head // of Finish
	digest  hash.Hash     // of the records; nil without a cluster
	scratch []byte
}

// Base implements datalog.Import.
func (*importer) Base() (eventlog.Position, int64) { return 0, 0 }

// Add implements datalog.Import.
func (im *importer) Add(_ context.Context, r *eventlog.Record, id *eventlog.BatchID) error {
	if im.digest != nil {
		im.scratch = eventlog.AppendHeader(im.scratch[:0], r) // it has the lengths and checksums of what follows
		im.digest.Write(im.scratch)
		im.digest.Write(r.Key)
		im.digest.Write(r.Value)
	}
	return im.Importer.Add(r, id)
}

// Finish implements datalog.Import.
func (im *importer) Finish(_ context.Context, head eventlog.Head) error {
	im.head = head
	if t := im.target; t.cluster != nil && !t.replace { // else not before the old data is gone: see forget
		if err := layout.Restoring.Write(t.dir); err != nil {
			return errors.Join(err, im.Abort())
		}
	}
	return im.Importer.Finish(head)
}

// newCluster is a cluster all of whose nodes begin with the same data. Its id and
// those of its nodes are made of a digest of the log, among others, so that nodes
// which were made of other snapshots do not know each other.
type newCluster struct {
	name    string               // of the node
	members []clusterspec.Member // their names and peer URLs, the same for each node
	token   string               // tells the cluster from others with the same peer URLs
	walDir  string               // of the node
}

// resolveNew returns the new cluster that cfg names.
func resolveNew(cfg *driver.Config) (*newCluster, error) {
	members, err := cfg.Cluster.Members()
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(members, func(m clusterspec.Member) bool { return m.Name == cfg.Name })
	if at < 0 {
		return nil, fmt.Errorf("--initial-cluster does not have this node, %q: set --name", cfg.Name)
	}
	self, advertised := members[at].PeerURLs, cfg.Cluster.InitialAdvertisePeerURLs
	if len(advertised) > 0 && !slices.Equal(slices.Sorted(slices.Values(advertised)), slices.Sorted(slices.Values(self))) {
		return nil, fmt.Errorf("--initial-cluster has %s=%s and --initial-advertise-peer-urls %s: they must be the same",
			cfg.Name, strings.Join(self, ","), strings.Join(advertised, ","))
	}
	return &newCluster{name: cfg.Name, members: members, token: cfg.Cluster.InitialClusterToken, walDir: cfg.Cluster.WALDir}, nil
}

// begin makes dir, which already has the data, the data directory of the node. Until
// then a server refuses it: see layout.Restoring.
func (c *newCluster) begin(dir string, position eventlog.Position, digest []byte) error {
	cluster, members := clusterspec.NewMembers(fmt.Sprintf("%s %x", c.token, digest), c.members)
	at := slices.IndexFunc(members, func(m clusterspec.Member) bool { return m.Name == c.name })
	id := raftlog.Identity{Cluster: cluster, Node: members[at].ID}
	if err := raftlog.Begin(dir, c.walDir, position, id, raftlog.Members{Members: members}); err != nil {
		return fmt.Errorf("the data is restored, but making it a cluster node's has failed; run the restore again: %w", err)
	}
	if len(members) == 1 {
		return layout.Unmark(dir)
	}
	return layout.Shared.Write(dir)
}
