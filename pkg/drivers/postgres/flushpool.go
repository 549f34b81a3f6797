package postgres

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// Each flush keeps its connection until it ends, so the committer needs another one for its next batch. A stall must not let flushes
// take the connections that reads, starting servers and administrators need. So one flush is always allowed, and each further one
// only while this pool keeps another connection open, and after the database has been found to have plenty left.

// hasPlenty says whether half of the connections, or 32, are free under each limit: the server's, the role's and the database's.
const hasPlenty = `SELECT bool_and(used + least(allowed / 2, 32) < allowed) FROM (
		SELECT current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int,
			(SELECT count(*) FROM pg_stat_activity WHERE datid IS NOT NULL)
		UNION ALL SELECT rolconnlimit, (SELECT count(*) FROM pg_stat_activity WHERE usename = rolname)
			FROM pg_roles WHERE rolname = session_user
		UNION ALL SELECT datconnlimit, (SELECT count(*) FROM pg_stat_activity WHERE datid = d.oid)
			FROM pg_database d WHERE datname = current_database()
	) AS limits (allowed, used) WHERE allowed >= 0`

// growPause is how long the committer makes do with its connections after it has not got another.
const growPause = 5 * time.Second

// releaseAfterFlush reads the result of c's flush in the background.
func (p *warmPool) releaseAfterFlush(c *pgxpool.Conn) {
	s := sessionOf(c.Conn())
	f := s.flush
	p.mu.Lock()
	defer p.mu.Unlock()
	if c == p.kept {
		p.giveUp()
	}
	p.flushes[f] = true
	if p.closed {
		f.Cancel()
	}
	go func() { // Close waits for its connection
		defer close(f.Done)
		f.end()
		s.flush = nil
		s.touch()
		p.release(c, true)
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.flushes, f)
		p.announceChange()
	}()
}

// announceChange wakes awaitRoom. The caller holds mu.
func (p *warmPool) announceChange() {
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

// awaitRoom waits until another flush is allowed: when one ends, or when the pool has grown.
func (p *warmPool) awaitRoom(ctx context.Context) {
	for changed := p.lacksRoom(); changed != nil; changed = p.lacksRoom() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// lacksRoom returns nil if there is room, and otherwise a channel that is closed when that may have changed.
func (p *warmPool) lacksRoom() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.further = max(0, min(p.further, p.open()-2)) // unused connections are closed
	if len(p.flushes) <= p.further {
		return nil
	}
	if !p.growing && time.Since(p.denied) > growPause {
		p.growing = true
		go p.grow(p.further + 1) // Close ends it
	}
	if p.changed == nil {
		p.changed = make(chan struct{})
	}
	return p.changed
}

func (p *warmPool) open() int {
	s := p.Stat()
	return int(s.TotalConns() - s.ConstructingConns())
}

// grow allows this many further flushes, if it gets a connection for each, one for the first, and one for reads.
func (p *warmPool) grow(further int) {
	ctx, cancel := context.WithTimeout(context.Background(), growPause)
	defer cancel()
	var plenty bool
	err := p.with(ctx, func(c *pgx.Conn) error { return c.QueryRow(ctx, hasPlenty).Scan(&plenty) })
	grown := err == nil && plenty && p.openAtLeast(ctx, further+2) == nil // the calls that need the database report its errors
	p.mu.Lock()
	defer p.mu.Unlock()
	p.growing = false
	if !grown {
		p.denied = time.Now()
		return
	}
	p.further = further
	p.announceChange()
}

// depth returns how many flushes may be in flight, or can be expected to be allowed soon.
func (p *warmPool) depth() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.set.proxied.Load(): // nothing tells how many connections a pooler has left for reads
		return 1
	case time.Since(p.denied) <= growPause:
		return p.further + 1
	}
	return maxFlushes(int(p.set.pool.MaxConns))
}

const (
	// maxDepth lets a server that gets ten writes during a commit send nearly each of them at once.
	maxDepth = 12
	// otherConns is the part of the default pool that flushes leave alone.
	otherConns = 8
)

// maxFlushes returns how many connections of a pool flushes may take.
func maxFlushes(conns int) int { return min(max(conns/2, conns-otherConns), maxDepth) }

// openAtLeast holds idle connections until the pool has opened n in all.
func (p *warmPool) openAtLeast(ctx context.Context, n int) error {
	for p.open() < n {
		c, err := p.Pool.Acquire(ctx)
		if err != nil {
			return err
		}
		defer c.Release()
	}
	return nil
}
