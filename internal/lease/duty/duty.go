// Package duty moves the role of expiring leases and making backups away from a server that makes no progress
// with it. A move gives every lease its full time again, so it needs evidence that it will help:
//
//  1. The holder posts a note that a duty is stuck, whatever the cause.
//  2. Every server makes a small trial of that duty, and the others post their results.
//  3. The holder resigns if another server would do better (decide.go). Those that would not let it go first.
//
// A server without the role also makes trials after its start, a resignation or a failed trial, until they pass. Otherwise
// nothing is posted or tried while all is well. The notes are only advice: the role's own protocol keeps it exclusive.
package duty

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// Kind names a duty in notes and in the log.
type Kind string

// The duties.
const (
	Leases     Kind = "lease_expiry"
	Continuous Kind = "continuous_backup"
	Snapshots  Kind = "snapshots"
)

// kinds is in order of importance.
var kinds = []Kind{Leases, Continuous, Snapshots}

// patience is longer than the pause between a duty's retries, so that it can recover after an outage of all servers.
var patience = map[Kind]time.Duration{Leases: 40 * time.Second, Continuous: 90 * time.Second, Snapshots: 15 * time.Minute}

const (
	interval      = 3 * time.Second
	timeout       = 5 * time.Second  // of each trial, and of each call of the Role
	retryInterval = 15 * time.Second // of the trials that settle a doubt

	// NoteTerm is how long a note counts. It covers a round in which all trials time out.
	NoteTerm = 20 * time.Second
)

// Duty is work that comes with the role.
type Duty struct {
	Stuck func() bool                 // whether the holder's work is failing or overdue; must not block
	Try   func(context.Context) error // a harmless trial, on any server
}

// Role is one server's access to the role. Its methods do not retry, and notes need not be durable.
type Role interface {
	Held() bool
	// Notes returns those that other servers have posted within NoteTerm.
	Notes(ctx context.Context) ([]Note, error)
	// Post replaces this server's note.
	Post(ctx context.Context, n Note) error
	// Resign gives up the role soon.
	Resign()
	// StandBack makes this server take a free role only if no other one does, until the given time.
	StandBack(until time.Time)
}

// Instance is the Role on a shared database.
type Instance interface {
	Role
	// Lag is how long this server has been unable to catch up with the log.
	Lag() time.Duration
	// Slow reports whether its writes have recently been slow to arrive or to evaluate. The database may be the cause.
	Slow() bool
}

// Judge remembers how a server has done. The zero value is ready. Calls of Run must not overlap.
type Judge struct {
	Actions *jobs.Actions

	troubles map[Kind]trouble
	barred   map[Kind]time.Time // until when
	resigned time.Time
	posted   bool

	doubts  map[Kind]int // the duties that it may be unable to take over, with their failed trials
	retried time.Time

	last   atomic.Pointer[Handover]
	unable atomic.Pointer[[]Kind]
}

// Handover records that a server has resigned.
type Handover struct {
	Stuck []Kind    `json:"stuck"`
	At    time.Time `json:"at"`
}

// LastHandover returns nil if there was none. It may be called during Run.
func (j *Judge) LastHandover() *Handover { return j.last.Load() }

// Run takes part in the handovers of role until ctx ends.
func (j *Judge) Run(ctx context.Context, role Role, duties map[Kind]Duty, log *logrus.Entry) {
	role.StandBack(j.resigned.Add(longBar))
	if j.doubts == nil {
		j.doubts = map[Kind]int{Continuous: 0} // snapshots test their own location
	}
	for jobs.Sleep(ctx, interval) {
		if !role.Held() {
			j.troubles = nil
			j.offer(ctx, role, duties)
			j.settleDoubts(ctx, duties, log)
			continue
		}
		j.unable.Store(nil) // the duties now report their own failures
		bars := j.observe(ctx, role, duties).decide()
		if bars == nil || !j.Actions.Allowed(jobs.StuckDuties) {
			continue
		}
		stuck := slices.Sorted(maps.Keys(bars))
		j.last.Store(&Handover{stuck, time.Now().UTC()})
		j.Actions.Took(jobs.StuckDuties, log.WithField("tasks", stuck),
			"this server makes no progress with tasks that another one can do, so it hands over lease expiry and backups")
		j.resigned, j.barred = time.Now(), make(map[Kind]time.Time)
		for kind, bar := range bars {
			j.doubts[kind] = 1
			j.barred[kind] = j.resigned.Add(bar)
		}
		role.StandBack(j.resigned.Add(longBar))
		role.Resign()
	}
}

