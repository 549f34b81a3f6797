package cluster_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/embedtest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestSecondRestoreOfSnapshot: the nodes restore into empty directories, so none knows of the first restore.
// A watch that resumes before the second cluster has a leader must still learn that it has to list again.
func TestSecondRestoreOfSnapshot(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	original, file := newMachines(t, 1)[0], filepath.Join(t.TempDir(), "backup.db")
	original.start().serves().put("/registry/pods/a")
	keelson(t, "snapshot", "save", "--endpoints="+original.cfg.ListenClientURLs[0], file)
	original.halt()

	dir, ctx := testaid.ShortDir(t), testaid.Context(t)
	restore := func(i int) (*embed.Server, *clientv3.Client) {
		cfg := embedtest.Config(dir, i, 0, 1)
		cfg.Logger = testaid.NoLog()
		testaid.Must(t, os.RemoveAll(cfg.DataDir))
		keelson(t, "snapshot", "restore", file, "--data-dir="+cfg.DataDir, "--name="+cfg.Name, "--initial-cluster="+cfg.Cluster.InitialCluster)
		s, err := embed.Start(ctx, cfg)
		testaid.Must(t, err)
		t.Cleanup(func() { _ = s.Close() })
		return s, etcdtest.Connect(t, clientv3.Config{Endpoints: s.Endpoints()})
	}
	write := func(c *clientv3.Client) (revision int64) {
		testaid.Eventually(t, "the restore is complete", func() bool {
			found, err := c.Get(ctx, bump.Key)
			return err == nil && found.Count == 0
		})
		put, err := c.Put(ctx, "/registry/pods/b", "v")
		testaid.Must(t, err)
		return put.Header.Revision
	}
	a, client := restore(0)
	b, _ := restore(1)
	seen := write(client)
	testaid.Must(t, errors.Join(a.Close(), b.Close()))

	_, client = restore(0)
	resumed := client.Watch(ctx, "/registry/", clientv3.WithPrefix(), clientv3.WithRev(seen+1), clientv3.WithCreatedNotify())
	<-resumed
	restore(1)
	if again := write(client); again <= seen {
		t.Fatalf("revision %d follows %d", again, seen)
	}
	if got := <-resumed; !errors.Is(got.Err(), rpctypes.ErrCompacted) {
		t.Errorf("the resumed watch gets %v, %v", got.Events, got.Err())
	}
}
