package sqllog

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/heartbeat"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// Compact implements eventlog.Log.
func (l *Log) Compact(ctx context.Context, seqs []int64) error {
	if err := l.Ready(ctx); err != nil {
		return err
	}
	// In order, so that two instances that delete the same rows do not deadlock.
	for part := range slices.Chunk(slices.Sorted(slices.Values(seqs)), l.DeleteRows) {
		if err := l.WaitForReaders(ctx, part[len(part)-1], l.Behind, l.Pool.RequestReports); err != nil {
			return err
		}
		if err := l.delete(ctx, part); err != nil {
			return err
		}
	}
	return nil
}

// delete deletes records in as many steps as their size needs.
func (l *Log) delete(ctx context.Context, seqs []int64) error {
	for more := true; more; {
		var freed int64
		err := l.step(ctx, l.Timeout, func(ctx context.Context, c Conn) (err error) {
			freed, more, err = c.Delete(ctx, seqs)
			return err
		})
		if err != nil {
			return err
		}
		if freed > 0 {
			l.size.Freed.Store(freed)
		}
	}
	return nil
}

// Behind returns how far all other instances have read. A report dated in the future comes
// from the clock of a server before a failover. It counts while patient is set, so that a
// running instance has time to report again, and is deleted otherwise.
func (l *Log) Behind(ctx context.Context, patient bool) (seq int64, err error) {
	err = l.try(ctx, func(ctx context.Context, c Conn) error {
		if !patient {
			if err := c.Exec(ctx, l.SQL.DeleteFuture, l.Instance, logstate.ReaderTerm.Seconds()); err != nil {
				return err
			}
		}
		return c.QueryRow(ctx, l.SQL.Behind, l.Instance, logstate.ReaderTerm.Seconds()).Scan(&seq)
	})
	return seq, err
}

// Report stores how far this instance has read.
func (l *Log) Report(ctx context.Context, durable bool) error {
	seq := l.durableSeq()
	return l.try(ctx, func(ctx context.Context, c Conn) error {
		others, err := c.Report(ctx, seq, durable)
		if err == nil {
			l.Others.Store(others > 0)
			l.presence.report()
		}
		return err
	})
}

// ReportNow triggers a report without waiting for it.
func (l *Log) ReportNow() {
	select {
	case l.reportNow <- struct{}{}:
	default:
	}
}

// target is a head that this instance has yet to read.
type target struct {
	position eventlog.Position
	since    time.Time
}

// lag returns how long this instance has been trying to reach its target. It sets the next one once it has.
func (l *Log) lag() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.seen.Given.Position >= min(l.target.position, l.polled) { // a failover may lower the head
		l.target = target{l.polled, time.Now()}
	}
	return time.Since(l.target.since)
}

// maxLag is the lag at which an instance stops reporting, and so counts as absent. If its link carries reports
// but not the log, it would otherwise hold back compaction until the database is full.
func maxLag() time.Duration { return 6 * heartbeat.Limit() }

var errFarBehind = errors.New("this instance cannot keep up with the log, so compaction does not wait for it: check its link")

// idleReportInterval applies while an instance is alone and has nothing new to report.
const idleReportInterval = logstate.ReaderTerm / 3

// reportLoop reports regularly until Close. It also ends dead sessions that block only the
// database's own cleanup, which no call notices.
func (l *Log) reportLoop(ctx context.Context) {
	if l.SQL.Prune != "" {
		l.bestEffort(ctx, l.SQL.Prune) // else the next instance does it
	}
	var reported time.Time
	var reportedSeq int64
	l.KeepReporting(l.reportNow, func() {
		defer l.lockPeriodic()()
		defer l.endDeadSessions(ctx, heartbeat.ReaderLimit())
		if err := l.sizeErr.Swap(nil); err != nil {
			l.reportJob(ctx, jobs.Size, *err)
		}
		if err := l.sweepErr.Swap(nil); err != nil {
			l.reportJob(ctx, jobs.DeadSessions, *err)
		}
		if l.lag() > maxLag() {
			l.reportJob(ctx, jobs.Progress, errFarBehind)
			return
		}
		seq := l.Seen().Given.Seq
		if seq == reportedSeq && !l.Others.Load() && time.Since(reported) < idleReportInterval {
			return
		}
		err := l.Report(ctx, false)
		l.reportJob(ctx, jobs.Progress, err)
		if err == nil {
			reported, reportedSeq = time.Now(), seq
		} else if l.Check() == nil && !errors.Is(err, l.ErrUnavailable) {
			l.Logger.WithError(err).Warn("cannot publish this instance's read position to other instances")
		}
	}, func() { l.leave(ctx) }) // else the report soon expires
}
