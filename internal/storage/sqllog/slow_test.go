package sqllog_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/sqllog/heartbeat"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

func liftLimit(t *testing.T) {
	heartbeat.SetLimit(time.Hour)
	t.Cleanup(func() { heartbeat.SetLimit(0) })
}

func (p *pair) putLarge(t *testing.T, size int) {
	t.Helper()
	b := putsAt(p.head, "large")
	b.Records[0].Value = make([]byte, size)
	testaid.Must(t, p.survivor.Append(t.Context(), b))
	p.head = headOf(b)
}

// TestTricklingTransfer: a transfer that is never silent still loses the lock.
func TestTricklingTransfer(t *testing.T) {
	tier.Full(t)
	liftLimit(t)
	eachDeployment(t, func(t *testing.T, d database) {
		t.Parallel()
		var p *pair
		var r *relay
		testaid.Eventually(t, "the transfer begins before a busy machine has cost it the lock", func() bool {
			p = newPair(t, d.fresh())
			r = newRelay(t, p.url(p.name))
			return transfer{sending: true, size: 1 << 20}.start(t, p, r) != nil
		})
		r.throttle(200*time.Millisecond, func() {})
		close(r.resume)
		testaid.Must(t, p.put(t.Context(), p.survivor)) // it would be stale after the transfer
	})
}

// TestSlowUpload: the link carries each piece of a large message only after another instance has written. So
// an upload under the lock cannot finish, and a plain append always loses.
func TestSlowUpload(t *testing.T) {
	liftLimit(t)
	eachDeployment(t, func(t *testing.T, d database) {
		t.Parallel()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		busy, slow := d.startDistant(t, func() {}), d.startDistant(t, func() {})
		slow.link.throttle(50*time.Millisecond, func() { _ = busy.put(ctx, "busy", 1) })
		large := make([]byte, 30<<10)
		_, _ = rand.Read(large) // it never fails
		values, txn := [][]byte{[]byte("small"), large, {}, large[1:], large}, &pb.TxnRequest{}
		for i, value := range values {
			put := &pb.PutRequest{Key: fmt.Append(nil, i), Value: value}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		_, err := slow.store.Txn(ctx, txn)
		testaid.Must(t, err)
		for i, value := range values {
			got, err := busy.store.Range(ctx, &pb.RangeRequest{Key: fmt.Append(nil, i)})
			if err != nil || len(got.Kvs) != 1 || !bytes.Equal(got.Kvs[0].Value, value) {
				t.Errorf("value %d has not arrived intact: %v", i, err)
			}
		}
	})
}

// TestUnusedStagedValue: a value that the database would refuse does not fail the batch after its own.
func TestUnusedStagedValue(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	p := newPair(t, sharedServer(t, "postgres").fresh())
	r := newRelay(t, withParams(p.url(p.name), "temp_file_limit", "0", "work_mem", "64kB"))
	slow, large := p.load(t, r.url, sharedtest.Quiet()), putsAt(p.head, "large")
	large.Records[0].Value = make([]byte, 128<<10)
	p.putLarge(t, 1)
	r.throttle(25*time.Millisecond, func() {})
	if err := slow.Append(t.Context(), large); !errors.Is(err, eventlog.ErrStale) {
		t.Fatal(err)
	}
	if err := putInTurn(t.Context(), slow, 1, "small", nil); errors.Is(err, eventlog.ErrRejected) {
		t.Error(err)
	}
}

// TestSlowDownload: an instance that knows its link reads large batches outside its turn, and small ones within.
func TestSlowDownload(t *testing.T) {
	t.Parallel()
	eachDeployment(t, func(t *testing.T, d database) {
		t.Parallel()
		p, r := newPair(t, d), newRelay(t, d.url(d.name))
		slow := d.load(t, r.url, sharedtest.Quiet())
		var pieces atomic.Int64
		r.throttle(50*time.Millisecond, func() { pieces.Add(1) })
		p.putLarge(t, 64<<10)
		keysOf(t, slow)
		p.putLarge(t, 64<<10)
		pieces.Store(0)
		if err := putInTurn(t.Context(), slow, 2, "early", nil); !errors.Is(err, eventlog.ErrStale) || pieces.Load() > 2 {
			t.Fatalf("the turn has read %d pieces: %v", pieces.Load(), err)
		}
		p.putLarge(t, 100)
		testaid.Eventually(t, "it gets its turn", func() bool { return putInTurn(t.Context(), slow, 3, "late", nil) == nil })
	})
}

// TestBacklogOnThinLink: an instance catches up although that takes longer than the timeout of a call.
func TestBacklogOnThinLink(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	eachDatabase(t, func(t *testing.T, d database) {
		t.Parallel()
		p, r := newPair(t, d), newRelay(t, d.url(d.name))
		var slow eventlog.Log
		retryUntil(t, func() (err error) {
			if d.pg != nil {
				slow, err = postgres.Open(t.Context(), postgres.Options{URL: r.url, Logger: sharedtest.Quiet()})
			} else {
				slow, err = mysql.Open(t.Context(), mysql.Options{URL: r.url, Logger: sharedtest.Quiet()})
			}
			return err
		})
		defer slow.Close()
		sharedtest.Load(t, slow)
		for range 70 {
			p.putLarge(t, 16<<10)
		}
		r.throttle(50*time.Millisecond, func() {})
		for try := 0; ; try++ {
			batches, err := slow.Tail(t.Context(), 1, 1000)
			if len(batches) == 70 {
				break
			}
			if try == 5 {
				t.Fatalf("%d batches: %v", len(batches), err)
			}
		}
	})
}

// TestSlowHolderRests: an instance whose turns are slow leaves the lock free most of the time.
func TestSlowHolderRests(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	eachDeployment(t, func(t *testing.T, d database) {
		t.Parallel()
		const turns, hold = 10, 200 * time.Millisecond
		slow, began := d.load(t, d.url(d.name), sharedtest.Quiet()), time.Now()
		for range turns {
			testaid.Eventually(t, "it gets its turn", func() bool {
				return putInTurn(t.Context(), slow, 0, "k", func() { time.Sleep(hold) }) == nil
			})
		}
		if took := time.Since(began); took < 3*turns*hold {
			t.Errorf("it held the lock for %v of %v", turns*hold, took)
		}
	})
}

// TestStuckReader: an instance that can report, but never reads the log, does not hold back compaction for good.
func TestStuckReader(t *testing.T) {
	tier.Full(t)
	shortenLimit(t)
	d := sharedServer(t, "postgres").fresh()
	stuck, p := d.load(t, d.url(d.name), sharedtest.Quiet()), newPair(t, d)
	_, err := stuck.Head(t.Context())
	testaid.Must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	testaid.Must(t, p.survivor.Compact(ctx, []int64{1}))
}

// TestFrozenReload: an instance that locks the head to look for lost commits has no more time than a turn.
func TestFrozenReload(t *testing.T) {
	tier.Full(t)
	liftLimit(t)
	eachDatabase(t, func(t *testing.T, d database) {
		t.Parallel()
		p, r := newPair(t, d), newRelay(t, d.url(d.name))
		log := d.load(t, r.url, sharedtest.Quiet())
		testaid.Must(t, log.Close())
		var err error
		if d.pg != nil {
			log, err = log.(*postgres.Log).Reopen(t.Context())
		} else {
			log, err = log.(*mysql.Log).Reopen(t.Context())
		}
		testaid.Must(t, err)
		r.words.Store(new(pick(d, "id = 1 FOR UPDATE", "seq = 0 FOR UPDATE")))
		var loading sync.WaitGroup
		t.Cleanup(loading.Wait)
		loading.Go(func() {
			defer log.Close()
			_, _ = log.Load(t.Context(), func(*eventlog.Record) error { return nil }) // the relay cuts it off
		})
		<-r.cut
		testaid.Must(t, p.put(t.Context(), p.survivor))
	})
}

func TestSlowHolderIsReported(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	eachDeployment(t, func(t *testing.T, d database) {
		t.Parallel()
		log := d.load(t, d.url(d.name), sharedtest.Quiet())
		self := log.(driver.SharedLog).LessorRole()
		if self.Slow() {
			t.Error("a new instance is slow")
		}
		testaid.Eventually(t, "it knows that it is slow", func() bool {
			_ = putInTurn(t.Context(), log, 0, "k", func() { time.Sleep(800 * time.Millisecond) }) // a busy machine may cut it short
			return self.Slow()
		})
	})
}

// TestLargeRequest: one revision takes longer to send than a turn lasts, while another instance keeps writing.
func TestLargeRequest(t *testing.T) {
	tier.Full(t)
	eachDeployment(t, func(t *testing.T, d database) {
		t.Parallel()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		busy := d.startDistant(t, func() {})
		slow := d.startDistant(t, func() { _ = busy.put(ctx, "busy", 1) })
		const keys = 600
		var fill pb.TxnRequest
		for i := range keys {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "event/%0400d", i)}
			fill.Success = append(fill.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		_, err := busy.store.Txn(ctx, &fill)
		testaid.Must(t, err)
		testaid.Must(t, slow.store.Fence(ctx))
		slow.link.throttle(100*time.Millisecond, func() {}) // 3 to 4 s for the keys
		var writing sync.WaitGroup
		defer writing.Wait()
		defer cancel()
		writing.Go(func() {
			for jobs.Sleep(ctx, 200*time.Millisecond) {
				_ = busy.put(ctx, "busy", 1) // it may time out behind the large request
			}
		})
		resp, err := slow.store.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("event/"), RangeEnd: []byte("event0")})
		if err != nil || resp.Deleted != keys {
			t.Errorf("%d keys were deleted: %v", resp.GetDeleted(), err)
		}
	})
}

