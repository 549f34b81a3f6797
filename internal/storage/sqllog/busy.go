package sqllog

import (
	"strings"
	"time"
)

// busyTerm is how long a refused connection is reported, unless a later one succeeds.
const busyTerm = 30 * time.Second

// refusedConnection is the latest attempt that the database has refused. Clients only get
// etcd's "no leader", and polls may keep succeeding on a connection that is already open.
type refusedConnection struct {
	warning     string
	at          time.Time
	connections int64 // SettingsMonitor.connections at that time
}

// noteRefusal logs err and keeps it for busyWarning, if the database has refused a connection.
// A login that has never worked is not noted, because it fails the start.
func (l *Log) noteRefusal(err error) {
	class := l.Errors.Class(err)
	if !class.Busy && (!class.Unauthorized || l.Seen().Epoch == 0) {
		return
	}
	warning := "the database refuses new connections: "
	if class.Throttled {
		warning = "the database account has reached an hourly limit: "
	}
	warning += strings.Join(strings.Fields(err.Error()), " ") // pgx uses a line for each attempt
	l.refused.Store(&refusedConnection{warning, time.Now(), l.Monitor.connections.Load()})
	l.Monitor.Warn(l.Logger, warning)
}

// busyWarning returns the warning of noteRefusal if it still applies.
func (l *Log) busyWarning() []string {
	if r := l.refused.Load(); r != nil && time.Since(r.at) < busyTerm && r.connections == l.Monitor.connections.Load() {
		return []string{r.warning}
	}
	return nil
}
