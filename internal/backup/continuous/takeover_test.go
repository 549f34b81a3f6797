package continuous

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/testaid"
)

// A server on another machine has a diverged copy of the data, and the writer is idle on S3.
func TestTakeoverAsksWriter(t *testing.T) {
	for state, want := range map[string]struct{ waits, takes bool }{"running": {true, false}, "crashed": {true, true}, "stopped": {false, true}} {
		synctest.Test(t, func(t *testing.T) {
			bucket := newMemBucket()
			writer, other := newServer(t, bucket, "a"), newServer(t, bucket, "a")
			for i, s := range []*server{writer, other} {
				s.Session, s.Patience, s.Interval = fmt.Sprint(i), Patience(bucket), time.Second
				s.put("k", s.Session)
			}
			writer.sync()
			if finish := make(chan struct{}); state != "crashed" {
				if state == "stopped" {
					close(finish)
				}
				go writer.Shipper.Run(t.Context(), finish)
				<-time.After(2 * time.Second)
			}
			began := time.Now()
			err := other.flush()
			if (err == nil) != want.takes || (time.Since(began) > 0) != want.waits {
				t.Errorf("%s: %v after %v", state, err, time.Since(began))
			}
			if !want.takes {
				expectError(t, err, "another running server")
				writer.expectReasons(reasonFirst)
			}
		})
	}
}

// A node that was recovered by mistake has the name of its old cluster's data, but not that cluster's log.
func TestRecoveredNodeAsksWriter(t *testing.T) {
	testNodeAsksWriter(t, func(t *testing.T, s *server) {
		revision, _ := s.Store.Revision()
		testaid.Must(t, s.Store.Raise(t.Context(), revision, bump.Survivor))
	})
}

// TestOnlyMemberAsksWriter: it has no peers, so a writer elsewhere may be the original of which it is a clone.
func TestOnlyMemberAsksWriter(t *testing.T) {
	testNodeAsksWriter(t, func(_ *testing.T, s *server) { s.Alone = func() bool { return true } })
}

func testNodeAsksWriter(t *testing.T, separate func(*testing.T, *server)) {
	for _, running := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			bucket := newMemBucket()
			leader, node := newServer(t, bucket, "a"), newServer(t, bucket, "a")
			for i, s := range []*server{leader, node} {
				s.Session, s.Patience, s.Interval = fmt.Sprint(i), Patience(bucket), time.Second
				s.Shared, s.DataDir = true, t.TempDir()
				s.put("k", s.Session)
			}
			separate(t, node)
			leader.sync()
			if running {
				go leader.Shipper.Run(t.Context(), nil)
			}
			began := time.Now()
			err := node.flush()
			if (err != nil) != running || time.Since(began) > slack {
				t.Errorf("beside a leader that runs (%v): %v after %v", running, err, time.Since(began))
			}
			if running {
				expectError(t, err, "another running server")
				leader.put("later", "")
				<-time.After(time.Minute)
				leader.expectReasons(reasonFirst)
				leader.expect(Query{}, leader.live())
			}
		})
	}
}
