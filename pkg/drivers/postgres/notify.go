package postgres

import (
	"context"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// PostgreSQL commits transactions with a NOTIFY one at a time, on the whole server, and
// each commit may wait for a standby. So keelson announces a batch after its commit, in
// another transaction, which waits for nothing. One notification
// covers all batches before it. It is sent only if there are other instances. They also
// poll, so a lost notification only delays them.
//
// Where notifications do not arrive, as behind a pooler, the announcement also raises the
// marker. Otherwise each reader would need a commit to learn that the batch is durable.

const (
	// notify must not wait for a standby: reading the server's catalog may write to its
	// log.
	notify = "SELECT pg_notify($1, $2), " + unawaited

	// notifyInterval is between two notifications, so that one can announce several
	// batches.
	notifyInterval = 2 * time.Millisecond

	// notifyBackoff is how long announcing stops after the database has refused it.
	notifyBackoff = 10 * time.Second

	probePrefix = "probe "
)

// notifier tells other instances that this one has appended batches.
type notifier struct {
	mu      sync.Mutex
	running bool      // mu
	due     bool      // mu; there is something to announce
	batches int64     // mu; appended since the last notification
	missed  int64     // mu; batches that were not announced
	quiet   time.Time // mu; nothing is announced before this time
	refused string    // mu; code of the error that was logged
}

// announce soon tells the other instances how far the log goes. batches were appended
// since the last call.
func (l *Log) announce(batches int64) {
	if !l.notifies || !l.core.Others.Load() {
		return
	}
	a := &l.notifier
	a.mu.Lock()
	defer a.mu.Unlock()
	if time.Now().Before(a.quiet) {
		a.missed += batches
		return
	}
	a.due = true
	a.batches += batches
	if !a.running {
		a.running = l.Spawn(l.sendAnnouncements)
	}
}

// sendAnnouncements sends notifications until nothing is due.
func (l *Log) sendAnnouncements() {
	a := &l.notifier
	for {
		a.mu.Lock()
		if !a.due {
			a.running = false
			a.mu.Unlock()
			return
		}
		batches := a.batches
		a.due, a.batches = false, 0
		a.mu.Unlock()
		l.announced(batches, l.sendAnnouncement())
		select {
		case <-time.After(notifyInterval):
		case <-l.Done():
		}
	}
}

// sendAnnouncement says up to which batch the log is durable, in which epoch. Older releases omit the later fields.
func (l *Log) sendAnnouncement() error {
	p := l.core.Durable()
	payload := fmt.Sprintf("%d %s %d %x", p.Position, l.core.Instance, l.core.Seen().Epoch, p.ID)
	if !l.sharesFsyncs() || l.listening.Load() {
		return l.sendNotification(payload)
	}
	ctx, cancel := context.WithTimeout(context.Background(), pingTimeout)
	defer cancel()
	return l.with(ctx, func(c *pgx.Conn) error {
		return conn{c, l}.Exec(ctx, raiseMarker+", pg_notify($3, $4)", int64(p.Position), p.HeadID(), l.set.channel, payload)
	})
}

func (l *Log) sendNotification(payload string) error {
	ctx, cancel := context.WithTimeout(context.Background(), pingTimeout)
	defer cancel()
	return l.with(ctx, func(c *pgx.Conn) error {
		_, err := c.Exec(ctx, notify, l.set.channel, payload)
		return err
	})
}

// announced notes the result of a notification for batches. If the database refuses
// notifications, because its queue is full or the role has no right, none is sent for a
// while. This is logged once.
func (l *Log) announced(batches int64, err error) {
	a := &l.notifier
	a.mu.Lock()
	defer a.mu.Unlock()
	if err == nil {
		a.refused = ""
		return
	}
	a.missed += batches
	e := serverError(err)
	if e == nil || isTransient(err) {
		return
	}
	a.quiet = time.Now().Add(notifyBackoff)
	if a.refused == e.Code {
		return
	}
	a.refused = e.Code
	if e.Code == codeLimitExceeded {
		l.logger.WithError(err).Warnf("the database's queue of notifications is full, so other instances see writes up to %v later; end the session that listens but does not read", pollNotified)
		return
	}
	l.logger.WithError(err).Warnf("the database refuses notifications, so other instances see writes up to %v later", pollNotified)
}

// handleNotification does what a notification asks for. If the notification announces
// another instance's batches, it returns their position.
func (l *Log) handleNotification(payload string) (eventlog.Position, bool) {
	if payload == reportRequest {
		l.core.ReportNow()
		return 0, false
	}
	if strings.HasPrefix(payload, probePrefix) {
		// An instance that begins to listen may have missed a notification.
		l.core.Others.Store(true)
		l.announce(0)
		return 0, false
	}
	fields := strings.Fields(payload)
	if len(fields) < 2 || fields[1] == l.core.Instance {
		return 0, false
	}
	number, err := strconv.ParseInt(fields[0], 10, 64)
	position := eventlog.Position(number)
	epoch := strconv.FormatInt(l.core.Seen().Epoch, 10)
	if err == nil && len(fields) > 2 && fields[2] == epoch {
		durable := logstate.Place{Position: position}
		if len(fields) > 3 {
			id, _ := hex.DecodeString(fields[3]) // without it, the announcement confirms no provisional batch
			copy(durable.ID[:], id)
		}
		l.core.LearnDurable(durable)
	}
	return position, err == nil
}
