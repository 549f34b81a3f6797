// Package witnessbucket keeps a witness's record in a directory or in S3. It trusts the storage only
// while that passes its probes, and never waits for a share that hangs.
package witnessbucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/s3config"
)

func init() { witness.Open = Opener(s3config.Options{}) }

// Opener returns Open with these settings, for a Raft log.
func Opener(s3 s3config.Options) func(location string) witness.Bucket {
	return func(location string) witness.Bucket { return Open(location, s3) }
}

// probeLifetime is how long a probe counts. Permissions and gateways change while a node runs.
const probeLifetime = 5 * time.Second

const unsafeAdvice = ", so both nodes could become the leader: use other storage for --witness"

var errCallsHang = errors.New("earlier calls still hang; if this lasts after the storage is back, restart this node")

// ErrHidden means that the storage answers, but its listing would omit the records.
var ErrHidden = errors.New("the storage does not list the objects at --witness, as MinIO does if an object has the name of the prefix: use another prefix")

// Bucket implements witness.Bucket. Its calls return when their context ends, and fail unless the
// storage has just been seen to refuse a second create. After a failed write, reads also fail until
// the storage accepts a new object.
type Bucket struct {
	objects objstore.Bucket
	s3      *objstore.S3 // the same as objects; nil for a directory
	err     error        // why the location is invalid
	slots   slots

	probed     atomic.Pointer[time.Time] // when it last refused to replace an object
	unwritable atomic.Bool               // a write has failed, and none has succeeded since
	answered   atomic.Pointer[string]    // the last question
	verdict    atomic.Pointer[error]     // of CheckAtomic; nil until there is one
}

// Open returns the bucket at a directory or an s3:// URL, without accessing it.
func Open(location string, s3 s3config.Options) *Bucket {
	b := &Bucket{slots: slots{mounts: func() string { return mountsOf(location) }}}
	if b.objects, b.err = objstore.Open(location, s3); b.err != nil {
		return b
	}
	switch objects := b.objects.(type) {
	case *objstore.S3:
		b.s3 = objects
		hasten(objects.Transport())
		objstore.OnServer(objects, func(server string) {
			if strings.HasPrefix(server, "SeaweedFS") {
				seaweed.Store(location, true)
			}
		})
	case objstore.Directory: // it may vanish after the check
		b.objects = objstore.Existing{Directory: objects}
	}
	return b
}

// seaweed has the locations at which SeaweedFS has answered.
var seaweed sync.Map

// IsSeaweedFS reports whether a response from location has come from SeaweedFS.
func IsSeaweedFS(location string) bool {
	_, is := seaweed.Load(location)
	return is
}

// Create implements witness.Bucket.
func (b *Bucket) Create(ctx context.Context, name string, data []byte) error {
	_, err := b.call(ctx, func() ([]byte, error) { return nil, b.noteWrite(b.objects.Create(ctx, name, data)) })
	return err
}

// Get implements witness.Bucket.
func (b *Bucket) Get(ctx context.Context, name string) ([]byte, error) {
	return b.call(ctx, func() ([]byte, error) { return b.objects.Get(ctx, name) })
}

// Flush implements witness.Bucket. MinIO syncs an object's content, but not the rename that publishes
// it, so a power cut could undo a pin. Syncing one more object also commits that rename, if both are
// on one journaling file system.
func (b *Bucket) Flush(ctx context.Context) (err error) {
	if b.s3 != nil {
		_, err = b.run(ctx, func() ([]byte, error) { return nil, b.createAny(ctx) })
	}
	return err
}

// CheckWrites implements witness.Bucket. The probe is not enough: an S3 server may test its condition before
// the free space or the write quorum, and the kernel refuses a taken name before it asks a share for a link.
func (b *Bucket) CheckWrites(ctx context.Context, meanwhile func()) (err error) {
	b.probed.Store(nil) // the storage may have changed since
	var reading sync.WaitGroup
	reading.Go(meanwhile)
	if b.s3 != nil {
		defer b.s3.Transport().CloseIdleConnections() // frequent checks would keep them beyond idleTimeout
		_, err = b.run(ctx, func() ([]byte, error) { return nil, b.tryWrite(ctx) })
	} else {
		_, err = b.call(ctx, func() ([]byte, error) { return nil, objstore.CheckCreate(ctx, b.objects) })
	}
	reading.Wait()
	return err
}

