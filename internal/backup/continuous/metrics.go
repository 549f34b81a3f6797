package continuous

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/keelson-io/keelson/internal/base/wallclock"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// Metrics are the metrics of a server's continuous backup. They outlive a Shipper.
type Metrics struct {
	Drill  atomic.Bool               // the server is a restore drill, or is finding out
	oldest atomic.Pointer[time.Time] // of the changes that are not shipped; nil if there are none

	// Limit is the lag from which the backup is Overdue, or 0 if it never is. It is set before the first use.
	Limit     time.Duration
	conflicts atomic.Bool
	baseless  atomic.Pointer[time.Time] // since when the timeline cannot be restored; nil if it can

	active, vanished, restorable, timeline, revision prometheus.Gauge
	dataLost, earliest, undeletable                  prometheus.Gauge
	failures, requests, bytes                        prometheus.Counter

	proven, checked timeGauge
}

// NewMetrics returns metrics, and registers them unless registry is nil.
func NewMetrics(registry prometheus.Registerer) *Metrics {
	const prefix = "keelson_continuous_backup_"
	m := &Metrics{}
	auto := promauto.With(registry)
	gauge := func(name, help string) prometheus.Gauge {
		return auto.NewGauge(prometheus.GaugeOpts{Name: prefix + name, Help: help})
	}
	counter := func(name, help string) prometheus.Counter {
		return auto.NewCounter(prometheus.CounterOpts{Name: prefix + name, Help: help})
	}
	timestamp := func(g *timeGauge, name, help string) {
		g.GaugeFunc = auto.NewGaugeFunc(prometheus.GaugeOpts{Name: prefix + name, Help: help}, g.value)
	}
	m.active = gauge("active", "1 if this server is responsible for writing the continuous backup.")
	condition := func(name, help string, holds func() bool) {
		auto.NewGaugeFunc(prometheus.GaugeOpts{Name: prefix + name, Help: help}, func() float64 { return truth(holds()) })
	}
	condition("conflict", "1 if this server cannot write the continuous backup: either the backup holds different data, "+
		"or it is encrypted and --backup-encrypt-to is not set.", m.conflicts.Load)
	condition("overdue", "1 if this server refuses writes, because they would not reach the continuous backup in time.", m.Overdue)
	m.dataLost = gauge("data_lost", "1 if this server started empty although the continuous backup has data.")
	m.vanished = gauge("vanished", "1 if the continuous backup's location was found empty after use, as when its volume is not mounted.")
	m.restorable = gauge("restorable", "1 if the continuous backup's current timeline has a full copy of the data, which a restore needs.")
	m.undeletable = gauge("undeletable", "1 if the latest attempt to delete expired parts of the continuous backup has failed.")
	m.timeline = gauge("timeline", "ID of the timeline that this server writes to in the continuous backup.")
	m.revision = gauge("revision", "The newest revision that this server has written to the continuous backup.")
	m.earliest = gauge("oldest_timestamp_seconds", "Time of the oldest full copy in the continuous backup; 0 if it is unknown.")
	timestamp(&m.proven, "last_proof_timestamp_seconds", "Time of the newest backed-up state that a test restore proved identical to the live data; 0 if there is none.")
	timestamp(&m.checked, "last_check_timestamp_seconds", "Time of the newest backed-up state that passed a test restore. If the backup is encrypted and the server has no private key, the test covers only the checksums and order of the backup's files.")
	m.failures = counter("failures_total", "Failed attempts to write, merge, remove or verify parts of the continuous backup.")
	m.requests = counter("requests_total", "Requests to the continuous backup's directory or bucket.")
	m.bytes = counter("uploaded_bytes_total", "Bytes sent to the continuous backup's directory or bucket.")
	auto.NewGaugeFunc(prometheus.GaugeOpts{
		Name: prefix + "lag_seconds", Help: "Age of the oldest change that is not yet in the continuous backup. Leases and Events count only once their lazy interval has passed.",
	}, func() float64 { return m.Lag().Seconds() })
	return m
}

// Lag returns the age of the oldest change that is due and not shipped.
func (m *Metrics) Lag() time.Duration {
	if oldest := m.oldest.Load(); oldest != nil {
		return max(time.Since(*oldest), 0)
	}
	return 0
}

// Overdue reports whether new changes cannot be expected to become restorable within Limit.
func (m *Metrics) Overdue() bool {
	if m.Limit == 0 {
		return false
	}
	if since := m.baseless.Load(); since != nil && time.Since(*since) > m.Limit {
		return true
	}
	return m.conflicts.Load() || m.Lag() > m.Limit
}

func (m *Metrics) setBase(exists bool) {
	if exists {
		m.baseless.Store(nil)
	} else {
		m.baseless.CompareAndSwap(nil, new(time.Now()))
	}
}

func (m *Metrics) behind(since time.Time) {
	if oldest := m.oldest.Load(); oldest == nil || since.Before(*oldest) {
		m.oldest.Store(&since)
	}
}
func (m *Metrics) caughtUp() { m.oldest.Store(nil) }

func (m *Metrics) setActive(active bool) {
	if m.active.Set(truth(active)); !active {
		m.conflicts.Store(false)
		m.setBase(true)
		m.dataLost.Set(0)
		m.caughtUp()
	}
}

// timeGauge computes its time when it is read, so that it follows a step of the clock.
type timeGauge struct {
	prometheus.GaugeFunc
	at atomic.Pointer[func() time.Time]
}

func (g *timeGauge) value() float64 {
	if at := g.at.Load(); at != nil {
		return float64((*at)().Unix())
	}
	return 0
}

func (m *Metrics) verified(stamp wallclock.Stamp, now func() time.Time, suffix string) {
	at := func() time.Time { return stamp.Time(now()) }
	if m.checked.at.Store(&at); suffix == provenSuffix {
		m.proven.at.Store(&at)
	}
}

func truth(v bool) float64 {
	if v {
		return 1
	}
	return 0
}

// counted counts the calls to a bucket.
type counted struct {
	objstore.Bucket
	m       *Metrics
	stalled func() // runs if a call is overdue
}

func (c counted) begin(limit time.Duration) *time.Timer {
	c.m.requests.Inc()
	return time.AfterFunc(limit, c.stalled)
}

func (c counted) Create(ctx context.Context, name string, data []byte) error {
	defer c.begin(15*time.Second + time.Duration(len(data)>>16)*time.Second).Stop()
	c.m.bytes.Add(float64(len(data)))
	return c.Bucket.Create(ctx, name, data)
}

func (c counted) Get(ctx context.Context, name string) ([]byte, error) {
	defer c.begin(time.Minute).Stop()
	return c.Bucket.Get(ctx, name)
}

func (c counted) Sizes(ctx context.Context) (map[string]int64, error) {
	defer c.begin(time.Minute).Stop()
	return c.Bucket.Sizes(ctx)
}

func (c counted) Delete(ctx context.Context, name string) error {
	defer c.begin(time.Minute).Stop()
	return c.Bucket.Delete(ctx, name)
}
