// Package jobs runs what a server does by itself. Each Job has a name, owners start their goroutines as a
// Group, and Actions is the switch and the record for the jobs that could do harm.
//
// Background work has no client to return an error to, so it reports each attempt to the Monitor in its context.
// A job that keeps failing is logged, shown in a metric, and fails the health checks.
package jobs

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/sirupsen/logrus"
)

// essential reports whether clients get wrong results without j. The other jobs do not affect
// readiness: they tend to fail on all servers at once, which would then all be taken offline.
func (j Job) essential() bool { return j == LeaseClaim || j == LeaseExpiry }

const (
	defaultGrace = 15 * time.Second
	logInterval  = time.Minute

	// maxGap is the longest time between two failures of one streak.
	maxGap = 15 * time.Minute
	// idleSlack is added to the expected time of the next attempt; see streak.until.
	idleSlack = 30 * time.Second
)

// streak is a series of failures without a success.
type streak struct {
	first, last, logged time.Time
	cause               error // of the last failure

	// until is when the job stops counting as failing. A job whose work has gone away, such
	// as a lease that its client has revoked, never reports a success.
	until time.Time
}

// Monitor tracks the jobs of one server. It is safe for concurrent use.
type Monitor struct {
	logger   *logrus.Entry
	failures *prometheus.CounterVec

	mu      sync.Mutex
	grace   time.Duration  // mu; how long a job may fail before it counts as failing
	streaks map[Job]streak // mu
}

// NewMonitor returns a Monitor without failures.
func NewMonitor(logger *logrus.Entry) *Monitor {
	return &Monitor{
		grace: defaultGrace, logger: logger, streaks: make(map[Job]streak),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "keelson_background_failures_total", Help: "Failed attempts of a background job.",
		}, []string{"task"}), // Prometheus reserves the label job
	}
}

// SetGrace is for tests.
func (m *Monitor) SetGrace(grace time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.grace = grace
}

type monitorKey struct{}

// Context returns a context whose jobs report to m.
func (m *Monitor) Context(ctx context.Context) context.Context {
	return context.WithValue(ctx, monitorKey{}, m)
}

// Report records the result of an attempt. It ignores an error once ctx has ended, and does
// nothing if ctx has no Monitor.
func Report(ctx context.Context, job Job, err error) {
	if m, ok := ctx.Value(monitorKey{}).(*Monitor); ok && (err == nil || ctx.Err() == nil) {
		m.record(job, err)
	}
}

func (m *Monitor) record(job Job, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s, now := m.streaks[job], time.Now()
	if err == nil {
		if delete(m.streaks, job); !s.logged.IsZero() {
			m.logger.WithField("task", job).Info("a background job has stopped failing")
		}
		return
	}
	m.failures.WithLabelValues(string(job)).Inc()
	if now.Sub(s.last) > maxGap {
		s = streak{first: now, last: now}
	}
	if lasted := now.Sub(s.first); lasted >= m.grace {
		s.until = now.Add(2*now.Sub(s.last) + idleSlack)
		if now.Sub(s.logged) >= logInterval {
			s.logged = now
			m.logger.WithError(err).WithFields(logrus.Fields{"task": job, "for": lasted.Round(time.Second).String()}).Error("a background job keeps failing")
		}
	}
	s.last, s.cause = now, err
	m.streaks[job] = s
}

// Failing reports whether job keeps failing.
func (m *Monitor) Failing(job Job) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Now().Before(m.streaks[job].until)
}

// Recent returns the error of the job's last attempt, if that was a moment ago. Unlike Check, it
// has no grace period.
func (m *Monitor) Recent(job Job) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.streaks[job]; time.Since(s.last) < idleSlack {
		return s.cause
	}
	return nil
}

// Check returns an error that names the jobs that keep failing. It omits the causes, because
// health checks need no login.
func (m *Monitor) Check(essentialOnly bool) (err error) {
	for _, job := range monitored {
		if (job.essential() || !essentialOnly) && m.Failing(job) {
			err = errors.Join(err, fmt.Errorf("%s keeps failing; the log has the cause", job))
		}
	}
	return err
}

// Collectors returns the metrics of all jobs.
func (m *Monitor) Collectors() []prometheus.Collector {
	collectors := []prometheus.Collector{m.failures}
	for _, job := range monitored {
		m.failures.WithLabelValues(string(job))
		collectors = append(collectors, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "keelson_background_failing", Help: "Whether a background job keeps failing.", ConstLabels: prometheus.Labels{"task": string(job)},
		}, func() float64 {
			if m.Failing(job) {
				return 1
			}
			return 0
		}))
	}
	return collectors
}
