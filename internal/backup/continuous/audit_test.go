package continuous

import (
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
)

func TestEmptiedBucketIsFilledAgain(t *testing.T) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	s.put("a", "1")
	s.sync()
	clear(m.objects)
	s.put("b", "2")
	s.audited = time.Time{}
	s.sync()
	s.expect(Query{}, s.live())
}

func TestShutdownRefillsEmptiedBucket(t *testing.T) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	s.put("a", "1")
	s.sync()
	clear(m.objects)
	finish := make(chan struct{})
	close(finish)
	if !s.Shipper.Run(t.Context(), finish) {
		t.Fatal("the shutdown did not ship everything")
	}
	s.expect(Query{}, s.live())
}

// takenOver returns a server that has shipped everything, and has then lost its bucket to another.
func takenOver(t *testing.T) (*server, *memBucket) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	s.put("a", "1")
	s.put("b", "2")
	s.sync()
	diverged := newServer(t, m, "a")
	diverged.put("c", "3")
	diverged.sync()
	return s, m
}

func TestIdleServerNoticesTakeover(t *testing.T) {
	for _, wait := range []func(*server){
		func(s *server) { s.audited = time.Time{} },
		func(s *server) { s.unfenced = s.unfenced.Add(-time.Minute) },
		func(s *server) { s.local = true }, // a directory needs no wait
	} {
		s, _ := takenOver(t)
		wait(s)
		expectError(t, s.flush(), "NOT backed up")
	}
}

func TestShutdownNoticesTakeover(t *testing.T) {
	s, _ := takenOver(t)
	finish := make(chan struct{})
	close(finish)
	if s.Shipper.Run(t.Context(), finish) {
		t.Fatal("the shutdown reports a complete backup")
	}
}

func TestLostFullCopyIsNoReasonToGoBack(t *testing.T) {
	for _, lost := range []string{"t00000002-full-", "t00000002-"} {
		s, m := takenOver(t)
		for _, name := range m.names(lost) {
			delete(m.objects, name)
		}
		_, err := read(t, m, s.Keys, Query{})
		expectError(t, err, "keelson get select it with --timeline")
		s.expect(Query{Timeline: 1}, s.live())
	}
}

// A server that dies before its first full copy must not keep its replacement from starting.
func TestUnfinishedTimelineIsMentioned(t *testing.T) {
	m := newMemBucket()
	s, next := newServer(t, m, "a"), newServer(t, m, "a")
	s.put("a", "1")
	s.sync()
	next.put("b", "2")
	testaid.Must(t, next.flush())
	src, err := read(t, m, s.Keys, Query{})
	testaid.Must(t, err)
	if got := dump(t, src); got != s.live() || len(src.Warnings) != 1 {
		t.Errorf("restored %s with the warnings %q", got, src.Warnings)
	}
}
