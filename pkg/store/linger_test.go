package store

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/eventlog/memlog"
)

const roundTrip = 10 * time.Millisecond

type quorumLog struct{ eventlog.Log }

func (l quorumLog) Append(ctx context.Context, b *eventlog.Batch) error {
	time.Sleep(roundTrip)
	return l.Log.Append(ctx, b)
}

// Busy clients that return just after a commit would otherwise form two groups, which wait for each other.
func TestLeaderLingers(t *testing.T) {
	for _, forwarded := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			const writes = 20
			disk := new(memlog.Disk)
			f, began := openOn(t, disk, quorumLog{disk.Open(nil)}, Options{Forwarded: forwarded}), time.Now()
			var clients sync.WaitGroup
			for i := range 4 {
				clients.Go(func() {
					for range writes {
						time.Sleep(time.Duration(i+1) * roundTrip / 100)
						if _, err := f.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}); err != nil {
							t.Error(err)
						}
					}
				})
			}
			clients.Wait()
			if each := time.Since(began) / writes; (each < roundTrip*5/4) != forwarded {
				t.Errorf("forwarded %v: a write takes %v", forwarded, each)
			}
		})
	}
}
