package sqllog

import (
	"context"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/storage/sqllog/heartbeat"
)

// KeepAlive sends heartbeats on q.
func KeepAlive(q Querier) *heartbeat.Heartbeat {
	return heartbeat.Start(func(ctx context.Context) error { return q.Exec(ctx, heartbeat.Statement) })
}

// WhileAlive keeps q's transaction alive during fn, which must not use q.
func WhileAlive(ctx context.Context, q Querier, fn func() error) error {
	h := KeepAlive(q)
	defer h.Stop()
	if err := fn(); err != nil {
		return err
	}
	return h.Finish(ctx)
}

// liveSnapshot is a snapshot that lasts as long as its reader needs.
type liveSnapshot struct {
	Querier
	*heartbeat.Heartbeat
}

// openSnapshot is Pool.OpenSnapshot with heartbeats.
func (l *Log) openSnapshot(ctx context.Context, access Access) (Querier, func(), error) {
	q, end, err := l.Pool.OpenSnapshot(ctx, access)
	if err != nil {
		return nil, nil, err
	}
	s := liveSnapshot{q, KeepAlive(q)}
	return s, func() { s.Stop(); end() }, nil
}

func (s liveSnapshot) Exec(ctx context.Context, sql string, args ...any) error {
	return s.Do(ctx, func() error { return s.Querier.Exec(ctx, sql, args...) })
}

func (s liveSnapshot) Each(ctx context.Context, sql string, args, dest []any, fn func() error) error {
	return s.Do(ctx, func() error { return s.Querier.Each(ctx, sql, args, dest, fn) })
}

func (s liveSnapshot) QueryRow(ctx context.Context, sql string, args ...any) Row {
	return RowFunc(func(dest ...any) error {
		return s.Do(ctx, func() error { return s.Querier.QueryRow(ctx, sql, args...).Scan(dest...) })
	})
}

// RowFunc is a Row whose query runs in Scan.
type RowFunc func(dest ...any) error

// Scan implements Row.
func (f RowFunc) Scan(dest ...any) error { return f(dest...) }

func sweepInterval() time.Duration { return min(heartbeat.Limit()/10, TurnSilence) }

// watchLocks looks for dead sessions while a call is slow, since it may be waiting for one of
// their locks. The caller calls done when the call returns.
func (l *Log) watchLocks() (done func()) {
	interval, returned := sweepInterval(), make(chan struct{})
	timer := time.AfterFunc(interval, func() {
		l.Spawn(func() {
			for {
				l.endDeadSessions(context.Background(), interval/2)
				select {
				case <-time.After(interval / 8): // another call may just have looked
				case <-returned:
					return
				case <-l.Done():
					return
				}
			}
		})
	})
	return func() {
		timer.Stop()
		close(returned)
	}
}

// suspectLocks looks for dead sessions after a call has failed. A short timeout on the server
// ends a call that waits for one of them before watchLocks acts.
func (l *Log) suspectLocks() {
	l.Spawn(func() { l.endDeadSessions(context.Background(), sweepInterval()) })
}

// endDeadSessions calls Pool.EndDeadSessions unless that was done within interval.
func (l *Log) endDeadSessions(ctx context.Context, interval time.Duration) {
	l.mu.Lock()
	due := time.Since(l.swept) >= interval
	if due {
		l.swept = time.Now()
	}
	l.mu.Unlock()
	if !due || l.Check() != nil || !l.Actions.Allowed(jobs.DeadSessions) {
		return
	}
	bounded, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	l.Spawn(func() { // Close must not wait for a silent database
		select {
		case <-l.Done():
			cancel()
		case <-bounded.Done():
		}
	})
	ended, err := l.Pool.EndDeadSessions(bounded)
	if len(ended) > 0 {
		l.Actions.Took(jobs.DeadSessions, l.Logger.WithField("pids", ended),
			"ended database sessions that held locks although their clients had stopped responding")
	}
	l.sweepErr.Store(&err)
}

// reportJob leaves an outage to the job jobs.Poll.
func (l *Log) reportJob(ctx context.Context, job jobs.Job, err error) {
	if _, ok := l.Answers(); !ok || l.Check() != nil {
		err = nil
	}
	jobs.Report(ctx, job, err)
}

type periodicKey struct{}

// periodic marks work that runs again soon if it fails.
func periodic(ctx context.Context) context.Context {
	return context.WithValue(ctx, periodicKey{}, true)
}

// IsPeriodic reports whether a call is periodic work, which needs no tested connection.
func IsPeriodic(ctx context.Context) bool { return ctx.Value(periodicKey{}) != nil }

// periodicWait is how long periodic work waits for other periodic work.
const periodicWait = 250 * time.Millisecond

// lockPeriodic keeps periodic work from overlapping, so that an idle instance needs only one
// pooled connection. Work that is stuck holds up the rest for no more than periodicWait.
func (l *Log) lockPeriodic() (done func()) {
	select {
	case l.periodic <- struct{}{}:
		return func() { <-l.periodic }
	case <-time.After(periodicWait):
		return func() {}
	}
}

// Repeat calls fn between other periodic work, until ctx ends.
func (l *Log) Repeat(ctx context.Context, interval time.Duration, fn func(context.Context)) {
	for {
		if !jobs.Sleep(ctx, interval) {
			return
		}
		done := l.lockPeriodic()
		bounded, cancel := context.WithTimeout(ctx, l.Timeout)
		fn(bounded)
		cancel()
		done()
	}
}
