package continuous

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
)

// stopOffDuty stops a server that has the same log and never leads.
func (s *server) stopOffDuty(bucket objstore.Bucket) (complete bool) {
	opt := s.Options
	opt.Bucket, opt.Metrics, opt.Shared = bucket, NewMetrics(nil), true
	opt.Leads = func() (bool, error) { return false, nil }
	finish := make(chan struct{})
	close(finish)
	return NewShipper(opt).Run(s.Context(), finish)
}

func TestOffDutyServerShipsWhatNobodyElseDoes(t *testing.T) {
	t.Parallel()
	bucket := newMemBucket()
	s := newServer(t, bucket, "a")
	s.put("a", "1")
	if s.stopOffDuty(bucket) {
		t.Error("complete without a backup")
	}
	s.sync()
	s.put("/registry/leases/a", "1")
	if !s.stopOffDuty(bucket) || len(bucket.names("writer-")) != 1 {
		t.Errorf("without urgent changes: incomplete, or a needless claim among %q", bucket.names("writer-"))
	}
	s.put("b", "1")
	if s.stopOffDuty(&faulty{Bucket: bucket, crash: true}) {
		t.Error("complete although the storage fails")
	}
	if !s.stopOffDuty(bucket) {
		t.Error("incomplete although the storage works")
	}
	s.expect(Query{}, s.live())

	// A leader that was merely slow continues the timeline.
	s.put("c", "1")
	_ = s.flush() // finds the other claim
	s.sync()
	s.expect(Query{}, s.live())
	s.expectReasons(reasonFirst)
}

func TestOffDutyServerReportsIdleLeader(t *testing.T) {
	t.Parallel()
	s := newServer(t, newMemBucket(), "a")
	// watch runs a server that does not lead for many checks.
	watch := func() (complains bool) {
		logger, hook := test.NewNullLogger()
		var checks atomic.Int64
		opt := s.Options
		opt.Metrics, opt.Shared, opt.Log, opt.Interval = NewMetrics(nil), true, logrus.NewEntry(logger), time.Hour
		opt.Leads = func() (bool, error) { checks.Add(1); return false, nil }
		other := NewShipper(opt)
		other.offDutyPause = time.Millisecond
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan bool)
		go func() { done <- other.Run(ctx, nil) }()
		testaid.Eventually(t, "the other server checks", func() bool { return checks.Load() > 50 })
		cancel()
		<-done
		return hook.LastEntry() != nil && strings.Contains(hook.LastEntry().Message, "the same --continuous-backup")
	}
	for _, key := range []string{"without a backup", "after the leader has stopped shipping"} {
		if s.put(key, ""); !watch() {
			t.Errorf("no error %s", key)
		}
		if s.sync(); watch() {
			t.Error("an error although the leader has shipped everything")
		}
	}
}

func TestLosingLeadershipIsNoRecovery(t *testing.T) {
	t.Parallel()
	s := newServer(t, &faulty{Bucket: newMemBucket(), crash: true}, "a")
	logger, hook := test.NewNullLogger()
	logged := func(text string) bool {
		return slices.ContainsFunc(hook.AllEntries(), func(e *logrus.Entry) bool { return strings.Contains(e.Message, text) })
	}
	opt := s.Options
	opt.Metrics, opt.Log = NewMetrics(nil), logrus.NewEntry(logger)
	opt.Leads = func() (bool, error) { return !logged("the continuous backup fails"), nil }
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan bool)
	go func() { done <- NewShipper(opt).Run(ctx, nil) }()
	testaid.Eventually(t, "the server reports the change", func() bool { return logged("no longer writes") || logged("stopped failing") })
	cancel()
	if <-done; logged("stopped failing") {
		t.Error("a recovery although nothing was shipped")
	}
}
