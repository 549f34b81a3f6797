package health

import (
	"context"
	"encoding/json"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/metadata"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

var findingsDesc = prometheus.NewDesc("keelson_findings",
	"1 for each code of a problem or warning that keelson status reports for this server or its datastore. It lags by one scrape.",
	[]string{"level", "code"}, nil)

// finding has the labels of a series.
type finding struct{ level, code string }

// alerted are exported even when they are 0, so that each shipped alert has a series.
var alerted = []finding{
	{"problem", "quota"}, {"problem", "disk-low"}, {"problem", "backup"}, {"problem", "continuous-backup"}, {"problem", "down"},
	{"warning", "unprotected"},
}

const (
	findingsDelay   = 10 * time.Second // after a scrape; it also limits the rate of reports
	findingsTimeout = 10 * time.Second
)

// Findings is a collector for the problems and warnings of a server's own report. A report asks
// the other servers, so it is made in the background, and only while the metrics are scraped.
type Findings struct {
	reporter *Reporter
	scraped  chan struct{} // 1 buffered
	latest   atomic.Pointer[[]finding]
}

// NewFindings returns a collector that Run updates.
func NewFindings(p *Reporter) *Findings {
	f := &Findings{reporter: p, scraped: make(chan struct{}, 1)}
	f.latest.Store(new([]finding))
	return f
}

// Describe implements prometheus.Collector.
func (*Findings) Describe(to chan<- *prometheus.Desc) { to <- findingsDesc }

// Collect implements prometheus.Collector.
func (f *Findings) Collect(to chan<- prometheus.Metric) {
	values := make(map[finding]float64)
	for _, one := range alerted {
		values[one] = 0
	}
	for _, one := range *f.latest.Load() {
		values[one] = 1
	}
	for one, value := range values {
		to <- prometheus.MustNewConstMetric(findingsDesc, prometheus.GaugeValue, value, one.level, one.code)
	}
	if f.reporter.gathering.Load() == 0 {
		select {
		case f.scraped <- struct{}{}:
		default:
		}
	}
}

// Run updates the findings until ctx ends.
func (f *Findings) Run(ctx context.Context) {
	for {
		select {
		case <-f.scraped:
		case <-ctx.Done():
		}
		if !jobs.Sleep(ctx, findingsDelay) {
			return
		}
		f.latest.Store(new(f.find(ctx)))
	}
}

// find leaves out the witness, whose test writes, and which has its own metrics.
func (f *Findings) find(ctx context.Context) (found []finding) {
	ctx, cancel := context.WithTimeout(metadata.NewIncomingContext(ctx, metadata.Pairs(noWitnessKey, "true")), findingsTimeout)
	defer cancel()
	var r Report
	if data, err := f.reporter.Report(ctx, false, ""); err != nil || json.Unmarshal(data, &r) != nil {
		return []finding{{"warning", "unchecked"}}
	}
	r.Judge()
	for i, p := range slices.Concat(r.Problems, r.Warnings) {
		switch {
		case r.count(func(n *Node) bool { return n.Label() == p.Node && n.ID != r.Via && n.Complete && n.State == Up }) > 0: // that server exports it
		case p.Code == twoVoters && r.count(func(n *Node) bool { return n.NamesWitness != nil && *n.NamesWitness }) > 0:
		case i >= len(r.Problems) || p.Unknown:
			found = append(found, finding{"warning", p.Code})
		default:
			found = append(found, finding{"problem", p.Code})
		}
	}
	return found
}
