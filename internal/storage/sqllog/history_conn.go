package sqllog

import (
	"context"
	"database/sql"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/pack"
)

// sharedConnTime is short, because only a new connection notices that another host has become the primary.
const sharedConnTime = 3 * time.Second

// listingIdleTime applies before the first Fetch: most listings are housekeeping, and no question follows.
const listingIdleTime = 200 * time.Millisecond

// maxFetchedBytes bounds what a connection remembers.
const maxFetchedBytes = 12 << 20

// sharedConn keeps a connection between the reads of a question, since opening one takes many round trips.
type sharedConn struct {
	mu   sync.Mutex
	idle *timedConn // mu
}

type timedConn struct {
	*sql.DB
	hasTable bool
	expires  time.Time
	closer   *time.Timer // runs while it is idle

	// The steps of a question read the same indexes, and a blob never changes.
	fetched map[pack.Extent][]byte
	bytes   int64
}

// take returns the idle connection, or nil.
func (s *sharedConn) take() *timedConn {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.idle
	s.idle = nil
	if c == nil || !c.closer.Stop() {
		return nil
	}
	return c
}

// use calls fn with c. It then keeps c, unless fn has failed or another connection is idle.
func (s *sharedConn) use(c *timedConn, fn func(*timedConn) error) error {
	err := fn(c)
	s.mu.Lock()
	keep := err == nil && s.idle == nil && time.Now().Before(c.expires)
	if keep {
		idle := time.Until(c.expires)
		if c.bytes == 0 {
			idle = min(idle, listingIdleTime)
		}
		c.closer = time.AfterFunc(idle, c.close)
		s.idle = c
	}
	s.mu.Unlock()
	if !keep {
		c.close()
	}
	return err
}

func (c *timedConn) close() {
	if c != nil {
		c.fetched = nil
		_ = c.Close() // it has only read
	}
}

// withReader repeats fn on a new connection if it fails on the idle one, which the database may have closed.
func (h *HistoryReader) withReader(fn func(*timedConn) error) error {
	if c := h.reader.take(); c != nil && h.reader.use(c, fn) == nil {
		return nil
	}
	db, err := h.Open(false)
	if err != nil {
		return err
	}
	return h.reader.use(&timedConn{DB: db, expires: time.Now().Add(sharedConnTime), fetched: make(map[pack.Extent][]byte)}, fn)
}

// Slice implements archive.Blobs.
func (h *HistoryReader) Slice(ctx context.Context, name string, offset, length int64) (data []byte, err error) {
	err = h.withReader(func(c *timedConn) error {
		return c.QueryRowContext(ctx, h.SQL.Slice, offset+1, length, name).Scan(&data)
	})
	return data, err
}

// Database implements archive.Blobs.
func (h *HistoryReader) Database() archive.Database { return h }

// Fetch reads parts of blobs in one statement, for keelson's own queries. A part that it cannot read is nil.
func (h *HistoryReader) Fetch(ctx context.Context, extents []pack.Extent) [][]byte {
	parts := make([][]byte, len(extents))
	if h.SQL.Slices == "" {
		return parts
	}
	_ = h.withReader(func(c *timedConn) error { return c.fetch(ctx, h.SQL.Slices, extents, parts) }) // reading a part alone reports the error
	return parts
}

func (c *timedConn) fetch(ctx context.Context, query string, extents []pack.Extent, parts [][]byte) error {
	var missing []int
	var positions, lengths []int64
	var names []string
	for i, e := range extents {
		parts[i] = c.fetched[e]
		if parts[i] == nil {
			missing = append(missing, i)
			positions, lengths, names = append(positions, e.Offset+1), append(lengths, e.Length), append(names, e.Name)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	rows, err := c.QueryContext(ctx, query, positions, lengths, names)
	if err != nil {
		return err
	}
	defer rows.Close()
	for ; rows.Next() && len(missing) > 0; missing = missing[1:] {
		i := missing[0]
		if err := rows.Scan(&parts[i]); err != nil {
			return err
		}
		c.bytes += extents[i].Length
		if c.bytes <= maxFetchedBytes {
			c.fetched[extents[i]] = parts[i]
		}
	}
	return rows.Err()
}
