package continuous

import "testing"

// stopStandby stops a server that has the same log and never leads.
func (s *server) stopStandby(bucket Bucket) (complete bool) {
	opt := s.Options
	opt.Bucket, opt.Metrics, opt.Shared = bucket, NewMetrics(), true
	opt.Leads = func() (bool, error) { return false, nil }
	finish := make(chan struct{})
	close(finish)
	return NewShipper(opt).Run(s.Context(), finish)
}

func TestStandbyShipsWhatNobodyElseDoes(t *testing.T) {
	t.Parallel()
	bucket := newMemBucket()
	s := newServer(t, bucket, "a")
	s.put("a", "1")
	if s.stopStandby(bucket) {
		t.Error("complete without a backup")
	}
	s.sync()
	s.put("/registry/leases/a", "1")
	if !s.stopStandby(bucket) || len(bucket.names("writer-")) != 1 {
		t.Errorf("without urgent changes: incomplete, or a needless claim among %q", bucket.names("writer-"))
	}
	s.put("b", "1")
	if s.stopStandby(&faulty{Bucket: bucket, crash: true}) {
		t.Error("complete although the storage fails")
	}
	if !s.stopStandby(bucket) {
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
