package store

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// slowDeletion leaves other servers the time to read what it deletes.
type slowDeletion struct{ *memlog.Log }

func (l slowDeletion) Compact(ctx context.Context, seqs []int64) error {
	time.Sleep(1500 * time.Millisecond)
	return l.Log.Compact(ctx, seqs)
}

// noise describes clients that each rewrite one key.
type noise struct {
	sizes   []int // of each client's value
	pause   time.Duration
	servers int
	disk    bool // the disk is the limit, not the quota
	deletes bool // the key is deleted after each put
}

func (n noise) write(ctx context.Context, f *fixture, client int) {
	key := fmt.Sprint("noisy", client)
	put := putOp(key, strings.Repeat("x", n.sizes[client]))
	for ctx.Err() == nil {
		var err error
		if n.deletes {
			_, err = f.Put(ctx, put.GetRequestPut())
			f.delete(key, "")
		} else {
			_, err = f.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{put}})
		}
		if err != nil && ctx.Err() == nil {
			f.t.Error(err)
		}
		time.Sleep(n.pause)
	}
}

func TestCompactEarlyKeepsRecentRevisions(t *testing.T) {
	const mb = 1 << 20
	for name, n := range map[string]noise{
		"disk":          {sizes: []int{mb}, pause: time.Second / 2, disk: true},
		"quota":         {sizes: []int{mb}, pause: time.Second / 20},
		"medium values": {sizes: []int{20 << 10}, pause: time.Second / 200},
		"many clients":  {sizes: []int{mb, mb, mb, mb, mb, mb, mb, mb}, pause: time.Second / 2, disk: true},
		"mixed sizes":   {sizes: []int{mb, mb / 4, mb / 16}, pause: time.Second / 10, disk: true},
		"three servers": {sizes: []int{mb / 4, mb / 4, mb / 4}, pause: time.Second / 10, servers: 3},
		"deletes":       {sizes: []int{mb / 2}, pause: time.Second / 10, deletes: true},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "disk" {
				tier.Full(t)
			}
			synctest.Test(t, n.check)
		})
	}
}

func (n noise) check(t *testing.T) {
	const capacity = 24 << 20
	disk, opt := &memlog.Disk{}, Options{CompactEarly: true, QuotaBytes: capacity}
	if n.disk {
		opt.QuotaBytes = 0
	}
	f := openOn(t, disk, slowDeletion{disk.Open(nil)}, opt)
	if n.disk {
		f.SetDiskAllowance(capacity)
	}
	servers := []*fixture{f}
	for len(servers) < n.servers {
		servers = append(servers, openOn(t, disk, slowDeletion{disk.Open(nil)}, opt))
	}
	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for i := range n.sizes {
		clients.Go(func() { n.write(ctx, servers[i%len(servers)], i) })
	}
	var revisions []int64
	for second := range 100 {
		began := time.Now()
		f.put("pod", strings.Repeat("x", 6000))
		revisions = append(revisions, f.put("lease", strings.Repeat("x", 1000)))
		if took := time.Since(began); took > 50*time.Millisecond {
			t.Fatalf("second %d: quiet clients waited for %v", second, took)
		}
		for _, s := range servers {
			testaid.Must(t, s.Fence(ctx))
		}
		st := f.current()
		if st.compacted > revisions[max(second-30, 0)] {
			t.Fatalf("second %d: a revision of the last 30 s is compacted", second)
		}
		if old := st.keys.Size() - st.liveBytes; old > capacity {
			t.Fatalf("second %d: old versions take %d bytes", second, old)
		}
		time.Sleep(time.Second)
	}
	if f.current().compacted < revisions[50] {
		t.Error("the noisy clients hardly get to write")
	}
}

// TestCompactEarlyWithSmallWrites: they never wait, so recent revisions give way.
func TestCompactEarlyWithSmallWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const quota = 5 << 20
		f, began := open(t, &memlog.Disk{}, Options{CompactEarly: true, QuotaBytes: quota}), time.Now()
		for i := range 4000 {
			f.put(fmt.Sprint(i%50), strings.Repeat("x", 1500))
			synctest.Wait()
		}
		if size := f.current().keys.Size(); size > quota || time.Since(began) > 0 {
			t.Errorf("%d bytes after %v", size, time.Since(began))
		}

		f.put("large", strings.Repeat("x", 100<<10))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second/10)
		defer cancel()
		if _, err := f.Put(ctx, &pb.PutRequest{Key: []byte("late"), Value: make([]byte, 100<<10)}); err == nil {
			t.Error("a second large write did not wait")
		}
		synctest.Wait()
		if f.list(&pb.RangeRequest{Key: []byte("late")}).Count > 0 {
			t.Error("a write took effect although its client gave up while it waited")
		}
	})
}
