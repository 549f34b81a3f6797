package embed

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
	"github.com/keelson-io/keelson/internal/storage/etcddir"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/registry"
)

// findEtcd returns the directory with the data of an etcd that this server is to take
// over; empty if there is none.
func (s *settings) findEtcd() (string, error) {
	switch {
	case s.Datastore != DefaultDatastore:
		return "", nil
	case !s.ImportEtcd && layout.Inspect(s.DataDir).EtcdImport:
		return "", fmt.Errorf("--data-dir: the import of an etcd's data into %s was interrupted: start keelson with --import-etcd again to repeat it", s.DataDir)
	case !s.ImportEtcd:
		return "", nil
	case etcddir.Is(s.DataDir):
		return s.DataDir, nil
	case s.etcdDefaultDir != "" && registry.CheckBeside(s.DataDir, s.etcdDefaultDir) != nil:
		return s.etcdDefaultDir, nil //nolint:nilerr // the error is that an etcd's data is there, and is wanted
	}
	return "", nil
}

// maybeImportEtcd imports the data of the etcd that used the directory before. It runs only
// once: it requires a directory without keelson data, and moves etcd's files aside. That comes last,
// so if the server is killed meanwhile, the next start repeats the import.
func (s *settings) maybeImportEtcd(ctx context.Context) error {
	if !s.ImportEtcd {
		return nil
	}
	unfinished := filepath.Join(s.DataDir, layout.EtcdImport)
	if s.etcd != "" {
		if err := s.importEtcd(ctx, unfinished); err != nil {
			return fmt.Errorf("--import-etcd: %s: %w", s.etcd, err)
		}
	}
	if err := os.Remove(unfinished); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (s *settings) importEtcd(ctx context.Context, unfinished string) (err error) {
	began, again := time.Now(), layout.Inspect(s.DataDir).EtcdImport
	target, err := s.place.Target(&s.data, again)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	if err := target.Check(ctx); errors.Is(err, datalog.ErrExists) {
		return fmt.Errorf("%w: the directory has data of keelson, too: move that away to import etcd's, or move the directory member away to keep keelson's", ErrConfig)
	} else if err != nil {
		return err
	}
	src, err := s.openEtcd(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, src.Close()) }()
	if err := s.checkMembers(src); err != nil {
		return err
	}
	s.Logger.WithField("etcd", s.etcd).Info("importing the data of an etcd")
	if err := os.MkdirAll(s.DataDir, 0o700); err != nil {
		return err
	}
	if err := durable.Write(unfinished, nil); err != nil {
		return err
	}
	copied, err := snapshot.Copy(ctx, datalog.NewSink(target, datalog.Options{}), src, nil)
	if err != nil {
		if !again && target.Check(context.WithoutCancel(ctx)) == nil { // nothing was changed
			err = errors.Join(err, os.Remove(unfinished))
		}
		return err
	}
	aside, err := etcddir.PutAside(s.etcd)
	if err != nil {
		return err
	}
	s.Logger.WithField("revision", src.State().Revision).WithField("records", copied.Records).WithField("took", time.Since(began).Round(time.Millisecond).String()).
		Infof("the data of the etcd is imported; its files are now in %s", aside)
	return nil
}

// openEtcd opens etcd's database, if that has everything that etcd has acknowledged.
func (s *settings) openEtcd(ctx context.Context) (*etcdfile.Reader, error) {
	src, err := etcdfile.Open(ctx, filepath.Join(s.etcd, etcddir.Database), etcdfile.OpenOptions{})
	if err != nil {
		return nil, err
	}
	log := filepath.Join(s.etcd, etcddir.Log)
	if dir := s.Cluster.WALDir; dir != "" { // etcd had its log there, if it was told so, too
		files, err := durable.Match(dir, "*.wal")
		if err != nil {
			return nil, errors.Join(err, src.Close())
		}
		if len(files) > 0 {
			log = dir
		}
	}
	switch err := src.CheckWAL(log); {
	case errors.Is(err, etcdfile.ErrNoWAL):
		s.Logger.WithError(err).Warn("if that etcd was killed, its last writes may be missing")
	case err != nil:
		return nil, errors.Join(fmt.Errorf("%w: if etcd was killed, start it again and stop it normally", err), src.Close())
	}
	return src, nil
}

// checkMembers refuses the data of one of several etcds where this server would be alone:
// the others may be a majority that continues without it. kubeadm's first node names only
// itself in --initial-cluster, however many have joined it.
func (s *settings) checkMembers(src *etcdfile.Reader) error {
	if s.Cluster.DiscoverySRV != "" {
		return nil
	}
	nodes, err := s.NodeConfig().Members()
	if err != nil {
		return err
	}
	members, err := src.Members()
	if err != nil || members <= 1 || len(nodes) > 1 {
		return err
	}
	return fmt.Errorf("%w: this etcd is one of %d members, and the others would continue without it: remove the others first, or restore one snapshot on every node", ErrConfig, members)
}

// checkEtcdDefaultDir refuses to start empty next to the data of an etcd that was started
// with the same command line.
func (s *settings) checkEtcdDefaultDir() error {
	if s.etcdDefaultDir == "" || s.etcd != "" || s.place.Directory() == "" {
		return nil
	}
	return registry.CheckBeside(s.place.Directory(), s.etcdDefaultDir)
}
