package cluster

import (
	"context"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faultdisk"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestHungLeader: the others continue, the node is not ready, and all reports name its disk.
func TestHungLeader(t *testing.T) {
	t.Parallel()
	c := testHungLeader(t, harness.KeelsonBinary(t), harness.KeelsonBinary(t))
	for _, x := range c.nodes {
		awaitHTTP(t, x.Server, "/metrics", http.StatusOK,
			`(?s)etcd_disk_backend_commit_duration_seconds_count [1-9].*etcd_disk_wal_fsync_duration_seconds_count [1-9]`)
	}
}

func TestHungLeaderOfReleasedNodes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	t.Run("one", func(t *testing.T) { testHungLeader(t, harness.KeelsonBinary(t), harness.PreviousBinary(t)) })
	t.Run("both", func(t *testing.T) { testHungLeader(t, harness.PreviousBinary(t), harness.PreviousBinary(t)) })
}

func testHungLeader(t *testing.T, second, third string) *cluster {
	disk := faultdisk.New(t, harness.KeelsonBinary(t))
	c := startClusterOf(t, 3, func(i int) string { return []string{disk.Program, second, third}[i] })
	c.hangLeader(c.nodes[0], disk)
	return c
}

func TestHungLeaderBesideWitness(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	disks := []*faultdisk.Disk{faultdisk.New(t, harness.KeelsonBinary(t)), faultdisk.New(t, harness.KeelsonBinary(t))}
	p := startPair(t, nil, disks[0].Program, disks[1].Program)
	leader := p.leader()
	p.hangLeader(leader, disks[indexOf(p.nodes, leader)])
}

func (c *cluster) makeLeader(to *node) {
	faults.Retry(c.t, "moving the leadership", func(ctx context.Context) error {
		status, err := to.status(ctx)
		if err == nil {
			_, err = c.leader().client.MoveLeader(ctx, status.Header.MemberId)
		}
		return err
	})
}

func (c *cluster) hangLeader(sick *node, disk *faultdisk.Disk) {
	t := c.t
	c.makeLeader(sick)
	load := c.startLoad(faults.StartLoad(t, testaid.NewRandom(t)), c.nodes...)
	load.Flows("before the fault")
	resume := disk.Hang()
	defer resume()
	healthy := c.others(sick)
	awaitHTTP(t, sick.Server, "/readyz/write", http.StatusServiceUnavailable, "its disk does not respond")
	c.serve("a hung disk", healthy...)
	for _, x := range c.nodes {
		awaitHTTP(t, x.Server, "/livez", http.StatusOK, "ok")
	}
	awaitProblem(t, healthy[0].Server, "A write to the disk of "+sick.name+" hangs")
	resume()
	awaitHTTP(t, sick.Server, "/readyz", http.StatusOK, "ok")
	c.finish(load, c.nodes...)
}

func TestHungSingleServer(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	disk := faultdisk.New(t, harness.KeelsonBinary(t))
	s := harness.StartProgram(t, harness.Keelson, disk.Program, "--datastore", "sqlite")
	resume := disk.Hang()
	defer resume()
	if _, err := faults.NewClient(t, s.Endpoint).Put(t.Context(), "key", "value"); err == nil {
		t.Fatal("a write was acknowledged without a sync")
	}
	awaitHTTP(t, s, "/readyz", http.StatusServiceUnavailable, "cannot write: .* its disk")
	awaitHTTP(t, s, "/metrics", http.StatusOK, "keelson_pending_write_seconds [1-9]")
	awaitHTTP(t, s, "/livez", http.StatusOK, "ok")
	awaitProblem(t, s, "cannot write")
	resume()
	awaitHTTP(t, s, "/readyz", http.StatusOK, "ok")
}

// TestLeaderMissesNode: a leader that commits with one follower does not leave the other one out for good.
func TestLeaderMissesNode(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := startCluster(t, 3)
	leader := c.leader()
	bridge := c.others(leader)[0]
	c.block(c.unless(func(a, b *node) bool { return a == bridge || b == bridge }))
	defer c.heal(false)
	harness.Eventually(t, "the node that reaches both others leads", func() bool { return bridge.leads(t.Context()) })
	c.serve("a broken link", c.nodes...)
}

// TestSlowLinkIsNamed delays only the connections to one node, so that it stays in the cluster.
func TestSlowLinkIsNamed(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := startCluster(t, 3)
	leader := c.leader()
	slow := c.others(leader)[0]
	slow.proxy.Delay(120 * time.Millisecond)
	awaitProblem(t, leader.Server, "The network link of "+slow.name+" is slow")
}

func awaitHTTP(t *testing.T, s *harness.Server, path string, code int, pattern string) {
	t.Helper()
	harness.Eventually(t, path+" answers "+pattern, func() bool {
		got, body, err := s.Get(t.Context(), path)
		return err == nil && got == code && regexp.MustCompile(pattern).MatchString(body)
	})
}

func awaitProblem(t *testing.T, via *harness.Server, text string) {
	t.Helper()
	harness.Eventually(t, "the status says: "+text, func() bool {
		out, _ := exec.Command(harness.KeelsonBinary(t), "status", "--endpoints="+via.Endpoint).Output() // a problem makes it fail
		return strings.Contains(string(out), text) && !strings.Contains(string(out), "member remove")
	})
}

// TestBackupsMoveWithLeader: two nodes lose their way to the backup, and the third one takes over.
func TestBackupsMoveWithLeader(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	share, mounts := harness.TempDir(t), harness.TempDir(t)
	mount := func(x *node, target string) {
		path := filepath.Join(mounts, x.name)
		testaid.Must(t, os.Symlink(target, path+".new"))
		testaid.Must(t, os.Rename(path+".new", path))
	}
	c := startClusterWith(t, 3, func(_ int, x *node) {
		mount(x, share)
		x.Program = wrap(t, "KEELSON_CONTINUOUS_BACKUP="+filepath.Join(mounts, x.name, "backup"), x.Program)
	})
	leader := c.leader()
	awaitHTTP(t, leader.Server, "/metrics", http.StatusOK, "keelson_continuous_backup_restorable 1")
	able := c.others(leader)[0]
	for _, x := range c.others(able) {
		mount(x, os.DevNull)
	}
	c.serve("the loss of the share", c.nodes...)
	awaitHTTP(t, able.Server, "/metrics", http.StatusOK, "keelson_continuous_backup_active 1")
	awaitHTTP(t, able.Server, "/metrics", http.StatusOK, "keelson_continuous_backup_uploaded_bytes_total [1-9]")
	awaitProblem(t, able.Server, "handed over lease expiry and backups")
	for _, x := range c.others(able) {
		awaitProblem(t, able.Server, x.name+" could not take over continuous_backup")
		mount(x, share)
	}
	harness.Eventually(t, "the problems clear", func() bool {
		return exec.Command(harness.KeelsonBinary(t), "status", "--endpoints="+able.Endpoint).Run() == nil
	})
}
