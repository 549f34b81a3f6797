package modify

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/health"
)

func TestPurgeOutlastsElection(t *testing.T) {
	for outage, confirmed := range map[time.Duration]bool{3 * time.Second: true, time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			p, began := &purger{cmd: new(cobra.Command)}, time.Now()
			p.cmd.SetOut(io.Discard)
			err := p.await(t.Context(), func(context.Context) (*health.Report, error) {
				n := health.Node{State: health.Up, Serving: time.Since(began) > outage, Purge: &health.Purge{Done: 1}}
				return &health.Report{Nodes: []health.Node{n}}, nil
			}, 1)
			if (err == nil) != confirmed {
				t.Errorf("no leader for %v: %v", outage, err)
			}
		})
	}
}
