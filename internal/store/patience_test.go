package store

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
)

// putWithin has no deadline if limit is 0.
func (f *fixture) putWithin(t *testing.T, limit time.Duration, key string) error {
	ctx := t.Context()
	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	_, err := f.Put(ctx, &pb.PutRequest{Key: []byte(key)})
	return err
}

// TestPatientWrite: while the committer hangs for 20 s, only a write with a deadline outlasts RequestTimeout. One that
// has given up is dropped.
func TestPatientWrite(t *testing.T) {
	always, never := func() bool { return true }, func() bool { return false }
	for name, c := range map[string]struct {
		patient  func() bool
		deadline time.Duration
		want     error
	}{
		"a deadline":       {always, 34 * time.Second, nil},
		"a short deadline": {always, time.Second, context.DeadlineExceeded},
		"no deadline":      {always, 0, ErrTimeout},
		"no leader":        {never, 34 * time.Second, ErrTimeout},
		"a fixed timeout":  {nil, 34 * time.Second, ErrTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := open(t, &memlog.Disk{}, Options{RequestTimeout: 7 * time.Second, Patient: c.patient})
			time.AfterFunc(20*time.Second, stall(f.Store))
			err := f.putWithin(t, c.deadline, "k")
			time.Sleep(time.Minute)
			if !errors.Is(err, c.want) || (f.Keys() == 1) != (c.want == nil) {
				t.Errorf("%s: %v, and %d keys", name, err, f.Keys())
			}
		})
	}
}

func TestPatientWriteWaitsForLazySync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		synced := time.Now().Add(20 * time.Second)
		sync := func(ctx context.Context, _ eventlog.Position) error {
			select {
			case <-time.After(time.Until(synced)):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		f := open(t, &memlog.Disk{}, Options{RequestTimeout: 7 * time.Second, Patient: func() bool { return true }, Sync: sync})
		if err := f.putWithin(t, 34*time.Second, "k"); err != nil || time.Now().Before(synced) {
			t.Errorf("%v, %v before the sync", err, time.Until(synced))
		}
	})
}

// awayLog cannot be read while away is set.
type awayLog struct {
	*memlog.Log
	away atomic.Bool
}

func (l *awayLog) Tail(ctx context.Context, after eventlog.Position, limit int) ([]eventlog.Batch, error) {
	if l.away.Load() {
		return nil, errors.New("connection refused")
	}
	return l.Log.Tail(ctx, after, limit)
}

// TestCommitInFlightOutlastsOutage: a write whose answer was lost is applied once, as soon as the log is back.
func TestCommitInFlightOutlastsOutage(t *testing.T) {
	for _, fault := range []memlog.Fault{memlog.FailUnpersisted, memlog.FailPersisted} {
		synctest.Test(t, func(t *testing.T) {
			const outage = 20 * time.Second
			disk := &memlog.Disk{}
			l := &awayLog{Log: disk.Open(nil)}
			f := openOn(t, disk, l, Options{RequestTimeout: 7 * time.Second, Patient: func() bool { return true }})
			synctest.Wait()
			l.InjectFault(fault)
			l.away.Store(true)
			time.AfterFunc(outage, func() { l.away.Store(false) })
			began := time.Now()
			err := f.putWithin(t, 34*time.Second, "k")
			if took := time.Since(began); err != nil || f.Position() != 1 || took < outage || took > outage+lastResolvePause {
				t.Errorf("fault %d: %v after %v, at position %d", fault, err, took, f.Position())
			}
		})
	}
}
