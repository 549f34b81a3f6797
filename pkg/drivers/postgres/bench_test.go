package postgres_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
)

// BenchmarkNotify appends batches of one record alternately with and without a
// notification. The difference of the medians is the cost of a notification.
func BenchmarkNotify(b *testing.B) {
	log := suite.Opened(b, b.Name())
	suite.Opened(b, b.Name())
	if err := log.Report(); err != nil { // notices the other instance
		b.Fatal(err)
	}
	head := eventlog.Head{}
	var took [2][]time.Duration
	for n := 0; b.Loop(); n++ {
		log.Mute(n%2 == 0)
		batch := sharedtest.Puts(head, 1)
		start := time.Now()
		if err := log.Append(context.Background(), &batch); err != nil {
			b.Fatal(err)
		}
		took[n%2] = append(took[n%2], time.Since(start))
		head = eventlog.Head{Position: head.Position + 1, Seq: head.Seq + 1, Revision: head.Revision + 1}
	}
	for n, unit := range []string{"µs-without", "µs-with"} {
		if len(took[n]) > 0 {
			slices.Sort(took[n])
			b.ReportMetric(float64(took[n][len(took[n])/2].Microseconds()), unit)
		}
	}
}
