package space

import "github.com/prometheus/client_golang/prometheus"

// Metrics show the space of the disk that is watched.
func (w *Watch) Metrics() []prometheus.Collector {
	gauge := func(name, help string, value func(Stats) float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "keelson", Subsystem: "disk", Name: name, Help: help,
		}, func() float64 { return value(w.Stats()) })
	}
	return []prometheus.Collector{
		gauge("total_bytes", "Size of the file system that holds the data.", func(s Stats) float64 { return float64(s.Total) }),
		gauge("free_bytes", "Free space on the file system that holds the data.", func(s Stats) float64 { return float64(s.Free) }),
		gauge("reserve_bytes", "Disk space that keelson holds in reserve. The space is released when the disk fills up.", func(s Stats) float64 { return float64(s.Reserve) }),
		gauge("full", "Whether the data disk is full.", func(s Stats) float64 {
			if s.Full {
				return 1
			}
			return 0
		}),
	}
}