// tryWrite returns why S3 would refuse a new version of a record.
func (b *Bucket) tryWrite(ctx context.Context) error {
	err := b.s3.TryReadBack(ctx)
	switch status := objstore.Status(err); {
	case err == nil, errors.Is(err, objstore.ErrNotRemoved) && !errors.Is(err, objstore.ErrNotReplaced):
		return nil
	case status == 0, objstore.IsFull(err):
		return err
	case status < http.StatusInternalServerError: // it may refuse only unconditional writes
		return objstore.CheckCreate(ctx, b.objects)
	}
	return b.createAny(ctx) // or only frequent writes to one key
}

func (b *Bucket) createAny(ctx context.Context) error {
	_, err := objstore.CreateProbe(ctx, b.objects)
	return b.noteWrite(err)
}

func (b *Bucket) noteWrite(err error) error {
	b.unwritable.Store(err != nil && !errors.Is(err, fs.ErrExist))
	return err
}

// Probe returns why the bucket cannot hold a witness, or nil.
func (b *Bucket) Probe(ctx context.Context) error {
	_, err := b.Get(ctx, objstore.ProbeName) // the check before each call creates it
	return err
}

// CheckAtomic fails if S3 lets several writers create one object at the same time. The first verdict
// stands, since repeated attempts would pass in the end.
func (b *Bucket) CheckAtomic(ctx context.Context) error {
	if b.s3 == nil {
		return nil
	}
	if verdict := b.verdict.Load(); verdict != nil {
		return *verdict
	}
	_, err := b.call(ctx, func() ([]byte, error) {
		if err := objstore.CheckAtomic(ctx, b.objects); errors.Is(err, objstore.ErrNotAtomic) {
			b.verdict.Store(new(advice.Hint(err, unsafeAdvice)))
		} else if err != nil {
			return nil, err
		}
		b.verdict.CompareAndSwap(nil, new(error))
		return nil, *b.verdict.Load()
	})
	return err
}

// HasRecords reports whether the bucket has a record of any cluster.
func (b *Bucket) HasRecords(ctx context.Context) (bool, error) {
	found, err := b.run(ctx, func() ([]byte, error) {
		refusal := b.check(ctx) // storage that is full or read-only still shows its records
		sizes, err := b.objects.Sizes(ctx)
		for name := range sizes {
			if witness.RecordName.MatchString(name) {
				return []byte(name), nil
			}
		}
		if _, listed := sizes[objstore.ProbeName]; err == nil && !listed { // the check creates it
			err = ErrHidden
		}
		return nil, cmp.Or(refusal, err)
	})
	return found != nil, err
}

// call runs fn if the storage passes its check.
func (b *Bucket) call(ctx context.Context, fn func() ([]byte, error)) ([]byte, error) {
	return b.run(ctx, func() ([]byte, error) {
		if err := b.check(ctx); err != nil {
			return nil, err
		}
		return fn()
	})
}

// run runs fn once there is a free slot, and abandons it when ctx ends.
func (b *Bucket) run(ctx context.Context, fn func() ([]byte, error)) ([]byte, error) {
	if b.err != nil {
		return nil, b.err
	}
	tokens := b.slots.current()
	select {
	case tokens <- struct{}{}:
		data, err := objstore.Await(ctx, func() ([]byte, error) {
			defer func() { <-tokens }()
			return fn()
		})
		if !errors.Is(err, objstore.ErrAbandoned) {
			return data, err
		}
	case <-ctx.Done():
		if len(tokens) == maxCalls {
			return nil, fmt.Errorf("the storage does not answer: %w: %w", ctx.Err(), errCallsHang)
		}
	}
	return nil, fmt.Errorf("the storage does not answer: %w", ctx.Err())
}

func (b *Bucket) check(ctx context.Context) error {
	// A directory that is missing must not be created on the local disk, nor count as a missing object.
	if b.s3 == nil {
		if _, err := os.Stat(b.objects.String()); errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("%s does not exist: mount the share, or create the directory on it", b.objects)
		}
	}
	if b.unwritable.Load() { // a full bucket can pass the probe, whose object exists
		if err := b.createAny(ctx); err != nil {
			return err
		}
	}
	if at := b.probed.Load(); at != nil && time.Since(*at) < probeLifetime {
		return nil
	}
	err := objstore.CheckConditional(ctx, b.objects)
	if err == nil {
		b.probed.Store(new(time.Now()))
	} else if errors.Is(err, objstore.ErrUnconditional) {
		err = advice.Hint(err, unsafeAdvice)
	}
	return err
}
