package sharedlog

import (
	"context"
	"database/sql"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/format/pack"
)

// sharedConnTime is short, because only a new connection notices that another host has become the primary.
const sharedConnTime = 3 * time.Second

// sharedConn keeps a connection between the reads of a question, since opening one takes many round trips.
type sharedConn struct {
	mu   sync.Mutex
	idle *timedConn // mu
}

type timedConn struct {
	*sql.DB
	expires time.Time
	closer  *time.Timer // runs while it is idle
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
func (s *sharedConn) use(c *timedConn, fn func(*sql.DB) error) error {
	err := fn(c.DB)
	s.mu.Lock()
	keep := err == nil && s.idle == nil && time.Now().Before(c.expires)
	if keep {
		c.closer = time.AfterFunc(time.Until(c.expires), c.close)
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
		_ = c.Close() // it has only read
	}
}

func (h *History) withReader(fn func(*sql.DB) error) error {
	c := h.reader.take()
	if c == nil {
		db, err := h.Open(false)
		if err != nil {
			return err
		}
		c = &timedConn{DB: db, expires: time.Now().Add(sharedConnTime)}
	}
	return h.reader.use(c, fn)
}

// OpenSlices returns a function that reads parts of blobs. After an error, the caller tries Get. It calls done at the end.
func (h *History) OpenSlices() (read func(ctx context.Context, name string, offset, length int64) ([]byte, error), done func()) {
	return func(ctx context.Context, name string, offset, length int64) (data []byte, err error) {
		err = h.withReader(func(db *sql.DB) error {
			return db.QueryRowContext(ctx, h.SQL.Slice, offset+1, length, name).Scan(&data)
		})
		return data, err
	}, func() {}
}

// Fetch reads parts of blobs in one statement, for keelson's own queries. A part that it cannot read is nil.
func (h *History) Fetch(ctx context.Context, extents []pack.Extent) [][]byte {
	parts := make([][]byte, len(extents))
	if h.SQL.Slices == "" {
		return parts
	}
	positions, lengths, names := make([]int64, len(extents)), make([]int64, len(extents)), make([]string, len(extents))
	for i, e := range extents {
		positions[i], lengths[i], names[i] = e.Offset+1, e.Length, e.Name
	}
	_ = h.withReader(func(db *sql.DB) error { // reading a missing part alone reports the error
		rows, err := db.QueryContext(ctx, h.SQL.Slices, positions, lengths, names)
		if err != nil {
			return err
		}
		defer rows.Close()
		for i := 0; rows.Next() && i < len(parts); i++ {
			if err := rows.Scan(&parts[i]); err != nil {
				return err
			}
		}
		return rows.Err()
	})
	return parts
}
