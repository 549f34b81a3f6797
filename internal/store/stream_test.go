package store

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// valuesAway has no values while away is set.
type valuesAway struct {
	*memlog.Log
	away atomic.Bool
}

func (l *valuesAway) Values(ctx context.Context, seqs []int64, loan *eventlog.Loan) ([][]byte, error) {
	if l.away.Load() {
		return nil, errors.New("connection refused")
	}
	return l.Log.Values(ctx, seqs, loan)
}

// TestStreamOutlastsOutage: the log goes away after the first chunk.
func TestStreamOutlastsOutage(t *testing.T) {
	const keys, s = 3 * firstChunk, time.Second
	for name, c := range map[string]struct{ outage, deadline, took time.Duration }{
		"a distant deadline":      {300 * s, time.Hour, 300 * s},
		"an early deadline":       {300 * s, 34 * s, 34 * s},
		"no deadline":             {20 * s, 0, 20 * s},
		"no deadline, and no end": {time.Hour, 0, maxChunkWait},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := &memlog.Disk{}
			l := &valuesAway{Log: disk.Open(nil)}
			f := openOn(t, disk, l, Options{CacheBytes: 1, Patient: func() bool { return true }})
			for i := range keys {
				_, err := f.Put(t.Context(), &pb.PutRequest{Key: fmt.Append(nil, "k", i), Value: []byte("v")})
				testaid.Must(t, err)
			}
			ctx, began, got := t.Context(), time.Now(), 0
			if c.deadline > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, c.deadline)
				defer cancel()
			}
			defer time.AfterFunc(c.outage-time.Millisecond, func() { l.away.Store(false) }).Stop()
			err := f.RangeStream(ctx, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}, func(chunk *pb.RangeResponse, pairs Pairs) error {
				chunk.Kvs = pairs.Messages()
				l.away.Store(got == 0)
				got += len(chunk.Kvs)
				return nil
			})
			if took := time.Since(began); took != c.took || (err == nil && got == keys) != (took == c.outage) {
				t.Errorf("%s: %d keys and %v after %v", name, got, err, took)
			}
		})
	}
}
