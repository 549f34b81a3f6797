package sqllog

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"
)

// Server settings can change at any time, and pooled connections may lead to different
// hosts. So each connection is checked when it is made, and again when it leaves the pool
// after its last check has expired. An unused connection costs nothing.
// Settings that can invalidate the very next commit are tested by the append statement.

const (
	// checkTerm is how long a check is valid.
	checkTerm = 5 * time.Second

	// clusterCheckTerm is well below the time that a database cluster needs to evict a node.
	clusterCheckTerm = time.Second

	// warningTerm is how long a warning must be absent before it is logged again.
	warningTerm = time.Minute
)

// Findings is the result of reading a server's settings.
type Findings struct {
	Warnings  []string
	Refusal   error  // a setting for which writes are refused, whether or not Read fails
	Limit     string // a setting that fails large writes and prevents a restart
	Clustered bool   // a setting could let this node split from its cluster

	ClockAhead *time.Duration // see driver.Roster
}

// SettingsCheck is the check of one connection. It belongs to the connection's user.
type SettingsCheck struct {
	// Read reads the settings. It returns an error if the connection must not be used.
	Read func(ctx context.Context) (Findings, error)

	// Probe is set if the connection may lead to a host that the log does not use.
	Probe bool

	expires time.Time
	serial  int64
}

// Serial is the number of the connection among those that have passed their check, or 0.
func (c *SettingsCheck) Serial() int64 { return c.serial }

// ExpireWithin makes the check due now if it would be due within d, and reports whether it is.
func (c *SettingsCheck) ExpireWithin(d time.Duration) bool {
	due := time.Until(c.expires) <= d
	if due {
		c.expires = time.Time{}
	}
	return due
}

// SettingsMonitor runs the checks of a log's connections. The zero value is ready for use.
type SettingsMonitor struct {
	connections atomic.Int64 // how many new connections have passed their check
	roundTrip   atomic.Int64

	Certificates Certificates

	mu     sync.Mutex
	latest Findings             // mu
	seen   map[string]time.Time // mu; when each warning was last found
}

// Check runs c unless its last result is still valid, and logs new warnings if logger is not
// nil. After an error, the caller must discard the connection.
func (m *SettingsMonitor) Check(ctx context.Context, c *SettingsCheck, logger *logrus.Entry) error {
	now := time.Now()
	if now.Before(c.expires) {
		return nil
	}
	found, err := c.Read(ctx)
	if !c.Probe && (err == nil || found.Refusal != nil) {
		m.mu.Lock()
		m.latest = found
		m.latest.Warnings = slices.Clip(found.Warnings) // callers of Latest append to them
		m.mu.Unlock()
	}
	if err != nil {
		return err
	}
	m.roundTrip.Store(int64(time.Since(now)))
	if c.serial == 0 {
		c.serial = m.connections.Add(1)
	}
	c.expires = now.Add(checkTerm)
	if found.Clustered {
		c.expires = now.Add(clusterCheckTerm)
	}
	if found.Refusal != nil && !c.Probe {
		m.Warn(logger, "refusing writes: "+found.Refusal.Error())
	}
	for _, warning := range found.Warnings {
		m.Warn(logger, warning)
	}
	return nil
}

// RoundTrip returns how long the latest check took.
func (m *SettingsMonitor) RoundTrip() time.Duration { return time.Duration(m.roundTrip.Load()) }

// Warn logs a warning unless it is a repetition, or logger is nil.
func (m *SettingsMonitor) Warn(logger *logrus.Entry, warning string) {
	if logger != nil && m.isNew(warning, time.Now()) {
		logger.Warn(warning)
	}
}

// Latest returns the findings of the latest check.
func (m *SettingsMonitor) Latest() Findings {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.latest
}

func (m *SettingsMonitor) isNew(warning string, now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.seen == nil {
		m.seen = make(map[string]time.Time)
	}
	last, ok := m.seen[warning]
	m.seen[warning] = now
	return !ok || now.Sub(last) > warningTerm
}

// LogWarnings logs warnings unless logger is nil.
func LogWarnings(logger *logrus.Entry, warnings []string) {
	var m SettingsMonitor
	for _, warning := range warnings {
		m.Warn(logger, warning)
	}
}
