package postgres

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
)

// Each flush keeps its connection until it ends, so the committer needs another one for its next batch. Opening one may take longer
// than the flush, or be refused. So the committer takes whichever comes first.

// refusalTerm is how long the committer makes do with the open connections after the database has refused another.
const refusalTerm = 5 * time.Second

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

// awaitRoom waits until there is a connection for another flush.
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
	s := p.Stat()
	switch {
	case len(p.flushes) == 0:
		return nil
	case time.Since(p.refused) < refusalTerm:
		if len(p.flushes)+1 < int(s.TotalConns()-s.ConstructingConns()) { // one stays for reads
			return nil
		}
	case p.kept != nil || s.IdleConns() > 0:
		return nil
	case !p.growing:
		p.growing = true
		go p.grow()
	}
	if p.changed == nil {
		p.changed = make(chan struct{})
	}
	return p.changed
}

// grow gets another connection for the committer. Close ends it.
func (p *warmPool) grow() {
	ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
	defer cancel()
	if c, err := p.Acquire(ctx); err == nil {
		p.release(c, true)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.growing = false
	p.announceChange()
}
