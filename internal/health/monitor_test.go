package health

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/cluster/witness"
)

// TestMonitor has one letter for each check: . is healthy, w a warning, p a problem, 2 two of a kind, and ? unknown.
func TestMonitor(t *testing.T) {
	for checks, want := range map[string]string{
		".....":    "10 beat, 10 All, 70 beat, 130 beat",
		"www":      "10 beat, 10 Healthy, 70 beat",
		"..p..":    "10 beat, 10 All, 80 beat",
		".pppp...": "10 beat, 10 All, 50 begun, 50 1, 140 beat, 150 ended, 150 All",
		"pp.pp":    "20 begun, 20 1, 50 beat",
		"pp22pp":   "20 begun, 20 1, 60 begun, 60 2, 100 ended, 100 1",
		"????":     "20 begun, 20 1",
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			left := checks
			m := NewMonitor(func(context.Context) *Report {
				found := []Problem{{Code: "code", Text: "It fails."}}
				if left == "" {
					cancel()
					return &Report{Verdict: Unhealthy, Problems: found}
				}
				defer func() { left = left[1:] }()
				return map[byte]*Report{
					'.': {Verdict: OK}, 'w': {Verdict: OK, Warnings: found},
					'p': {Verdict: Unhealthy, Problems: found}, '?': {Verdict: Unknown, Problems: found},
					'2': {Verdict: Unhealthy, Problems: append(found, Problem{Code: "code"})},
				}[left[0]]
			})
			logger, hook := logrustest.NewNullLogger()
			go m.Run(ctx, logrus.NewEntry(logger))
			var got []string
			for second := 1; ctx.Err() == nil; second++ {
				time.Sleep(time.Second)
				synctest.Wait()
				note := func(event string) { got = append(got, fmt.Sprint(second, " ", strings.Trim(event, ","))) }
				if len(m.Beats) > 0 {
					<-m.Beats
					note("beat")
				}
				for _, e := range hook.AllEntries() {
					note(strings.TrimPrefix(e.Message, "a problem has "))
				}
				hook.Reset()
				if len(m.Verdicts) > 0 {
					note(strings.Fields(<-m.Verdicts)[0])
				}
			}
			if got := strings.Join(got, ", "); got != want {
				t.Errorf("%s: %s\nwant %s", checks, got, want)
			}
		})
	}
}

func TestMonitorSparesWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry, tests := prometheus.NewRegistry(), 0
		usable := promauto.With(registry).NewGauge(prometheus.GaugeOpts{Name: "keelson_witness_usable"})
		state := witness.State{Member: witness.Member{ID: 1, Location: "/share"}}
		p := &Reporter{Datastore: Cluster, Metrics: registry, ClusterID: func() uint64 { return 1 }}
		p.Fence = func(context.Context) error { return nil }
		p.Witness = func(context.Context) witness.State {
			tests++
			return state
		}
		for i, c := range []struct {
			after  time.Duration
			usable float64
			err    error
			tests  int
		}{{0, 1, nil, 1}, {time.Minute, 1, nil, 1}, {time.Hour, 1, nil, 2}, {0, 0, context.Canceled, 3}, {0, 1, nil, 4}, {0, 1, nil, 4}} {
			time.Sleep(c.after)
			usable.Set(c.usable)
			state.Err = c.err
			reported := slices.ContainsFunc(p.Judge(t.Context()).Problems, func(p Problem) bool { return p.Code == "witness" })
			if tests != c.tests || reported != (c.err != nil) {
				t.Errorf("check %d: %d tests, and reported is %t", i, tests, reported)
			}
		}
	})
}
