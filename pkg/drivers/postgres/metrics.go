package postgres

import (
	"database/sql"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// Stats has the counts of a Log since it was opened.
type Stats struct {
	MaxConns, Conns, Used int   // connections of the pool
	Opened                int64 // connections made
	Acquires              int64
	Waits                 int64 // acquires that found no free connection
	WaitTime              time.Duration
	Unnotified            int64 // appends that were not announced, because the database refused the notification
	Rebased               int64 // batches that were appended after unread ones, without a turn
	Listening             bool  // notifications arrive
	SharesFsyncs          bool  // appends commit without holding the lock through their fsync
	Lessor                bool  // this instance expires leases
}

// Stats returns the present counts.
func (l *Log) Stats() Stats {
	s := l.pool.Stat()
	used, acquires := l.pool.usage()
	l.notifier.mu.Lock()
	missed := l.notifier.missed
	l.notifier.mu.Unlock()
	return Stats{
		MaxConns: int(s.MaxConns()), Conns: int(s.TotalConns()), Used: used,
		Opened: s.NewConnsCount(), Acquires: acquires, Waits: s.EmptyAcquireCount(), WaitTime: s.EmptyAcquireWaitTime(),
		Unnotified: missed, Rebased: l.core.Rebased.Load(), Listening: l.listening.Load(), Lessor: l.Leading(),
		SharesFsyncs: l.sharesFsyncs(),
	}
}

func metrics(stats func() Stats) []prometheus.Collector {
	const m = sqllog.Metrics("postgres")
	return append(m.Common(func() sql.DBStats {
		s := stats()
		return sql.DBStats{MaxOpenConnections: s.MaxConns, OpenConnections: s.Conns, InUse: s.Used, WaitCount: s.Waits, WaitDuration: s.WaitTime}
	}, func() bool { return stats().Lessor }),
		m.Func("pool_opened_total", "Connections that the pool has made.", func() float64 { return float64(stats().Opened) }),
		m.Func("pool_acquires_total", "How often a connection was taken from the pool.", func() float64 { return float64(stats().Acquires) }),
		m.Func("unnotified_appends_total", "Batches of writes that were not announced to other instances, because the database refused the notification.", func() float64 { return float64(stats().Unnotified) }),
		m.Func("rebased_appends_total", "Batches of writes that the database accepted although other instances had written meanwhile.", func() float64 { return float64(stats().Rebased) }),
		m.Bool("listening", "Whether this instance receives notifications of other instances' writes. Without notifications, it polls more often.", func() bool { return stats().Listening }),
		m.Bool("shares_fsyncs", "Whether commits share their fsync.",
			func() bool { return stats().SharesFsyncs }),
	)
}
