package backup

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics has the metrics of the backups that this process makes.
type Metrics struct {
	last atomic.Int64 // Unix seconds; 0: none

	lastSuccess, size, duration, next, active, ahead, future prometheus.Gauge
	unconfirmed                                              prometheus.Gauge
	successes, failures, removalFailures                     prometheus.Counter
}

// NewMetrics returns metrics and registers them.
func NewMetrics(registry prometheus.Registerer) *Metrics {
	gauge := func(name, help string) prometheus.Gauge {
		g := prometheus.NewGauge(prometheus.GaugeOpts{Namespace: "keelson", Subsystem: "backup", Name: name, Help: help})
		registry.MustRegister(g)
		return g
	}
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Namespace: "keelson", Subsystem: "backup", Name: name, Help: help})
		registry.MustRegister(c)
		return c
	}
	m := &Metrics{
		lastSuccess:     gauge("last_success_timestamp_seconds", "Time of the newest backup known to this server; 0 if there is none."),
		size:            gauge("last_size_bytes", "Size of the newest backup that this server has made."),
		duration:        gauge("last_duration_seconds", "Duration of the newest backup that this server has made."),
		next:            gauge("next_timestamp_seconds", "When the next backup is due."),
		active:          gauge("active", "1 if this server was responsible for the last scheduled backup."),
		ahead:           gauge("ahead", "Number of older backups that have a higher revision than the newest backup. This happens after data is lost or replaced. These backups are kept until the server reaches their revisions."),
		future:          gauge("future", "Number of backups whose names have a date in the future."),
		unconfirmed:     gauge("unconfirmed", "1 if the server started empty although backups of earlier data exist. To reset this metric, restore those backups or move them away."),
		successes:       counter("successes_total", "Backups made."),
		failures:        counter("failures_total", "Failed attempts to make a backup."),
		removalFailures: counter("removal_failures_total", "Failed attempts to remove old or incomplete backups."),
	}
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "keelson", Subsystem: "backup", Name: "age_seconds",
		Help: "Time since the newest backup known to this server; infinite if there is none.",
	}, m.age))
	return m
}

func (m *Metrics) age() float64 {
	last := m.last.Load()
	age := time.Since(time.Unix(last, 0))
	if last == 0 || age < -skew { // a clock was wrong
		return math.Inf(1)
	}
	return max(age, 0).Seconds()
}

func (m *Metrics) setLast(at time.Time) {
	m.last.Store(at.Unix())
	m.lastSuccess.Set(seconds(at))
}

// setUnconfirmed also forgets the newest backup, which no longer counts.
func (m *Metrics) setUnconfirmed(is bool) {
	m.setLast(time.Unix(0, 0))
	m.unconfirmed.Set(truth(is))
}

func (m *Metrics) succeeded(size int64, took time.Duration) {
	m.size.Set(float64(size))
	m.duration.Set(took.Seconds())
	m.successes.Inc()
}

func seconds(t time.Time) float64 { return float64(t.UnixMilli()) / 1000 }

func truth(v bool) float64 {
	if v {
		return 1
	}
	return 0
}
