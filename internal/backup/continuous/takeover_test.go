package continuous

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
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
