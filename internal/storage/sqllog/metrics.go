package sqllog

import (
	"database/sql"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics builds the metrics of the driver that it names. They restart at zero when the log
// is reopened.
type Metrics string

// Func returns a counter if name ends with _total, and a gauge otherwise.
func (m Metrics) Func(name, help string, value func() float64) prometheus.Collector {
	opts := prometheus.Opts{Namespace: "keelson", Subsystem: string(m), Name: name, Help: help}
	if strings.HasSuffix(name, "_total") {
		return prometheus.NewCounterFunc(prometheus.CounterOpts(opts), value)
	}
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts(opts), value)
}

// Bool returns a gauge that is 1 or 0.
func (m Metrics) Bool(name, help string, value func() bool) prometheus.Collector {
	return m.Func(name, help, func() float64 { return map[bool]float64{true: 1}[value()] })
}

// Common returns the metrics that every driver has.
func (m Metrics) Common(pool func() sql.DBStats, lessor func() bool) []prometheus.Collector {
	return []prometheus.Collector{
		m.Func("pool_max_connections", "Maximum number of connections in the pool.", func() float64 { return float64(pool().MaxOpenConnections) }),
		m.Func("pool_connections", "Connections in the pool, including those being opened.", func() float64 { return float64(pool().OpenConnections) }),
		m.Func("pool_used_connections", "Pool connections in use.", func() float64 { return float64(pool().InUse) }),
		m.Func("pool_waits_total", "Number of times a caller had to wait for a free connection.", func() float64 { return float64(pool().WaitCount) }),
		m.Func("pool_wait_seconds_total", "Time spent waiting for a connection.", func() float64 { return pool().WaitDuration.Seconds() }),
		m.Bool("lessor", "Whether this instance is the one that expires leases.", lessor),
	}
}
