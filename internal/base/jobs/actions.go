package jobs

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/sirupsen/logrus"
)

// Actions is one server's switch and record for the jobs that move a role, change the members or end a database
// session. It is safe for concurrent use, and never blocks. A nil Actions allows everything, and only logs.
type Actions struct {
	off   []Job
	count *prometheus.CounterVec

	mu     sync.Mutex
	latest []Taken // mu; one for each action, the newest first
}

// Taken is an action that a server has taken. Its JSON form travels between releases.
type Taken struct {
	Action   Job       `json:"action"`
	At       time.Time `json:"at"`
	Evidence string    `json:"evidence"`
}

// NewActions returns Actions that allow all but the named ones. The name "all" stands for every action, and "none" for none.
func NewActions(disabled []string) (*Actions, error) {
	a := &Actions{count: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "keelson_automatic_actions_total",
		Help: "Actions by which this server has moved a role, changed the members or ended a database session by itself.",
	}, []string{"action"})}
	for _, job := range switchable {
		a.count.WithLabelValues(string(job))
	}
	for _, name := range disabled {
		switch job := Job(strings.ReplaceAll(strings.ToLower(strings.TrimSpace(name)), "-", "_")); {
		case job == "" || job == "none":
		case job == "all":
			a.off = append(a.off, switchable...)
		case job.IsAction():
			a.off = append(a.off, job)
		default:
			return nil, fmt.Errorf("%q is not an action that can be turned off: use all, or some of %s", name, Join(switchable))
		}
	}
	slices.Sort(a.off)
	a.off = slices.Compact(a.off)
	return a, nil
}

// Join lists the names of jobs.
func Join(list []Job) string {
	names := make([]string, len(list))
	for i, job := range list {
		names[i] = string(job)
	}
	return strings.Join(names, ", ")
}

// Allowed reports whether the server may take an action.
func (a *Actions) Allowed(action Job) bool { return a == nil || !slices.Contains(a.off, action) }

// Took logs and records an action. evidence is a sentence without a period, which says what was observed and what was done.
func (a *Actions) Took(action Job, log *logrus.Entry, evidence string) {
	level := logrus.WarnLevel
	if action == StoppingLeader || action == PromoteLearner { // these follow from what the operator has asked for
		level = logrus.InfoLevel
	}
	log.WithField("action", action).Log(level, evidence)
	if a == nil {
		return
	}
	a.count.WithLabelValues(string(action)).Inc()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.latest = slices.DeleteFunc(a.latest, func(t Taken) bool { return t.Action == action })
	a.latest = slices.Insert(a.latest, 0, Taken{action, time.Now().UTC(), evidence})
}

// Latest returns the latest of each action since the server started, the newest first.
func (a *Actions) Latest() []Taken {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.latest)
}

// Disabled returns the actions that are turned off.
func (a *Actions) Disabled() []Job { return slices.Clone(a.off) }

// Collector returns the metric that counts the actions.
func (a *Actions) Collector() prometheus.Collector { return a.count }
