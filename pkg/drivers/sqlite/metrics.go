package sqlite

import "github.com/prometheus/client_golang/prometheus"

// Metrics returns metrics for the counts that stats returns. They start at zero when the
// log is opened again.
func Metrics(stats func() Stats) []prometheus.Collector {
	gauge := func(name, help string, value func(Stats) float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "keelson", Subsystem: "sqlite", Name: name, Help: help,
		}, func() float64 { return value(stats()) })
	}
	counter := func(name, help string, value func(Stats) float64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{
			Namespace: "keelson", Subsystem: "sqlite", Name: name, Help: help,
		}, func() float64 { return value(stats()) })
	}
	return []prometheus.Collector{
		gauge("wal_bytes", "Size of the write-ahead log file.", func(s Stats) float64 { return float64(s.WALBytes) }),
		gauge("pages", "Pages in the database file.", func(s Stats) float64 { return float64(s.Pages) }),
		gauge("free_pages", "Free pages in the database file.", func(s Stats) float64 { return float64(s.FreePages) }),
		gauge("lazy_sync_degraded", "Whether a full /dev/shm keeps lazy sync from sparing the disk.", func(s Stats) float64 {
			if s.SpillFull {
				return 1
			}
			return 0
		}),
		counter("checkpoints_total", "Completed checkpoints.", func(s Stats) float64 { return float64(s.Checkpoints) }),
		counter("checkpoint_seconds_total", "Time spent in checkpoints.", func(s Stats) float64 { return s.CheckpointTime.Seconds() }),
	}
}
