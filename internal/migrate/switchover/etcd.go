package switchover

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"time"

	bolt "go.etcd.io/bbolt"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
	"github.com/keelson-io/keelson/internal/storage/etcddir"
)

// openEtcd fails while etcd runs.
func openEtcd(file string) (*bolt.DB, error) {
	return bolt.Open(file, 0, &bolt.Options{ReadOnly: true, Timeout: time.Millisecond})
}

func (p *Plan) checkEtcdStopped() error {
	db, err := openEtcd(filepath.Join(p.Old, etcddir.Database))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return db.Close()
}

// checkMembers finds members of etcd that are not labeled nodes.
func (p *Plan) checkMembers(ctx context.Context) error {
	if !p.Etcd {
		return nil
	}
	db, err := etcdfile.Open(ctx, filepath.Join(p.Old, etcddir.Database), etcdfile.OpenOptions{})
	if err != nil {
		return err
	}
	members, err := db.Members()
	if members > 1 {
		err = ErrSeveral.Errorf("etcd has %d members", members)
	}
	return errors.Join(err, db.Close())
}

func (p *Plan) exportFile() string { return filepath.Join(p.Old, "keelson-export.db") }

// exportToEtcd replaces the database of the stopped member, and keeps its write-ahead log, which
// the import has found to be fully applied. This needs no etcdutl, which nodes rarely have.
func (p *Plan) exportToEtcd(ctx context.Context) error {
	file := p.exportFile()
	defer func() { _ = os.Remove(file) }()
	if err := p.ExecAll(ctx, []string{"keelson", "export", "--force", "--from=" + p.DataDir, "--to=" + file}); err != nil {
		return err
	}
	if err := p.checkExport(ctx); err != nil {
		return err
	}
	if err := copyIdentity(filepath.Join(p.Old, etcddir.Database), file); err != nil {
		return err
	}
	if err := p.ExecAll(ctx, []string{"keelson", "verify", "--skip-hash-check", p.DataDir, file}); err != nil {
		return err
	}
	return rename(file, filepath.Join(p.Old, etcddir.Database))
}

// copyIdentity gives a snapshot the old member's cluster, storage version and position in the log, and any further buckets.
func copyIdentity(member, file string, buckets ...string) error {
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	if err := os.Truncate(file, info.Size()-sha256.Size); err != nil {
		return err
	}
	old, err := openEtcd(member)
	if err != nil {
		return err
	}
	defer func() { _ = old.Close() }()
	db, err := bolt.Open(file, 0, nil)
	if err != nil {
		return err
	}
	return errors.Join(old.View(func(from *bolt.Tx) error {
		return db.Update(func(to *bolt.Tx) (err error) {
			for _, text := range append(buckets, "cluster", "members", "members_removed") {
				name := []byte(text)
				err = cmp.Or(err, to.DeleteBucket(name))
				bucket, createErr := to.CreateBucket(name)
				if err = cmp.Or(err, createErr); err == nil && from.Bucket(name) != nil {
					err = from.Bucket(name).ForEach(bucket.Put)
				}
			}
			meta := []byte("meta")
			for _, key := range []string{"consistent_index", "term", "confState", "storageVersion"} {
				err = cmp.Or(err, to.Bucket(meta).Delete([]byte(key)))
				if value := from.Bucket(meta).Get([]byte(key)); value != nil {
					err = cmp.Or(err, to.Bucket(meta).Put([]byte(key), value))
				}
			}
			return err
		})
	}), db.Close())
}

// TruncatedLogIndex is the Raft index by which etcd 3.5 has dropped the start of its log, with the settings of kubeadm and k3s.
const TruncatedLogIndex = 10_100

// truncateLog advances the log of a young etcd with requests that change nothing. The log lacks keelson's writes, and
// as long as it is whole, a new member replays it instead of copying the database.
func (p *Plan) truncateLog(ctx context.Context) (err error) {
	const batch = 500
	retries := 5 // the API servers are starting, so etcd may be slow
	etcd := p.distribution().localEtcd()
	for index := uint64(0); index < TruncatedLogIndex && err == nil; {
		err = p.connect(ctx, &etcd, func(ctx context.Context, s store) error {
			var requests errgroup.Group
			for range batch {
				requests.Go(func() error {
					_, err := s.AlarmList(ctx)
					return err
				})
			}
			status, err := s.Status(ctx, etcd.Endpoint)
			if err == nil {
				index = status.RaftIndex
			}
			return cmp.Or(requests.Wait(), err)
		})
		if errors.Is(err, context.DeadlineExceeded) && retries > 0 {
			err, retries = nil, retries-1
		}
	}
	return err
}
