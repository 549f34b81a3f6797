package continuous

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// rereads is how often a failed read is repeated before the object is blamed for it.
const rereads = 3

var rereadPause = 500 * time.Millisecond // tests shorten it

// unreadableError: reads of one object keep failing while the storage answers for others. That is
// how MinIO and most disks report bit rot. It counts as errDamaged, so that a server and a restore
// work around the object. But the object may come back, so this error never justifies a deletion,
// and never lifts a guard.
type unreadableError struct {
	name  string
	cause error
}

func (e *unreadableError) Error() string {
	return fmt.Sprintf("%s cannot be read, although other objects can, so it may be damaged: check the storage's disks and permissions (%v)", e.name, e.cause)
}

func (e *unreadableError) Is(target error) bool { return target == errDamaged }

func isUnreadable(err error) bool {
	_, ok := errors.AsType[*unreadableError](err)
	return ok
}

// get is Bucket.Get that tells an unreadable object from an outage.
func (b *Backup) get(ctx context.Context, name string) ([]byte, error) {
	for try := 0; ; try++ {
		data, err := b.bucket.Get(ctx, name)
		var network net.Error
		slow := errors.As(err, &network) && network.Timeout() // a bad link may pass only small objects
		if err == nil || errors.Is(err, fs.ErrNotExist) || slow || objstore.IsThrottled(err) || !b.answers(ctx) {
			return data, err
		}
		if try == rereads {
			unreadable := &unreadableError{name, err}
			b.unreadable.Store(unreadable)
			return nil, unreadable
		}
		if b.unreadable.Load() == nil { // a command reads some objects many times
			if !jobs.Sleep(ctx, rereadPause) {
				return nil, ctx.Err()
			}
		}
	}
}

// answers reports whether the storage can read one of the small objects that every backup has.
func (b *Backup) answers(ctx context.Context) bool {
	return slices.ContainsFunc([]string{objstore.ProbeName, usedName}, func(name string) bool {
		_, err := b.bucket.Get(ctx, name)
		return err == nil
	})
}
