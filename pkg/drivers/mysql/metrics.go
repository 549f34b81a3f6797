package mysql

import (
	"database/sql"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// Stats has the counts of a Log since it was opened.
type Stats struct {
	sql.DBStats
	Lessor bool // this instance expires leases
}

// Stats returns the present counts.
func (l *Log) Stats() Stats { return Stats{l.pool.Stats(), l.Leading()} }

func metrics(stats func() Stats) []prometheus.Collector {
	return sqllog.Metrics("mysql").Common(func() sql.DBStats { return stats().DBStats }, func() bool { return stats().Lessor })
}
