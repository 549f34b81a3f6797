package witness

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/keelson-io/keelson/internal/continuous"
	"github.com/keelson-io/keelson/pkg/backup"
)

// maxCalls limits the calls to one location. On a share that hangs, each occupies a thread for good.
const maxCalls = 16

// probeLifetime is how long a probe counts. Permissions and gateways change while a node runs, and
// the status must notice that before a failover does.
const probeLifetime = 5 * time.Second

var errUnconditional = errors.New("the storage ignores conditional writes (If-None-Match), so both nodes could become the leader: use other storage for --witness")

// None is the value of --witness that removes the witness.
const None = "none"

// ParseLocation returns the form of --witness in which nodes compare it. It accesses no storage.
func ParseLocation(text string) (string, error) {
	if text == "" || text == None {
		return text, nil
	}
	b, err := continuous.NewBucket(text, continuous.S3FromEnvironment())
	if err != nil {
		return "", err
	}
	if _, isDir := b.(continuous.Directory); isDir && !filepath.IsAbs(text) {
		return "", fmt.Errorf("use s3://bucket/prefix, the absolute path of a directory, or %s", None)
	}
	return b.String(), nil
}

// storage is a Bucket in a directory or in S3.
type storage struct {
	bucket continuous.Bucket
	err    error         // why there is no bucket
	calls  chan struct{} // holds a token for each running call

	probed     atomic.Pointer[time.Time] // when it last refused to replace an object
	unwritable atomic.Bool               // a write has failed, and none has succeeded since
}

// Open returns the bucket at a directory or an s3:// URL, without accessing it. Its calls return
// when their context ends, and fail unless the storage has just been seen to refuse a second create.
// After a failed write, reads also fail until the storage accepts a new object.
func Open(location string) Bucket { return open(location) }

func open(location string) *storage {
	s := &storage{calls: make(chan struct{}, maxCalls)}
	s.bucket, s.err = continuous.NewBucket(location, continuous.S3FromEnvironment())
	return s
}

// Probe returns why a bucket from Open cannot hold a witness, or nil.
func Probe(ctx context.Context, b Bucket) error {
	_, err := b.Get(ctx, "keelson-probe") // the check before each call creates it
	return err
}

// Check is Read that also fails if the storage takes no writes. An S3 server may test the probe's
// condition before its free space or its write quorum, so only an unconditional write shows that.
func (s *Store) Check(ctx context.Context) (Record, error) {
	var writing sync.WaitGroup
	var refusal error
	if opened, ok := s.bucket.(*storage); ok && opened.err == nil {
		if s3, ok := opened.bucket.(*backup.S3); ok {
			writing.Go(func() { _, refusal = opened.run(ctx, func() ([]byte, error) { return nil, opened.tryWrite(ctx, s3) }) })
		}
	}
	r, err := s.Read(ctx)
	writing.Wait()
	return r, cmp.Or(err, refusal)
}

// tryWrite returns why s3 would refuse a new version of a record.
func (s *storage) tryWrite(ctx context.Context, s3 *backup.S3) error {
	err := s3.Try(ctx)
	switch response, answered := errors.AsType[minio.ErrorResponse](err); {
	case err == nil || errors.Is(err, backup.ErrNotRemoved):
		return nil
	case backup.IsFull(err) || !answered:
		return err
	case response.StatusCode < http.StatusInternalServerError: // it may refuse only unconditional writes
		return nil
	}
	return s.createAny(ctx) // or only frequent writes to one key
}

// createAny writes an object with a new name.
func (s *storage) createAny(ctx context.Context) error {
	return s.create(ctx, "keelson-probe-"+rand.Text(), []byte("keelson tests writes with this object.\n"))
}

// Used reports whether location has a record of any cluster.
func Used(ctx context.Context, location string) (bool, error) {
	s := open(location)
	found, err := s.call(ctx, func() ([]byte, error) {
		sizes, err := s.bucket.Sizes(ctx)
		for name := range sizes {
			if strings.HasPrefix(name, "witness-") {
				return []byte(name), nil
			}
		}
		return nil, err
	})
	return found != nil, err
}

// Create implements Bucket.
func (s *storage) Create(ctx context.Context, name string, data []byte) error {
	_, err := s.call(ctx, func() ([]byte, error) { return nil, s.create(ctx, name, data) })
	return err
}

func (s *storage) create(ctx context.Context, name string, data []byte) error {
	err := s.bucket.Create(ctx, name, data)
	s.unwritable.Store(err != nil && !errors.Is(err, fs.ErrExist))
	return err
}

// Get implements Bucket.
func (s *storage) Get(ctx context.Context, name string) ([]byte, error) {
	return s.call(ctx, func() ([]byte, error) { return s.bucket.Get(ctx, name) })
}

// call runs fn if the storage passes its check.
func (s *storage) call(ctx context.Context, fn func() ([]byte, error)) ([]byte, error) {
	return s.run(ctx, func() ([]byte, error) {
		if err := s.check(ctx); err != nil {
			return nil, err
		}
		return fn()
	})
}

// run runs fn in a goroutine that nobody waits for: a system call cannot be canceled.
func (s *storage) run(ctx context.Context, fn func() ([]byte, error)) ([]byte, error) {
	type result struct {
		data []byte
		err  error
	}
	done := make(chan result, 1)
	select {
	case s.calls <- struct{}{}:
		go func() {
			defer func() { <-s.calls }()
			var r result
			r.data, r.err = fn()
			done <- r
		}()
	case <-ctx.Done():
	}
	select {
	case r := <-done:
		return r.data, r.err
	case <-ctx.Done():
		return nil, fmt.Errorf("the storage does not answer: %w", ctx.Err())
	}
}

func (s *storage) check(ctx context.Context) error {
	if s.err != nil {
		return s.err
	}
	// A directory that is missing must not be created on the local disk, nor count as a missing object.
	if dir, ok := s.bucket.(continuous.Directory); ok {
		if _, err := os.Stat(string(dir)); errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("%s does not exist: mount the share, or create the directory on it", dir)
		}
	}
	if s.unwritable.Load() { // a full bucket can pass the probe, whose object exists
		if err := s.createAny(ctx); err != nil {
			return err
		}
	}
	if at := s.probed.Load(); at != nil && time.Since(*at) < probeLifetime {
		return nil
	}
	err := continuous.Probe(ctx, s.bucket, errUnconditional)
	if err == nil {
		s.probed.Store(new(time.Now()))
	}
	return err
}
