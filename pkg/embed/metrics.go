package embed

import (
	"context"
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"go.etcd.io/etcd/pkg/v3/runtime"

	"github.com/keelson-io/keelson/internal/base/latency"
	"github.com/keelson-io/keelson/internal/base/outbox"
	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

// newRegistry returns a registry with what is not the API's: the process, the
// Go runtime and the database.
func newRegistry(b *backend) *prometheus.Registry {
	registry := prometheus.NewRegistry()
	registry.MustRegister(
		b.commits.requests, b.commits.duration, b.commits.slow,
		b.compactions.records, b.compactions.duration, b.compactions.last,
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	if b.node == nil { // a node measures its own disk
		registry.MustRegister(b.commits.fsync, b.commits.backend)
	}
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "keelson", Name: "pending_write_seconds",
		Help: "Age of this server's oldest write that is not yet durable and applied; 0 if there is none.",
	}, func() float64 { return b.progress().PendingSeconds }))
	if b.set.MemoryBytes > 0 {
		registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "keelson", Name: "memory_limit_bytes",
			Help: "Memory that the server may use. Cache sizes and other limits are derived from this value.",
		}, func() float64 { return float64(b.set.MemoryBytes) }))
	}
	registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Namespace: "keelson", Name: "reopens_total",
		Help: "Times that the server reopened its data while running, for example after a restore. The log gives the reason.",
	}, func() float64 { return float64(b.reopened.Load()) }))
	registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Namespace: "keelson", Name: "log_dropped_lines_total",
		Help: "Log lines that were dropped because an output was blocked, too slow or failing.",
	}, func() float64 { return float64(outbox.DroppedLines()) }))
	if b.history != nil {
		registry.MustRegister(
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{
				Namespace: "keelson", Subsystem: "history", Name: "bytes",
				Help: "Size of the retained history of compacted versions (see --history-retention).",
			}, func() float64 { return float64(b.history.Stats().Bytes) }),
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{
				Namespace: "keelson", Subsystem: "history", Name: "oldest_timestamp_seconds",
				Help: "When the oldest version in the history was compacted, as a Unix time; 0 if the history is empty.",
			}, func() float64 { return float64(max(0, b.history.Stats().Oldest.Unix())) }),
		)
	}
	registry.MustRegister(fileDescriptors()...)
	return registry
}

// newFactsRegistry returns a registry for the metrics that a health report reads. The timer would pay for any others.
func newFactsRegistry(b *backend) *prometheus.Registry {
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "keelson", Name: "damaged_values",
		Help: "Damaged values that reads have found since the server started, and that are not yet compacted.",
	}, func() float64 { return float64(b.newest().store.DamagedValues()) }))
	registry.MustRegister(b.jobs.Collectors()...)
	registry.MustRegister(b.set.actions.Collector())
	registry.MustRegister(b.data.Metrics()...)
	return registry
}

// fileDescriptors shows what the process collector shows, too, under etcd's names. A system
// that cannot count them has no such metrics.
func fileDescriptors() []prometheus.Collector {
	var all []prometheus.Collector
	for _, m := range []struct {
		name, help string
		read       func() (uint64, error)
	}{
		{"os_fd_used", "The number of open file descriptors.", runtime.FDUsage},
		{"os_fd_limit", "The maximum number of open file descriptors.", runtime.FDLimit},
	} {
		if _, err := m.read(); err != nil {
			continue
		}
		all = append(all, prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: m.name, Help: m.help}, func() float64 {
			n, err := m.read()
			if err != nil {
				return math.NaN()
			}
			return float64(n)
		}))
	}
	return all
}

// slowCommit is the time that etcd gives a request to be applied before it warns.
const slowCommit = 100 * time.Millisecond

// commitMetrics are about the batches of writes. What etcd does in two steps,
// fsync its log and later commit to its database, is one outside a cluster: its dashboards
// and alerts find the same time under both names.
type commitMetrics struct {
	requests, duration prometheus.Histogram
	fsync, backend     prometheus.Histogram // duration by etcd's names, in its buckets
	slow               prometheus.Counter
	recent             latency.Meter
}

