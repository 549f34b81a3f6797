package sqllog

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// sizeMaxAge is how long a measured size is used.
const sizeMaxAge = time.Second

// Size knows the size of the data. The database counts the bytes in use with every batch
// and deletion of all instances. The size of its files is measured from time to time.
type Size struct {
	Appended, Freed atomic.Int64

	total     atomic.Int64
	measured  atomic.Int64 // when, in Unix nanoseconds; 0: never
	measuring atomic.Bool
}

// Get returns the size. If the size of the files is too old, Get starts a new
// measurement.
func (s *Size) Get(life *Life, measure func(context.Context) (int64, error)) eventlog.Size {
	switch at := s.measured.Load(); {
	case life.Check() != nil:
	case at == 0:
		s.measured.Store(time.Now().UnixNano())      // also after an error, to avoid immediate retries
		_ = s.Measure(context.Background(), measure) // after an error, a later one may succeed
	case time.Since(time.Unix(0, at)) > sizeMaxAge && s.measuring.CompareAndSwap(false, true):
		life.Spawn(func() {
			defer s.measuring.Store(false)
			s.measured.Store(time.Now().UnixNano())
			_ = s.Measure(context.Background(), measure)
		})
	}
	inUse := max(0, s.Appended.Load()-s.Freed.Load())
	return eventlog.Size{Total: max(s.total.Load(), inUse), InUse: inUse}
}

// Measure measures the size of the files.
func (s *Size) Measure(ctx context.Context, measure func(context.Context) (int64, error)) error {
	total, err := measure(ctx)
	if err != nil {
		return err
	}
	s.total.Store(total)
	s.measured.Store(time.Now().UnixNano())
	return nil
}
