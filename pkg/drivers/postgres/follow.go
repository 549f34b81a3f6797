package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
)

const (
	// These are the pauses between two queries for the head. Polling finds every batch;
	// notifications only make it faster. Without them it must be fast on its own, if
	// there are other instances.
	pollIdle     = 4 * time.Second // there are no other instances, and a new one would notify
	pollNotified = time.Second
	pollAlone    = 50 * time.Millisecond

	// fastPollPeriod is for how long polling is fast after a batch that was not announced:
	// the other instance may be unable to announce.
	fastPollPeriod = 10 * time.Second

	probeTimeout  = 2 * time.Second  // how long a probe may take to come back
	probeBackoff  = time.Minute      // the pause after a probe that did not come back
	reconnectWait = time.Second      // the pause after a lost connection
	idlePing      = 10 * time.Second // the pause between two checks of the connection
)

// Follow calls notify with the position of the head whenever another instance may have
// moved it, until ctx ends or the log fails. Without it the log does not notice what
// others write. notify must not block.
func (l *Log) Follow(ctx context.Context, notify func(eventlog.Position)) error {
	var background sync.WaitGroup
	defer background.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if l.notifies {
		background.Go(func() { l.listen(ctx, notify) })
	}
	keepWarm := func() { l.core.Repeat(ctx, warmInterval, l.pool.keepWarm) }
	background.Go(func() { jobs.Do(jobs.Connections, keepWarm) })
	var before, looked eventlog.Position
	var unheard time.Time // when the newest batch was found that nobody had announced
	return l.core.Poll(ctx, notify, func(head eventlog.Position) time.Duration {
		if before > looked && l.core.Durable().Position < before { // there was time to announce it
			unheard = time.Now()
		}
		looked, before = before, head
		switch listening, others := l.listening.Load(), l.core.Others.Load(); {
		case time.Since(unheard) <= fastPollPeriod, others && !listening:
			return pollAlone
		case listening && !others:
			return pollIdle
		}
		return pollNotified
	})
}

// listen passes notifications on. It has its own connection, and makes a new one if that
// is lost.
func (l *Log) listen(ctx context.Context, notify func(eventlog.Position)) {
	said := false
	for ctx.Err() == nil {
		err := l.listenOnce(ctx, notify)
		l.listening.Store(false)
		wait := reconnectWait
		if errors.Is(err, errNoProbe) || errors.Is(err, errSharedSession) || serverError(err) != nil && !isTransient(err) {
			wait = probeBackoff
			if !said {
				why := "probably because of a connection pooler"
				if e := serverError(err); e != nil && e.Code == codeLimitExceeded {
					why = "because their queue is full"
				} else if errors.As(err, new(*pgconn.ConnectError)) {
					why = "because the database refused a new connection"
				}
				l.logger.WithError(err).Infof("notifications from the database do not arrive, %s: this server polls for other instances' writes every %v", why, pollAlone)
			}
			said = true
		}
		jobs.Sleep(ctx, wait)
	}
}

var (
	errNoProbe       = fmt.Errorf("%w: a notification was not delivered", ErrUnavailable)
	errSharedSession = errors.New("connections share the sessions of the database")
)

func (l *Log) listenOnce(ctx context.Context, notify func(eventlog.Position)) error {
	start, cancel := context.WithTimeout(ctx, l.core.Timeout)
	defer cancel()
	c, err := l.set.connect(start)
	if err != nil {
		return err
	}
	defer disconnect(c)
	if l.set.proxied.Load() { // a LISTEN would stay with a session that other clients use
		if shared, err := l.sharesSessions(start, c); err != nil || shared {
			return cmp.Or(err, errSharedSession)
		}
	}
	listen := "LISTEN " + pgx.Identifier{l.set.channel}.Sanitize()
	if _, err := c.Exec(start, listen); err != nil {
		return err
	}
	if err := l.probe(ctx, c); err != nil {
		return err
	}
	l.listening.Store(true)
	// Nobody notifies this instance of earlier appends.
	if head, err := l.Head(ctx); err == nil {
		notify(head)
	}
	for {
		waiting, cancel := context.WithTimeout(ctx, idlePing)
		n, err := c.WaitForNotification(waiting)
		expired := waiting.Err() != nil
		cancel()
		switch {
		case err == nil:
			if position, ok := l.handleNotification(n.Payload); ok {
				notify(position)
			}
		case ctx.Err() != nil || !expired:
			return err
		default:
			pinging, cancel := context.WithTimeout(ctx, pingTimeout)
			_, err := c.Exec(pinging, listen) // endDeadSessions knows a listener by its last statement
			cancel()
			if err != nil {
				return err
			}
		}
	}
}

// probe makes sure that a notification sent over the pool arrives at c. A pooler in
// transaction mode accepts LISTEN and forgets it.
func (l *Log) probe(ctx context.Context, c *pgx.Conn) error {
	payload := probePrefix + l.core.Instance
	if err := l.try(ctx, func(ctx context.Context, c *pgx.Conn) error {
		_, err := c.Exec(ctx, notify, l.set.channel, payload)
		return err
	}); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	for {
		n, err := c.WaitForNotification(ctx)
		switch {
		case err == nil && n.Payload == payload:
			return nil
		case err != nil && ctx.Err() != nil:
			return errNoProbe
		case err != nil:
			return err
		}
	}
}