func newCommitMetrics() *commitMetrics {
	return &commitMetrics{
		recent: latency.Meter{Window: time.Minute},
		requests: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: "keelson", Subsystem: "commit", Name: "requests",
			Help: "Number of requests committed together in one batch.", Buckets: prometheus.ExponentialBuckets(1, 4, 8),
		}),
		duration: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: "keelson", Subsystem: "commit", Name: "duration_seconds",
			Help: "Time to make a batch of requests durable.", Buckets: prometheus.ExponentialBuckets(0.0001, 2, 18),
		}),
		fsync: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "etcd_disk_wal_fsync_duration_seconds",
			Help: "Time to make a batch of requests durable, the fsync included.", Buckets: prometheus.ExponentialBuckets(0.001, 2, 14),
		}),
		backend: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "etcd_disk_backend_commit_duration_seconds",
			Help: "Time to commit a batch of requests to the database: the same as etcd_disk_wal_fsync_duration_seconds.", Buckets: prometheus.ExponentialBuckets(0.001, 2, 14),
		}),
		slow: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_server_slow_apply_total",
			Help: "Requests for a change in batches that took more than 100 ms to become durable.",
		}),
	}
}

// compactionMetrics are about the deletion of what compactions free, by etcd's names.
type compactionMetrics struct {
	records  prometheus.Counter
	duration prometheus.Histogram
	last     prometheus.Gauge
}

func newCompactionMetrics() *compactionMetrics {
	return &compactionMetrics{
		records: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_debugging_mvcc_db_compaction_keys_total",
			Help: "Records that this server has deleted after compactions.",
		}),
		duration: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
			Help: "Time to delete what a compaction frees.", Buckets: prometheus.ExponentialBuckets(100, 2, 14),
		}),
		last: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "etcd_debugging_mvcc_db_compaction_last",
			Help: "When this server last deleted what a compaction frees, in Unix time; 0 if it has not yet.",
		}),
	}
}

// observe is store.Options.OnCompact.
func (m *compactionMetrics) observe(records int, took time.Duration) {
	m.records.Add(float64(records))
	m.duration.Observe(float64(took.Milliseconds()))
	m.last.SetToCurrentTime()
}

// slowWriteLogInterval is the minimum time between two warnings about slow writes.
const slowWriteLogInterval = time.Minute

// committed is called for each batch of writes, when the log has it.
func (b *backend) committed(requests, _ int, took time.Duration) {
	b.commits.requests.Observe(float64(requests))
	b.waited(requests, took)
}

// timedSync reports slow calls of log.Sync. With lazy sync, no commit waits for a slow disk.
func (b *backend) timedSync(log driver.LazyLog) func(context.Context, eventlog.Position) error {
	return func(ctx context.Context, position eventlog.Position) error {
		start := time.Now()
		err := log.Sync(ctx, position)
		if took := time.Since(start); took > slowCommit {
			b.waited(1, took)
		}
		return err
	}
}

// waited records how long requests have waited for durability.
func (b *backend) waited(requests int, took time.Duration) {
	b.commits.observe(requests, took)
	if limit := b.set.WarningUnaryRequestDuration; limit <= 0 || took <= limit || !b.slowWrites.Allow("", slowWriteLogInterval) {
		return
	}
	cause := "the database is slow"
	if b.node != nil {
		cause = "the disks of the nodes are slow, or the network between them"
		if w := b.set.Cluster.Witness; w != "" && w != witness.None {
			cause = "a failover has waited for the witness, or " + cause
		}
	} else if b.set.place.Directory() != "" {
		cause = "the disk is slow"
	}
	b.log.WithField("took", took.Round(time.Millisecond).String()).Warn(cause + ": writes wait until they are durable")
}

func (m *commitMetrics) observe(requests int, took time.Duration) {
	for _, h := range []prometheus.Histogram{m.duration, m.fsync, m.backend} {
		h.Observe(took.Seconds())
	}
	m.recent.Observe(time.Now(), took)
	if took > slowCommit {
		m.slow.Add(float64(requests))
	}
}