// TestLongQueue: after one call has timed out behind slow commits, the next ones keep their place for longer.
func TestLongQueue(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	eachDatabase(t, func(t *testing.T, d database) {
		t.Parallel()
		var log eventlog.Log
		retryUntil(t, func() (err error) { // with the default timeout
			if d.pg != nil {
				log, err = postgres.Open(t.Context(), postgres.Options{URL: d.url(d.name), Logger: sharedtest.Quiet()})
			} else {
				log, err = mysql.Open(t.Context(), mysql.Options{URL: d.url(d.name), Logger: sharedtest.Quiet()})
			}
			return err
		})
		defer log.Close()
		sharedtest.Load(t, log)
		tx, err := d.admin.Begin()
		testaid.Must(t, err)
		defer func() { _ = tx.Rollback() }()
		_, err = tx.Exec(d.expand(pick(d, "SELECT 1 FROM NAME.head FOR UPDATE", "SELECT 1 FROM NAME.keelson_log WHERE seq = 0 FOR UPDATE")))
		testaid.Must(t, err)
		if err := putInTurn(t.Context(), log, 0, "first", nil); !errors.Is(err, driver.ErrUnavailable) {
			t.Fatalf("the first call: %v", err)
		}
		defer time.AfterFunc(7*time.Second, func() { _ = tx.Commit() }).Stop() // the turn shows a failure
		testaid.Must(t, putInTurn(t.Context(), log, 0, "second", nil))
	})
}
