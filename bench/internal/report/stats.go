package report

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Metric is one kind of figure of a window.
type Metric struct {
	Name   string
	Key    string
	Higher bool // a higher value is better
	value  func(Window) float64
}

// The metrics of the tables, in order.
var (
	Throughput = Metric{Name: "throughput /s", Key: "throughput", Higher: true, value: func(w Window) float64 { return float64(w.Ops) / w.Seconds }}
	P50        = Metric{Name: "p50", Key: "p50", value: func(w Window) float64 { return w.P50 }}
	P99        = Metric{Name: "p99", Key: "p99", value: func(w Window) float64 { return w.P99 }}
	CPUPerOp   = Metric{Name: "CPU/op", Key: "cpu", value: func(w Window) float64 { return w.CPU * 1e6 / float64(w.Ops) }}
	ClientCPU  = Metric{Name: "client CPU/op", Key: "client_cpu", value: clientCPU}
	Anonymous  = Metric{Name: "anonymous memory", Key: "anonymous_mib", value: func(w Window) float64 { return float64(w.Anonymous) / (1 << 20) }}
	Mapped     = Metric{Name: "mapped memory", Key: "mapped_mib", value: func(w Window) float64 { return float64(w.Mapped) / (1 << 20) }}
	Written    = Metric{Name: "written/op", Key: "written", value: func(w Window) float64 { return float64(w.Written) / float64(w.Ops) }}

	Metrics = []Metric{Throughput, P50, P99, CPUPerOp, ClientCPU, Anonymous, Mapped, Written}

	// RSS is the memory after the window.
	RSS = Metric{Name: "RSS", Key: "rss_after", value: func(w Window) float64 { return float64(w.RSS) / (1 << 20) }}
	wal = Metric{Name: "WAL file", Key: "wal", value: func(w Window) float64 { return float64(w.WAL) / (1 << 20) }}
)

// clientCPU is missing in older results.
func clientCPU(w Window) float64 {
	if w.ClientCPU == 0 {
		return math.NaN()
	}
	return w.ClientCPU * 1e6 / float64(w.Ops)
}

// Extra returns the metric for a figure that only this workload has.
func Extra(name string) Metric {
	return Metric{Name: name, Key: name, value: func(w Window) float64 {
		if v, ok := w.Extra[name]; ok {
			return v
		}
		return math.NaN()
	}}
}

// Values returns the metric in each window, or nothing if the system failed.
func (s *Series) Values(m Metric) []float64 {
	if s == nil || !s.Measured() {
		return nil
	}
	values := make([]float64, len(s.Windows))
	for i, w := range s.Windows {
		values[i] = m.value(w)
	}
	return values
}

// Stat is a median with the smallest and the largest.
type Stat struct{ Median, Min, Max float64 }

func newStat(values []float64) (Stat, bool) {
	values = slices.DeleteFunc(slices.Clone(values), func(v float64) bool { return math.IsNaN(v) || math.IsInf(v, 0) })
	if len(values) == 0 {
		return Stat{}, false
	}
	return Stat{Median(values), slices.Min(values), slices.Max(values)}, true
}

// Absolute returns the statistics of a metric over the rounds.
func (s *Series) Absolute(m Metric) (Stat, bool) { return newStat(s.Values(m)) }

// hardlyAny is the number of bytes per window below which a ratio says nothing.
const hardlyAny = 100 << 10

// Ratio returns the statistics of the ratios to another system, each computed within a
// round.
func (s *Series) Ratio(base *Series, m Metric) (Stat, bool) {
	ours, theirs := s.Values(m), base.Values(m)
	var ratios []float64
	for i := range min(len(ours), len(theirs)) {
		if m.Key == Written.Key && base.Windows[i].Written < hardlyAny {
			continue
		}
		ratios = append(ratios, ours[i]/theirs[i])
	}
	return newStat(ratios)
}

// Summary returns one line about a workload: the throughput and CPU time of each system.
func Summary(w *Workload, order []System) string {
	var parts []string
	for _, system := range order {
		s := w.Systems[system.Name]
		switch {
		case s == nil:
		case s.Unsupported != "":
			parts = append(parts, system.Name+" not supported")
		case s.NotMeasured != "":
			parts = append(parts, system.Name+" not measured")
		case s.GaveUp != "":
			parts = append(parts, system.Name+" gave up")
		case s.Failed != "":
			parts = append(parts, system.Name+" failed")
		default:
			rate, ok := s.Absolute(Throughput)
			cpu, _ := s.Absolute(CPUPerOp)
			figure := Number(rate.Median) + "/s"
			if !ok {
				took, _ := s.Absolute(P50)
				figure = Time(took.Median)
			}
			parts = append(parts, fmt.Sprintf("%s %s %s", system.Name, figure, Time(cpu.Median)))
		}
	}
	return strings.Join(parts, ", ")
}

// Number prints three digits.
func Number(v float64) string {
	switch {
	case v == 0:
		return "0"
	case math.Abs(v) >= 100:
		return thousands(int64(math.Round(v)))
	case math.Abs(v) >= 10:
		return fmt.Sprintf("%.1f", v)
	case math.Abs(v) < 0.095:
		return strconv.FormatFloat(v, 'g', 2, 64)
	default:
		return fmt.Sprintf("%.2f", v)
	}
}

func thousands(n int64) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Time prints microseconds in a suitable unit.
func Time(us float64) string {
	switch {
	case us >= 1e6:
		return Number(us/1e6) + " s"
	case us >= 1e3:
		return Number(us/1e3) + " ms"
	default:
		return Number(us) + " µs"
	}
}

// Bytes prints bytes in a suitable unit.
func Bytes(v float64) string {
	switch {
	case v >= 1<<30:
		return Number(v/(1<<30)) + " GiB"
	case v >= 1<<20:
		return Number(v/(1<<20)) + " MiB"
	case v >= 1<<10:
		return Number(v/(1<<10)) + " KiB"
	default:
		return Number(v) + " B"
	}
}
