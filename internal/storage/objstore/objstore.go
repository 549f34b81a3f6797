// Package objstore stores objects in a directory or in S3-compatible storage, for scheduled
// snapshots, the continuous backup and the witness. It has the probes that test what a storage
// really does, and all workarounds for its vendors. No other package imports the S3 client.
package objstore

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/storage/s3config"
)

// Bucket stores immutable objects under flat names. It is safe for concurrent use.
type Bucket interface {
	// String names the bucket, without secrets.
	String() string

	// Create stores an object whole and durably, or returns fs.ErrExist if the name is taken.
	// After any error, including that one, this call may have stored the object.
	Create(ctx context.Context, name string, data []byte) error

	// Get returns an object, or fs.ErrNotExist.
	Get(ctx context.Context, name string) ([]byte, error)

	// Sizes lists all objects.
	Sizes(ctx context.Context) (map[string]int64, error)

	// Delete removes an object if it exists.
	Delete(ctx context.Context, name string) error
}

// Store is a Bucket that also takes files of any size. Its further methods are those of backup.Place,
// which documents them. Unlike Sizes, List treats a missing directory as empty.
type Store interface {
	Bucket
	// Put stores a small object without secrets, whole and durably. It needs neither conditional writes
	// nor hard links, creates no directory, and is safe for concurrent use.
	Put(ctx context.Context, name string, data []byte) error
	// Walk lists all objects, including those in subdirectories.
	Walk(ctx context.Context, visit func(Object)) error
	Try(ctx context.Context) error
	List(ctx context.Context, prefix string) ([]string, error)
	Keep(ctx context.Context, path, name string) error
	Remove(ctx context.Context, name string) error
	Tidy(ctx context.Context, prefix string) error
}

// Open returns the store at a directory or an s3:// URL. It does not access it.
func Open(location string, s3 s3config.Options) (Store, error) {
	switch {
	case IsS3(location):
		s3.URL = location
		return NewS3(s3)
	case strings.Contains(location, "://"), ResemblesS3(location):
		return nil, fmt.Errorf("%w: use a directory or %sbucket/prefix", ErrUsage, S3Scheme)
	}
	dir, err := filepath.Abs(location)
	return Directory(dir), err
}

// IsS3 reports whether a location is an s3:// URL.
func IsS3(location string) bool { return strings.HasPrefix(location, S3Scheme) }

// ResemblesS3 reports whether a location is an s3:// URL, possibly a mistyped one.
func ResemblesS3(location string) bool {
	return strings.HasPrefix(strings.ToLower(location), "s3:") || strings.HasPrefix(location, "s3//")
}

// BucketOf returns the bucket of an s3:// URL, or "" for another location.
func BucketOf(location string) string {
	if !IsS3(location) {
		return ""
	}
	bucket, _, _ := strings.Cut(strings.TrimPrefix(location, S3Scheme), "/")
	return bucket
}

// Await returns the result of fn, or abandons it when ctx ends: a call to a network share can block
// forever, and cannot be canceled. The error is then both the cause of ctx and ErrAbandoned.
func Await[T any](ctx context.Context, fn func() (T, error)) (none T, _ error) {
	var result T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = fn()
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, advice.Tag(context.Cause(ctx), ErrAbandoned)
	}
}