// Unable returns the duties that this server could not take over. It may be called during Run.
func (j *Judge) Unable() []Kind {
	if kinds := j.unable.Load(); kinds != nil {
		return *kinds
	}
	return nil
}

// settleDoubts repeats the trials that have not passed yet. A single failure does not count.
func (j *Judge) settleDoubts(ctx context.Context, duties map[Kind]Duty, log *logrus.Entry) {
	if len(j.doubts) == 0 || time.Since(j.retried) < retryInterval {
		return
	}
	var unable []Kind
	for _, kind := range slices.Sorted(maps.Keys(j.doubts)) {
		var err error
		if d, ok := duties[kind]; ok {
			err = d.tryWithin(ctx, retryInterval) // a slow link is no failure
		}
		if err == nil {
			delete(j.doubts, kind)
			continue
		}
		j.doubts[kind]++
		if j.doubts[kind] == 2 && ctx.Err() == nil {
			log.WithError(err).WithField("task", kind).Error("this server could not take over a task")
		}
		if j.doubts[kind] >= 2 {
			unable = append(unable, kind)
		}
	}
	j.retried = time.Now()
	j.unable.Store(&unable)
}

// observe is a round of the holder.
func (j *Judge) observe(ctx context.Context, role Role, duties map[Kind]Duty) situation {
	s := situation{troubles: make(map[Kind]trouble), resigned: time.Since(j.resigned)}
	before := j.troubles
	j.troubles = s.troubles
	for kind, d := range duties {
		if d.Stuck() {
			s.own.Stuck = append(s.own.Stuck, kind)
		} else {
			s.own.Able = append(s.own.Able, kind)
		}
	}
	if len(s.own.Stuck) == 0 {
		j.post(ctx, role, Note{})
		return s
	}
	j.post(ctx, role, s.own)
	s.others = notes(ctx, role) // before the trials, so that the end of an outage cannot count against the holder
	for _, kind := range s.own.Stuck {
		switch {
		case !slices.ContainsFunc(s.others, func(n Note) bool { return slices.Contains(n.Able, kind) }):
		case passes(ctx, duties[kind]):
			s.troubles[kind] = trouble{unexplained: before[kind].unexplained + interval}
		default:
			s.troubles[kind] = trouble{failed: before[kind].failed + 1, unexplained: before[kind].unexplained}
		}
	}
	return s
}

// offer is a round of another server.
func (j *Judge) offer(ctx context.Context, role Role, duties map[Kind]Duty) {
	others := notes(ctx, role)
	i := slices.IndexFunc(others, func(n Note) bool { return len(n.Stuck) > 0 })
	if i < 0 {
		j.post(ctx, role, Note{})
		return
	}
	holder, own := others[i], Note{Able: j.tryAll(ctx, duties, others[i].Stuck)}
	if len(own.Able) > 0 {
		own.Able = append(own.Able, j.tryAll(ctx, duties, holder.Able)...)
	}
	switch {
	case own.Outdoes(holder):
		role.StandBack(time.Time{})
	case time.Since(j.resigned) < longBar:
		role.StandBack(j.resigned.Add(longBar))
	default:
		role.StandBack(time.Now().Add(shortBar))
	}
	j.post(ctx, role, own)
}

func (j *Judge) tryAll(ctx context.Context, duties map[Kind]Duty, wanted []Kind) (able []Kind) {
	for _, kind := range wanted {
		switch d, ok := duties[kind]; {
		case !ok || time.Now().Before(j.barred[kind]):
		case passes(ctx, d):
			able = append(able, kind)
		default:
			j.doubts[kind] = max(j.doubts[kind], 1)
		}
	}
	return able
}

func passes(ctx context.Context, d Duty) bool { return d.tryWithin(ctx, timeout) == nil }

func (d Duty) tryWithin(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return d.Try(ctx)
}

// notes returns none after an error, so the role stays where it is. The stuck duty reports its own failure.
func notes(ctx context.Context, role Role) []Note {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	all, err := role.Notes(ctx)
	if err != nil {
		return nil
	}
	return all
}

// post sends an empty note only to withdraw the previous one.
func (j *Judge) post(ctx context.Context, role Role, n Note) {
	empty := len(n.Stuck)+len(n.Able) == 0
	if empty && !j.posted {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_ = role.Post(ctx, n) // the next round repeats it, and an old note expires
	j.posted = !empty
}
