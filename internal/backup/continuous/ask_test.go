package continuous

import (
	"testing"
	"testing/synctest"
	"time"
)

// The writer is idle on S3. It keeps its backup, and a cluster that has died holds up its recovery only briefly.
func TestAskWriter(t *testing.T) {
	for name, tt := range map[string]struct {
		node, running bool
		within        time.Duration
	}{
		"a running node":          {true, true, slack},
		"a lost node":             {true, false, slack + time.Second},
		"a running single server": {false, true, time.Minute},
		"a lost single server":    {false, false, time.Minute + time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			bucket := newMemBucket()
			writer := newServer(t, bucket, "a")
			writer.Session, writer.Patience, writer.Interval = "session", Patience(bucket), time.Second
			writer.Shared, writer.DataDir = tt.node, t.TempDir()
			writer.put("k", "v")
			writer.sync()
			if tt.running {
				go writer.Shipper.Run(t.Context(), make(chan struct{}))
			}
			for range 2 { // as with a dry run first
				began := time.Now()
				_, running, err := AskWriter(t.Context(), bucket)
				if err != nil || running != tt.running || time.Since(began) > tt.within {
					t.Errorf("%s: running is %t after %v: %v", name, running, time.Since(began), err)
				}
			}
			writer.expectReasons(reasonFirst)
		})
	}
}
