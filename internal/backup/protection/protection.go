// Package protection remembers which backup, encryption and history settings the servers that share
// data have had. A server that lacks one then knows it, even while the others are down.
//
// Of most settings only the name is kept. A server cannot adopt another's value, because paths, keys and
// credentials belong to a machine. The exception is each server's Retention: a backup expires only if all agree.
package protection

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// Setting is the name of a flag. It is stored, and travels between releases.
type Setting string

// The settings that protect the data.
const (
	Snapshots           Setting = "snapshot-schedule"
	SnapshotDir         Setting = "snapshot-dir"
	SnapshotRetention   Setting = "snapshot-retention"
	Continuous          Setting = "continuous-backup"
	ContinuousRetention Setting = "continuous-backup-retention"
	Encryption          Setting = "backup-encrypt-to"
	History             Setting = "history-retention"
	Restore             Setting = "restore-if-empty"
)

// encrypted is stored like a setting, by a server that has had Encryption itself.
const encrypted Setting = "has-encrypted"

// None is the value with which an operator gives up a protection.
const None = "none"

var settings = map[Setting]struct {
	partOf      []Setting // it matters only to a server that has one of these
	effect, off string
}{
	Snapshots:           {nil, "it makes no scheduled backups", None},
	SnapshotDir:         {[]Setting{Snapshots}, "it keeps its backups in the data directory", "DIRECTORY"},
	SnapshotRetention:   {[]Setting{Snapshots}, "it deletes no old backups", "7"},
	Continuous:          {nil, "it does not write the continuous backup", None},
	ContinuousRetention: {[]Setting{Continuous}, "it deletes nothing from the continuous backup", "168h"},
	Encryption:          {[]Setting{Snapshots, Continuous}, "it refuses to make backups", None},
	History:             {nil, "undelete may not reach past the last compaction", "0"},
	Restore:             {[]Setting{Snapshots, Continuous}, "it would start empty after losing its data", "false"},
}

// Explain describes a server that lacks s, and says what to do.
func (s Setting) Explain(server string) (problem, next string) {
	problem = fmt.Sprintf("%s has no --%s, which has been protecting this data", server, s)
	next = fmt.Sprintf("Restart it with the same --%s as the other servers, or as before.", s)
	if d, ok := settings[s]; ok {
		problem += ", so " + d.effect
		next += fmt.Sprintf(" If the change is intended, confirm it with --%s=%s.", s, d.off)
	}
	return problem + ".", next
}

// Own are the settings of one server.
type Own struct {
	Has    []Setting
	Waived []Setting // explicitly turned off, or set to the default
	Keeps  Retention
}

func (o Own) has(s Setting) bool { return slices.Contains(o.Has, s) }

func (o Own) waives(s Setting) bool {
	return slices.Contains(o.Waived, s) || s == encrypted && o.waives(Encryption)
}

// lacks returns those of the expected settings that the server should have, but does not.
func (o Own) lacks(expected []Setting) []Setting {
	return slices.DeleteFunc(slices.Clone(expected), func(s Setting) bool {
		d, known := settings[s]
		return !known || o.has(s) || o.waives(s) || d.partOf != nil && !slices.ContainsFunc(d.partOf, o.has)
	})
}

// Known is what a server knows of those that share its data.
type Known struct {
	Expected []Setting
	Others   Kept // never changed once it is returned
}

// Record exchanges settings with the other servers. Unless fresh is set, it may repeat a recent answer. After an
// error it returns what it knew before. The error is ErrUnknown if the others' settings could not be read.
type Record func(ctx context.Context, own Own, fresh bool) (Known, error)

// The errors of Monitor.Check.
var (
	ErrLacking = errors.New("another server has a setting that this one lacks")
	ErrUnknown = errors.New("the settings of the other servers are unknown")
)

const (
	firstPause = 100 * time.Millisecond // doubles up to interval
	interval   = 2 * time.Second
	timeout    = 10 * time.Second
)

// Monitor compares a server's settings with a Record. It is safe for concurrent use.
type Monitor struct {
	Own
	log     *logrus.Entry
	tried   chan struct{} // closed after the first comparison, which also records this server's settings
	known   chan struct{} // closed once the others' settings have been read
	ended   chan struct{} // closed when Run returns
	again   chan func()   // asks for a fresh comparison, and is called after it
	Missing *prometheus.GaugeVec

	mu      sync.Mutex
	last    Known     // mu
	lacking []Setting // mu
	unknown error     // mu; why known is still open
}

