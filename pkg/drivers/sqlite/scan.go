package sqlite

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite/internal/cursor"
)

const selectScan = "SELECT seq, header, key, value FROM log WHERE seq >= ? AND seq <= ? ORDER BY seq"

// scans is the shared state of the open Scans. While there are any, nothing is deleted.
type scans struct {
	// open is the number of Scans. Only the holder of writer's token increases it, so
	// that no Scan begins during a transaction that deletes.
	open atomic.Int32
	held atomic.Int64 // how long Scans have held up the current Compact or Defragment (time.Duration)

	mu     sync.Mutex     // held while a page is read
	cursor *cursor.Cursor // mu, and a connection of readers; nil before the first page
}

// scan is an eventlog.Scan. Compact pauses while one is open.
type scan struct {
	log     *Log
	through int64 // seq
	closed  bool
}

// Scan implements eventlog.Log.
func (l *Log) Scan(ctx context.Context, begin func(eventlog.Position) (int64, error)) (eventlog.Scan, error) {
	if err := l.share(ctx); err != nil {
		return nil, err
	}
	through, err := begin(eventlog.Position(l.head.position.Load()))
	if err != nil {
		l.unshare()
		return nil, err
	}
	return &scan{log: l, through: through}, nil
}

// maxHeld is how long Scans may hold up one Compact or Defragment in total. After that,
// new Scans wait for its end.
const maxHeld = 10 * time.Minute

// share prevents deletions until unshare: a running Compact pauses. If that Compact was
// held up for maxHeld, share waits for it instead.
func (l *Log) share(ctx context.Context) error {
	for {
		if err := l.acquire(ctx); err != nil {
			return err
		}
		turn := l.scans.held.Load() < int64(maxHeld)
		if turn {
			l.scans.open.Add(1)
		}
		l.release()
		if turn {
			return nil
		}
		if err := l.pause(ctx); err != nil {
			return err
		}
	}
}

func (l *Log) unshare() { l.scans.open.Add(-1) }

// Records implements eventlog.Scan.
func (s *scan) Records(ctx context.Context, fn func([]eventlog.Record) error) error {
	if s.closed {
		return eventlog.ErrClosed
	}
	return eventlog.EachPage(ctx, s.through, s.page, s.ahead, fn)
}

// ahead reports whether a page may be read while the caller uses another one. On a small
// machine, a scan must not keep both processors busy while others write.
func (s *scan) ahead() bool {
	quiet := time.Since(time.Unix(0, s.log.writer.lastCommit.Load())) > quietTime
	return quiet || runtime.GOMAXPROCS(0) > 2
}

// page fills p with records, beginning with seq from, in its own transaction.
func (s *scan) page(ctx context.Context, p *eventlog.Page, from int64) error {
	l := s.log
	l.scans.mu.Lock() // locked before taking a connection, which others could use meanwhile
	defer l.scans.mu.Unlock()
	return l.read(ctx, func(*conn) (err error) { // the connection only stands for the right to read
		if l.scans.cursor == nil {
			l.scans.cursor, err = cursor.Open(uriOf("ro", l.path), selectScan, "PRAGMA wal_autocheckpoint=0", "PRAGMA cache_size=-512", "PRAGMA cell_size_check=1")
			if err != nil {
				return err
			}
		}
		return l.scans.cursor.Each(func() (more bool, err error) {
			err = p.Add(l.scans.cursor.Int(0), l.scans.cursor.Blob(1), l.scans.cursor.Blob(2), l.scans.cursor.Blob(3))
			return !p.Full(), err
		}, from, s.through)
	})
}

// Close implements eventlog.Scan.
func (s *scan) Close() error {
	if !s.closed {
		s.closed = true
		s.log.unshare()
	}
	return nil
}
