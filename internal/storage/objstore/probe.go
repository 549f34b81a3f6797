package objstore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
)

// ProbeName is the object that CheckConditional leaves behind.
const ProbeName = "keelson-probe"

// CheckConditional returns ErrUnconditional unless the bucket refuses to replace an object. Some accept
// the condition and ignore it.
func CheckConditional(ctx context.Context, b Bucket) error {
	for range 2 {
		err := b.Create(ctx, ProbeName, []byte("keelson tests conditional writes with this object.\n"))
		if errors.Is(err, fs.ErrExist) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return ErrUnconditional
}

// CheckAtomic returns ErrNotAtomic if several writers can create one object at the same time.
// Passing proves nothing.
func CheckAtomic(ctx context.Context, b Bucket) error {
	const names, writers = 24, 4
	var racing sync.WaitGroup
	var tested, broken atomic.Bool
	var failure atomic.Pointer[error]
	for range names {
		racing.Go(func() {
			name := ProbeName + "-" + rand.Text()
			var writing sync.WaitGroup
			var winners atomic.Int64
			for writer := range writers {
				writing.Go(func() {
					// Losers may get any error: AWS also answers 409, and others limit the writes to one key.
					err := b.Create(ctx, name, fmt.Appendf(nil, "keelson tests writes with this object (%d).\n", writer))
					if err != nil && !errors.Is(err, fs.ErrExist) {
						failure.Store(&err)
					} else if tested.Store(true); err == nil && winners.Add(1) > 1 {
						broken.Store(true)
					}
				})
			}
			writing.Wait()
			_ = b.Delete(ctx, name) // the credentials need not allow it
		})
	}
	switch racing.Wait(); {
	case broken.Load():
		return ErrNotAtomic
	case !tested.Load():
		return *failure.Load()
	}
	return nil
}

// CreateProbe writes an object with a new name.
func CreateProbe(ctx context.Context, b Bucket) (name string, err error) {
	name = ProbeName + "-" + rand.Text()
	err = b.Create(ctx, name, []byte("keelson tests writes with this object.\n"))
	if errors.Is(err, fs.ErrExist) { // a retransmitted request
		err = nil
	}
	return name, err
}

// CheckCreate returns why the bucket would refuse a new object, or refuse to read it back. A new
// encryption key can deny that read, while old objects stay readable.
func CheckCreate(ctx context.Context, b Bucket) error {
	name, err := CreateProbe(ctx, b)
	if err == nil {
		if _, err = b.Get(ctx, name); errors.Is(err, fs.ErrNotExist) { // Get may overlook recent objects
			err = nil
		}
	}
	_ = b.Delete(ctx, name) // the storage need not allow it
	return err
}

// Try implements Store: it writes an object and removes it. Backups need no right to read.
func (s *S3) Try(ctx context.Context) error { return s.try(ctx, false) }

// TryReadBack is Try that also fails if reading the new object is denied.
func (s *S3) TryReadBack(ctx context.Context) error { return s.try(ctx, true) }

func (s *S3) try(ctx context.Context, readBack bool) error {
	c, err := s.login(ctx, s.transport)
	if err != nil {
		return err
	}
	object := s.object(tryObject)
	_, err = c.PutObject(ctx, s.bucket, object, strings.NewReader("keelson\n"), 8, s.putOptions())
	if Status(err) == http.StatusForbidden {
		// Without the right to remove objects, there may be no right to replace them
		// either. An object that remains from an earlier Try then says nothing about new
		// ones.
		if _, statErr := c.StatObject(ctx, s.bucket, object, minio.StatObjectOptions{}); statErr == nil {
			return fmt.Errorf("%w: %w", ErrNotReplaced, s.explain("replace "+tryObject, err))
		}
	}
	if err != nil {
		return s.explain("upload", err)
	}
	var readErr error
	if readBack {
		_, readErr = s.Get(ctx, tryObject)
	}
	err = s.remove(ctx, c, tryObject)
	switch {
	case isDenied(readErr): // the object may also be missing, if another server has removed it
		return readErr
	case err != nil:
		return fmt.Errorf("%w: %w", ErrNotRemoved, s.explain("remove", err))
	}
	return nil
}
