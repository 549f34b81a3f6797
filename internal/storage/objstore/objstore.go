// Package objstore stores objects.
package objstore

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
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

// Open returns the bucket at a directory or an s3:// URL. It does not access it.
func Open(location string, s3 S3Options) (Bucket, error) {
	switch {
	case strings.HasPrefix(location, S3Scheme):
		s3.URL = location
		return NewS3(s3)
	case strings.Contains(location, "://"), ResemblesS3(location):
		return nil, fmt.Errorf("%w: use a directory or %sbucket/prefix", ErrUsage, S3Scheme)
	}
	dir, err := filepath.Abs(location)
	return Directory(dir), err
}

// ResemblesS3 reports whether a location is an s3:// URL, possibly a mistyped one.
func ResemblesS3(location string) bool {
	return strings.HasPrefix(strings.ToLower(location), "s3:") || strings.HasPrefix(location, "s3//")
}

// S3FromEnvironment returns the options of the storage that the AWS variables describe. A server
// without TLS needs no AWS_CA_BUNDLE, which may be set for others.
func S3FromEnvironment() S3Options {
	if strings.HasPrefix(cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL")), "http://") {
		return S3Options{}
	}
	return S3Options{CAFile: os.Getenv("AWS_CA_BUNDLE")}
}
