package postgres

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/heartbeat"
)

// A new connection costs a dozen round trips, and each new statement on it another. So the
// committer keeps its connection between calls. Other calls borrow it, so that an idle server needs
// no second one. Once the committer has had to wait for a borrower, it lends nothing for a while.

const (
	// pingAfter is how long a connection may be unused before it is tested. Otherwise a write
	// on a dead one would have an unknown outcome.
	pingAfter = pollNotified * 3 / 2

	// For warmTerm after a write, the tests run ahead of time, every warmInterval.
	warmTerm     = time.Minute
	warmInterval = time.Second

	// borrowerTrips is how many round trips the committer waits for a borrower.
	borrowerTrips = 4
)

// warmPool is a pool from which the committer keeps one connection.
type warmPool struct {
	*pgxpool.Pool
	set *settings

	mu        sync.Mutex
	kept      *pgxpool.Conn // mu; nil if there is none
	returned  chan struct{} // mu; not nil while kept is in use, and closed afterwards
	committed time.Time     // mu; the committer's last call
	waited    time.Time     // mu; when it last waited for a borrower
	reset     time.Time     // mu; older connections must not be kept
	closed    bool          // mu
	reuses    int64         // mu

	flushes map[*flush]bool // mu; each has a connection
	changed chan struct{}   // mu; closed when one of them ends, or the pool has grown; nil while nobody waits
	further int             // mu; how many flushes are allowed beside the first
	growing bool            // mu; grow is running
	denied  time.Time       // mu; when it last failed
}

// with runs fn with a tested connection.
func (p *warmPool) with(ctx context.Context, fn func(*pgx.Conn) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	committer := sqllog.IsCommitter(ctx)
	c, err := p.acquire(ctx, committer)
	if err != nil {
		return err
	}
	defer func() {
		s := sessionOf(c.Conn())
		s.touch()
		if s.flush == nil {
			p.release(c, committer)
		} else {
			p.releaseAfterFlush(c)
		}
	}()
	return fn(c.Conn())
}

func (p *warmPool) acquire(ctx context.Context, committer bool) (*pgxpool.Conn, error) {
	if committer {
		if sqllog.IsAppender(ctx) {
			p.awaitRoom(ctx)
		}
		p.awaitBorrower()
	}
	if c := p.take(committer); c != nil {
		if p.test(ctx, c.Conn(), 0) {
			return c, nil
		}
		p.release(c, false)
	}
	return p.Acquire(ctx)
}

// Acquire returns one of the other connections.
func (p *warmPool) Acquire(ctx context.Context) (*pgxpool.Conn, error) {
	c, err := p.Pool.Acquire(ctx)
	if err == nil {
		return c, nil
	}
	if errors.Is(err, context.DeadlineExceeded) && p.Stat().ConstructingConns() > 0 {
		err = fmt.Errorf("%s: %w", p.set.step.Load(), err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.giveUp() // the database may allow no further connection
	return nil, withoutTLSProbe(err)
}

// awaitBorrower waits until the kept connection is free, or leaves it to a slow borrower.
func (p *warmPool) awaitBorrower() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.committed = time.Now()
	returned := p.returned
	if returned == nil {
		return
	}
	p.waited = p.committed
	p.mu.Unlock()
	select {
	case <-returned:
	case <-time.After(min(borrowerTrips*p.set.monitor.RoundTrip(), pingTimeout)):
	}
	p.mu.Lock()
	if p.returned == returned {
		p.giveUp()
	}
}

// take returns the kept connection, or nil if the caller cannot have it now.
func (p *warmPool) take(committer bool) *pgxpool.Conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.kept == nil || p.returned != nil || !committer && time.Since(p.waited) < heartbeat.IdleTime() {
		return nil
	}
	p.returned = make(chan struct{})
	p.reuses++
	return p.kept
}

// release keeps c, or returns it to the pool, which closes it if it is no longer usable.
func (p *warmPool) release(c *pgxpool.Conn, committer bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	wanted := c == p.kept || p.kept == nil && committer
	if c == p.kept {
		p.giveUp()
	}
	if wanted && p.usable(c.Conn()) {
		p.kept = c
		return
	}
	c.Release()
}

// usable repeats the conditions under which the pool keeps a connection. The caller holds mu.
func (p *warmPool) usable(c *pgx.Conn) bool {
	opened, lifetime := sessionOf(c).opened, p.set.pool.MaxConnLifetime
	expired := lifetime > 0 && time.Since(opened) > lifetime+p.set.pool.MaxConnLifetimeJitter
	return !p.closed && !expired && opened.After(p.reset) && !c.IsClosed() && !c.PgConn().IsBusy() && checkIdle(c) == nil
}

// giveUp makes the kept connection an ordinary one. The caller holds mu.
func (p *warmPool) giveUp() {
	if p.returned != nil {
		close(p.returned)
	} else if p.kept != nil {
		p.kept.Release()
	}
	p.kept, p.returned = nil, nil
}

// test is what the pool does before it hands out c, for the tests that are due within ahead. It
// closes c if that fails.
func (p *warmPool) test(ctx context.Context, c *pgx.Conn, ahead time.Duration) bool {
	s := sessionOf(c)
	checks := !isCockroach(c) && s.check.ExpireWithin(ahead)
	pings := needsPing(ctx, time.Since(s.used)+ahead)
	if pings {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, pingTimeout)
		defer cancel()
		defer s.touch()
	}
	ok := p.set.isFit(ctx, c) && (checks || !pings || c.Ping(ctx) == nil)
	if !ok {
		disconnect(c)
	}
	return ok
}

// needsPing exempts periodic work, since pings would double the statements of an idle instance.
func needsPing(ctx context.Context, unused time.Duration) bool {
	return unused > pingAfter && !sqllog.IsPeriodic(ctx)
}

// keepWarm runs the tests that would otherwise delay a write before the next call.
func (p *warmPool) keepWarm(ctx context.Context) {
	p.mu.Lock()
	active := time.Since(p.committed) < warmTerm
	p.mu.Unlock()
	if !active {
		return
	}
	if c := p.take(true); c != nil {
		p.test(ctx, c.Conn(), warmInterval*5/4)
		p.release(c, false)
	}
}

// Reset discards all connections.
func (p *warmPool) Reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.Pool.Reset()
	p.reset = time.Now()
	p.giveUp()
}

// Close waits for the calls in flight.
func (p *warmPool) Close() {
	p.mu.Lock()
	p.closed = true
	for f := range p.flushes {
		f.Cancel()
	}
	p.giveUp()
	p.mu.Unlock()
	p.Pool.Close()
}

// usage corrects the pool's counts, in which the kept connection is always in use.
func (p *warmPool) usage() (used int, acquires int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.Stat()
	used = int(s.AcquiredConns())
	if p.kept != nil && p.returned == nil {
		used--
	}
	return used, s.AcquireCount() + p.reuses
}