// NewMonitor returns a Monitor, which must be run.
func NewMonitor(own Own, log *logrus.Entry) *Monitor {
	m := &Monitor{Own: own, log: log, unknown: ErrUnknown, tried: make(chan struct{}), known: make(chan struct{}), Missing: prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "keelson_protection_missing", Help: "1 if this server lacks a backup, encryption or history setting that a server on the same data has had.",
	}, []string{"setting"})}
	m.ended, m.again = make(chan struct{}), make(chan func())
	m.update(Known{})
	return m
}

// Run compares until ctx ends. record is nil if there is nowhere to keep one.
func (m *Monitor) Run(ctx context.Context, record Record) {
	known := sync.OnceFunc(func() { close(m.known) })
	tried := sync.OnceFunc(func() { close(m.tried) })
	defer tried()
	defer close(m.ended)
	if record == nil {
		known()
		return
	}
	var limit jobs.Limiter
	var asked func()
	backoff := jobs.Backoff{First: firstPause, Last: interval}
	for pause := backoff.First; ; pause = backoff.After(pause) {
		bounded, cancel := context.WithTimeout(ctx, timeout)
		found, err := record(bounded, m.Own, asked != nil)
		cancel()
		m.update(found)
		if errors.Is(err, ErrUnknown) {
			m.mu.Lock()
			m.unknown = err
			m.mu.Unlock()
		} else {
			known()
			pause = interval
		}
		tried()
		if asked != nil {
			asked()
			asked = nil
		}
		if errors.Is(err, errSettled) {
			return
		}
		if err != nil && pause == interval && ctx.Err() == nil && limit.Allow("", time.Hour) {
			m.log.WithError(err).Info("cannot compare the backup and history settings with those of other servers; trying again")
		}
		select {
		case <-time.After(pause):
		case asked = <-m.again:
		case <-ctx.Done():
			return
		}
	}
}

func (m *Monitor) update(found Known) {
	lacking := m.lacks(found.Expected)
	m.mu.Lock()
	defer m.mu.Unlock()
	for s := range settings {
		if gauge := m.Missing.WithLabelValues(string(s)); !slices.Contains(lacking, s) {
			gauge.Set(0)
		} else if !slices.Contains(m.lacking, s) {
			gauge.Set(1)
			problem, next := s.Explain("this server")
			m.log.Warn(problem + " " + next)
		}
	}
	m.last, m.lacking = found, lacking
}

// Check returns nil only if the server is known not to lack s, and otherwise ErrLacking or ErrUnknown.
// It waits for the first comparison, and a few seconds more if it needs the settings of other servers.
func (m *Monitor) Check(ctx context.Context, s Setting) error {
	if m == nil {
		return nil
	}
	<-m.tried
	if len(m.lacks([]Setting{s})) == 0 {
		return nil
	}
	select {
	case <-m.known:
	case <-ctx.Done():
	case <-time.After(timeout):
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if slices.Contains(m.lacking, s) {
		return ErrLacking
	}
	select {
	case <-m.known:
		return nil
	default:
		return m.unknown
	}
}

// MayLack reports whether Check fails.
func (m *Monitor) MayLack(s Setting) bool { return m.Check(context.Background(), s) != nil }

// Refresh compares the settings now, and returns the retentions of the other servers. It is for the moment before a
// deletion: a server that has just returned may not have heard of a longer retention yet. The error is ErrUnknown.
func (m *Monitor) Refresh() (Kept, error) {
	if m == nil {
		return nil, nil
	}
	done := make(chan struct{})
	select {
	case m.again <- func() { close(done) }:
		<-done
	case <-m.ended:
	}
	select {
	case <-m.known:
		return m.Others(), nil
	default:
		return nil, ErrUnknown
	}
}

// Others returns the retentions of the other servers, as last compared.
func (m *Monitor) Others() Kept {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last.Others
}

// HasEncrypted reports whether this server has encrypted backups before, and has not given that up explicitly.
func (m *Monitor) HasEncrypted() bool {
	if m == nil {
		return false
	}
	<-m.tried
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Contains(m.last.Expected, encrypted)
}

// Lacking returns the settings that the server is known to lack.
func (m *Monitor) Lacking() []Setting {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(slices.Values(m.lacking))
}
