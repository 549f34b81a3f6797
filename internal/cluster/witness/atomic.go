package witness

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"

	"github.com/keelson-io/keelson/pkg/backup"
)

// In CheckAtomic, so many writers race for each of so many names.
const raceWriters, raceNames = 4, 24

var errNotAtomic = errors.New("the storage lets two simultaneous conditional writes succeed, as MinIO does with several server pools, so both nodes could become the leader: use other storage for --witness")

// CheckAtomic fails if a bucket from Open lets several writers create one S3 object at the same time.
// Passing proves nothing, so the first verdict stands: repeated attempts would pass in the end.
func CheckAtomic(ctx context.Context, b Bucket) error {
	s, ok := b.(*storage)
	if !ok {
		return nil
	}
	if _, isS3 := s.bucket.(*backup.S3); !isS3 {
		return nil
	}
	if s.verdict.Load() == nil {
		if _, err := s.call(ctx, func() ([]byte, error) { return nil, s.race(ctx) }); err != nil {
			return err
		}
	}
	return *s.verdict.Load()
}

// race sets the verdict, unless it returns an error.
func (s *storage) race(ctx context.Context) error {
	var racing sync.WaitGroup
	var tested atomic.Bool
	var failure atomic.Pointer[error]
	for range raceNames {
		racing.Go(func() {
			name := "keelson-probe-" + rand.Text()
			var writing sync.WaitGroup
			var winners atomic.Int64
			for writer := range raceWriters {
				writing.Go(func() {
					// Losers may get any error: AWS also answers 409, and others limit the writes to one key.
					if err := s.bucket.Create(ctx, name, fmt.Appendf(nil, "keelson tests writes with this object (%d).\n", writer)); err != nil && !errors.Is(err, fs.ErrExist) {
						failure.Store(&err)
					} else if tested.Store(true); err == nil && winners.Add(1) > 1 {
						s.verdict.Store(new(errNotAtomic))
					}
				})
			}
			writing.Wait()
			_ = s.bucket.Delete(ctx, name) // the credentials need not allow it
		})
	}
	if racing.Wait(); !tested.Load() {
		return *failure.Load()
	}
	s.verdict.CompareAndSwap(nil, new(error))
	return nil
}
