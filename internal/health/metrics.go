package health

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

var findingsDesc = prometheus.NewDesc("keelson_findings",
	"1 for each code of a problem or warning that keelson status reports for this server or its datastore. It lags by up to 30 s.",
	[]string{"level", "code"}, nil)

// finding has the labels of a series.
type finding struct {
	level string
	code  Code
}

// alerted are exported even when they are 0, so that each shipped alert has a series.
var alerted = []finding{
	{"problem", CodeQuota}, {"problem", CodeDiskLow}, {"problem", CodeBackup}, {"problem", CodeContinuousBackup}, {"problem", CodeDown},
	{"problem", CodeCorrupt}, {"warning", CodeUnprotected},
}

// Describe implements prometheus.Collector.
func (*Monitor) Describe(to chan<- *prometheus.Desc) { to <- findingsDesc }

// Collect implements prometheus.Collector.
func (m *Monitor) Collect(to chan<- prometheus.Metric) {
	values := make(map[finding]float64)
	for _, one := range alerted {
		values[one] = 0
	}
	for _, one := range *m.findings.Load() {
		values[one] = 1
	}
	for one, value := range values {
		to <- prometheus.MustNewConstMetric(findingsDesc, prometheus.GaugeValue, value, one.level, string(one.code))
	}
}

// findings returns those that the reporting server exports.
func (r *Report) findings() (found []finding) {
	for i, p := range slices.Concat(r.Problems, r.Warnings) {
		switch {
		case r.count(func(n *Node) bool { return n.Label() == p.Node && n.ID != r.Via && n.Complete && n.State == Up }) > 0: // that server exports it
		case i >= len(r.Problems) || p.Unknown:
			found = append(found, finding{"warning", Code(p.Code)})
		default:
			found = append(found, finding{"problem", Code(p.Code)})
		}
	}
	return found
}
