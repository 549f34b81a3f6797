package health

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/printable"
)

// docs/monitoring.md states these times.
const (
	checkInterval     = 30 * time.Second
	recheckInterval   = 10 * time.Second // after the start, and after a change that is not confirmed yet
	heartbeatInterval = time.Minute
	checkTimeout      = 20 * time.Second
)

// Monitor judges a server on a timer, and passes the result on to the log, the metrics and its channels. It never
// waits for their readers. A problem begins or ends once two checks in a row agree, so an election is no news.
type Monitor struct {
	Verdicts chan string   // has the newest verdict that was not received yet, as one line
	Beats    chan struct{} // gets a signal every heartbeatInterval while there is no problem

	judge    func(context.Context) *Report
	asked    chan struct{} // 1 buffered
	findings atomic.Pointer[[]finding]

	// These belong to Run.
	appeared, vanished []Problem // in the last check, and not confirmed yet
	open               []Problem // logged as begun
	verdict            string
	beaten             time.Time
}

// NewMonitor returns a Monitor of the reports that judge returns.
func NewMonitor(judge func(context.Context) *Report) *Monitor {
	m := &Monitor{judge: judge, Verdicts: make(chan string, 1), Beats: make(chan struct{}, 1), asked: make(chan struct{}, 1)}
	m.findings.Store(new([]finding))
	return m
}

// Check makes the next check and heartbeat due now.
func (m *Monitor) Check() {
	select {
	case m.asked <- struct{}{}:
	default:
	}
}

// Run checks until ctx ends.
func (m *Monitor) Run(ctx context.Context, log *logrus.Entry) {
	for pause := recheckInterval; ; {
		select {
		case <-time.After(pause):
		case <-m.asked:
			m.beaten = time.Time{}
		case <-ctx.Done():
			return
		}
		checking, cancel := context.WithTimeout(ctx, checkTimeout)
		r := m.judge(checking)
		cancel()
		if ctx.Err() != nil { // a shutdown is no problem
			return
		}
		m.findings.Store(new(r.findings()))
		m.beat(r)
		pause = recheckInterval
		if settled := m.track(r.Problems, log); settled {
			pause = checkInterval
		}
		m.announce(r)
	}
}

// beat also withdraws a signal that a slow reader has not taken yet.
func (m *Monitor) beat(r *Report) {
	if r.Verdict != OK {
		drain(m.Beats)
	} else if time.Since(m.beaten) >= heartbeatInterval {
		m.beaten = time.Now()
		drain(m.Beats)
		m.Beats <- struct{}{}
	}
}

func drain[T any](c chan T) {
	select {
	case <-c:
	default:
	}
}

// without returns the problems that have no counterpart in others. A text has times and sizes, so it only tells
// apart problems with the same code and node.
func without(problems, others []Problem) []Problem {
	problems, others = slices.Clone(problems), slices.Clone(others)
	for _, anyText := range []bool{false, true} {
		problems = slices.DeleteFunc(problems, func(p Problem) bool {
			i := slices.IndexFunc(others, func(o Problem) bool {
				textFits := anyText || o.Text == p.Text
				return o.Code == p.Code && o.Node == p.Node && textFits
			})
			if i >= 0 {
				others = slices.Delete(others, i, i+1)
			}
			return i >= 0
		})
	}
	return problems
}

// track logs the problems that have begun or ended, and reports whether no change awaits its confirmation.
func (m *Monitor) track(found []Problem, log *logrus.Entry) (settled bool) {
	added, gone := without(found, m.open), without(m.open, found)
	m.appeared, m.vanished = without(added, m.appeared), without(gone, m.vanished)
	for _, p := range without(added, m.appeared) {
		log.WithFields(logrus.Fields{"code": p.Code, "problem": p.Text, "next": p.Next}).Error("a problem has begun")
	}
	for _, p := range without(gone, m.vanished) {
		log.WithFields(logrus.Fields{"code": p.Code, "problem": p.Text}).Info("a problem has ended")
	}
	m.open = append(without(found, m.appeared), m.vanished...)
	return len(m.appeared)+len(m.vanished) == 0
}

func (m *Monitor) announce(r *Report) {
	verdict := "All is well."
	switch {
	case len(m.open) > 0:
		verdict = plural(len(m.open), "problem") + " found: " + printable.Line(m.open[0].Text) + " Run keelson status."
	case r.Verdict != OK: // not confirmed yet
		return
	case len(r.Warnings) > 0:
		verdict = "Healthy, with " + plural(len(r.Warnings), "warning") + ". Run keelson status."
	}
	if verdict != m.verdict {
		m.verdict = verdict
		drain(m.Verdicts)
		m.Verdicts <- verdict
	}
}
