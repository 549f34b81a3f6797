package scheduled

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/base/wallclock"
)

// Metrics has the metrics of the backups that this process makes.
type Metrics struct {
	listed      atomic.Int64                    // the newest date among the names, in Unix seconds; 0: none
	made        atomic.Pointer[wallclock.Stamp] // of the newest backup by this process
	refused     atomic.Bool                     // the last Try has failed
	undeletable atomic.Bool                     // the place has refused a removal
	stalled     atomic.Int32                    // overdue requests

	size, duration, next, active, ahead, future prometheus.Gauge
	unconfirmed, oldest, crowded                prometheus.Gauge
	successes, failures, removalFailures        prometheus.Counter
}

// NewMetrics returns metrics and registers them.
func NewMetrics(registry prometheus.Registerer) *Metrics {
	const prefix = "keelson_backup_"
	auto := promauto.With(registry)
	gauge := func(name, help string) prometheus.Gauge {
		return auto.NewGauge(prometheus.GaugeOpts{Name: prefix + name, Help: help})
	}
	counter := func(name, help string) prometheus.Counter {
		return auto.NewCounter(prometheus.CounterOpts{Name: prefix + name, Help: help})
	}
	m := &Metrics{
		size:            gauge("last_size_bytes", "Size of the newest backup that this server has made."),
		duration:        gauge("last_duration_seconds", "Duration of the newest backup that this server has made."),
		next:            gauge("next_timestamp_seconds", "When the next backup is due."),
		active:          gauge("active", "1 if this server was responsible for the last scheduled backup."),
		ahead:           gauge("ahead", "Number of older backups that have a higher revision than the newest backup. This happens after data is lost or replaced. These backups are kept until the server reaches their revisions."),
		future:          gauge("future", "Number of backups whose names have a date in the future."),
		unconfirmed:     gauge("unconfirmed", "1 if the server started empty although backups of earlier data exist. To reset this metric, restore those backups or move them away."),
		oldest:          gauge("oldest_timestamp_seconds", "Time of the oldest backup known to this server; 0 if there is none."),
		crowded:         gauge("disk_low", "1 if backups are removed before their retention has passed, to keep disk space free."),
		successes:       counter("successes_total", "Backups made."),
		failures:        counter("failures_total", "Failed attempts to make a backup."),
		removalFailures: counter("removal_failures_total", "Failed attempts to remove old or incomplete backups."),
	}
	computed := func(name, help string, value func() float64) {
		auto.NewGaugeFunc(prometheus.GaugeOpts{Name: prefix + name, Help: help}, value)
	}
	computed("last_success_timestamp_seconds", "Time of the newest backup known to this server; 0 if there is none.", m.last)
	computed("age_seconds", "Time since the newest backup known to this server; infinite if there is none.", m.age)
	computed("undeletable", "1 if --snapshot-dir refuses to delete backups.", func() float64 { return truth(m.undeletable.Load()) })
	computed("unusable", "1 if --snapshot-dir does not answer, or has refused writes since the server started.", func() float64 {
		return truth(m.refused.Load() || m.stalled.Load() > 0)
	})
	return m
}

func (m *Metrics) last() float64 {
	now, last := wallClock(), m.listed.Load()
	if last > now.Add(skew).Unix() { // the clock was set back
		last = 0
	}
	if made := m.made.Load(); made != nil {
		last = max(last, made.Time(now).Unix())
	}
	return float64(last)
}

func (m *Metrics) age() float64 {
	if last := m.last(); last != 0 {
		return max(seconds(wallClock())-last, 0)
	}
	return math.Inf(1)
}

// setUnconfirmed also forgets the newest backup, which no longer counts.
func (m *Metrics) setUnconfirmed(is bool) {
	m.listed.Store(0)
	m.made.Store(nil)
	m.unconfirmed.Set(truth(is))
}

func (m *Metrics) succeeded(size int64, took time.Duration) {
	m.size.Set(float64(size))
	m.duration.Set(took.Seconds())
	m.successes.Inc()
	m.refused.Store(false)
}

func (m *Metrics) setOldest(kept []inventory.Snapshot) {
	if len(kept) == 0 {
		m.oldest.Set(0)
		return
	}
	m.oldest.Set(seconds(kept[0].Time))
}

func seconds(t time.Time) float64 { return float64(t.UnixMilli()) / 1000 }

func truth(v bool) float64 {
	if v {
		return 1
	}
	return 0
}
