package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// smallDisk is a small file system in memory that holds a node's data.
type smallDisk struct {
	t    *testing.T
	path string
}

const diskBytes = 160 << 20

func newSmallDisk(t *testing.T, path string) *smallDisk {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root may mount a file system")
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", path, "tmpfs", 0, fmt.Sprintf("size=%d,mode=700", diskBytes)); err != nil {
		t.Skipf("this machine mounts no file system: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(path, syscall.MNT_DETACH) })
	return &smallDisk{t, path}
}

// fill grows another program's file until only this many bytes are free.
func (d *smallDisk) fill(leave int64) {
	d.t.Helper()
	f, err := os.OpenFile(filepath.Join(d.path, "another"), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		d.t.Fatal(err)
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		d.t.Fatal(err)
	}
	for piece := int64(8 << 20); piece >= 4096; {
		var s syscall.Statfs_t
		if err := syscall.Statfs(d.path, &s); err != nil {
			d.t.Fatal(err)
		}
		if free := int64(s.Bavail) * s.Bsize; free-piece < leave {
			piece /= 2
			continue
		}
		err := syscall.Fallocate(int(f.Fd()), 0, size, piece)
		switch {
		case errors.Is(err, syscall.ENOSPC):
			piece /= 2
		case err != nil && !errors.Is(err, syscall.EINTR):
			d.t.Fatal(err)
		case err == nil:
			size += piece
		}
	}
}

// free removes that file.
func (d *smallDisk) free() {
	d.t.Helper()
	if err := os.Remove(filepath.Join(d.path, "another")); err != nil {
		d.t.Fatal(err)
	}
}

// TestFullLeaderStays: a leader with a full disk keeps its role if the action is turned off, or if no disk has space.
// Clients get NOSPACE, until there is space again.
func TestFullLeaderStays(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, disabled := range []string{"full_leader", "none"} {
		t.Run(disabled, func(t *testing.T) {
			t.Parallel()
			var disks []*smallDisk
			c := startClusterWith(t, 3, func(_ int, x *node) {
				disks = append(disks, newSmallDisk(t, filepath.Join(x.Dir, "data")))
				x.AddArgs("--disable-actions=" + disabled)
			})
			harness.Eventually(t, "writes are refused", func() bool {
				leader := c.leader()
				if disabled == "none" {
					for _, x := range c.others(leader) {
						disks[indexOf(c.nodes, x)].fill(4 << 20)
						c.says(x, "NOSPACE")
					}
				}
				disks[indexOf(c.nodes, leader)].fill(4 << 20)
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err := c.others(leader)[0].client.Put(ctx, "alive", "")
				return errors.Is(err, rpctypes.ErrNoSpace)
			})
			for _, x := range c.nodes {
				if !strings.Contains(x.Metrics(), `keelson_automatic_actions_total{action="full_leader"} 0`) {
					t.Errorf("%s has handed the leadership over", x.name)
				}
			}
			for _, disk := range disks {
				disk.fill(diskBytes) // creates the file that free removes
				disk.free()
			}
			c.serve("all disks have room again", c.nodes...)
		})
	}
}

// TestFullDisk fills the disks of one node and then of two while clients race through all
// nodes. With one full disk the cluster still takes writes; with two it takes deletes.
// Once there is space, the nodes catch up without a restart.
func TestFullDisk(t *testing.T) {
	tier.Full(t)
	t.Parallel() // mostly waiting
	var disks []*smallDisk
	c := startClusterWith(t, 3, func(_ int, x *node) {
		disks = append(disks, newSmallDisk(t, filepath.Join(x.Dir, "data")))
	})
	diskOf := func(x *node) *smallDisk { return disks[indexOf(c.nodes, x)] }
	load := c.startLoad(faults.StartLoad(t, testaid.NewRandom(t)), c.nodes...)
	load.Flows("before a disk is full")

	full := c.leader()
	others := c.others(full)
	diskOf(full).fill(0)
	began := time.Now()
	c.churn(others[0])
	c.serve("the disk of the leader is full", others...)
	harness.Eventually(t, "a node with room leads", func() bool { return others[0].leads(t.Context()) || others[1].leads(t.Context()) })
	c.says(full, "NOSPACE")
	harness.Eventually(t, "the action is counted", func() bool { return !strings.Contains(full.Metrics(), `{action="full_leader"} 0`) })
	t.Logf("a full disk of the leader: %v", time.Since(began).Round(time.Millisecond))
	restarted := make(chan error, 1)
	go func() { restarted <- full.TryRestart() }() // it may have to wait for space
	c.serve("a restart of the full node", others...)
	diskOf(full).free()
	if err := <-restarted; err != nil {
		t.Fatal(err)
	}
	c.serve("its disk has room again", c.nodes...)

	harness.Eventually(t, "writes are refused", func() bool {
		for _, x := range c.nodes[:2] { // they free some space now and then
			diskOf(x).fill(4 << 20)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.nodes[2].client.Put(ctx, "alive", "")
		return errors.Is(err, rpctypes.ErrNoSpace)
	})
	if resp, err := c.nodes[2].client.Delete(t.Context(), "churn", clientv3.WithPrefix()); err != nil || resp.Deleted == 0 {
		t.Errorf("a delete while two disks are full: %v, %v", resp, err)
	}
	for _, x := range c.nodes[:2] {
		diskOf(x).free()
	}
	c.serve("all disks have room again", c.nodes...)
	c.quiet()
	c.finish(load, c.nodes...)
	c.fillTogether()
	for _, x := range c.nodes {
		for line := range strings.Lines(string(x.Log())) {
			if strings.Contains(line, "keelson had to stop") {
				t.Errorf("%s has ended: %s", x.name, line)
			}
		}
	}
}

// quiet waits until no node has an alarm.
func (c *cluster) quiet() {
	c.t.Helper()
	harness.Eventually(c.t, "no alarm is left", func() bool {
		return !slices.ContainsFunc(c.nodes, func(x *node) bool {
			status, err := x.status(c.t.Context())
			return err != nil || len(status.Errors) > 0
		})
	})
}

// fillTogether writes until the disks of all nodes are full, and frees space with deletes
// and a compaction.
func (c *cluster) fillTogether() {
	t := c.t
	t.Helper()
	client := c.nodes[0].client
	value := strings.Repeat("x", 256<<10)
	written := 0
	for ; ; written++ {
		if written > diskBytes/len(value) {
			t.Fatal("more is written than the disks have room for")
		}
		ctx, cancel := context.WithTimeout(t.Context(), faults.Patience)
		_, err := client.Put(ctx, fmt.Sprintf("fill/%04d", written), value)
		cancel()
		if errors.Is(err, rpctypes.ErrNoSpace) {
			break
		}
		if err != nil {
			t.Fatalf("put %d: %v", written, err)
		}
	}
	for _, x := range c.nodes {
		if resp, err := x.client.Get(t.Context(), "fill/", clientv3.WithPrefix(), clientv3.WithCountOnly()); err != nil || resp.Count != int64(written) {
			t.Errorf("%s has %v, %v; %d writes were acknowledged", x.name, resp, err, written)
		}
	}
	resp, err := client.Delete(t.Context(), "fill/", clientv3.WithPrefix())
	if err == nil {
		_, err = client.Compact(t.Context(), resp.Header.Revision)
	}
	if err != nil {
		t.Fatalf("a delete and a compaction on full disks: %v", err)
	}
	c.serve(fmt.Sprintf("%d writes have filled all disks, and were deleted,", written), c.nodes...)
	c.quiet()
	c.sameData(c.nodes...)
}

// churn writes more than a node can store without freeing space.
func (c *cluster) churn(through *node) {
	c.t.Helper()
	value := strings.Repeat("x", 256<<10)
	for i := range 160 {
		faults.Retry(c.t, "a put of 256 KiB", func(ctx context.Context) error {
			_, err := through.client.Put(ctx, fmt.Sprint("churn/", i%20), value)
			return err
		})
	}
}

// says waits until the status of x has an error that contains text.
func (c *cluster) says(x *node, text string) {
	c.t.Helper()
	harness.Eventually(c.t, x.name+" says "+text, func() bool {
		status, err := x.status(c.t.Context())
		return err == nil && strings.Contains(strings.Join(status.Errors, " "), text)
	})
}
