package backup

import (
	"context"
	"errors"
	"io"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// S3Scheme begins the URL of a bucket.
const S3Scheme = objstore.S3Scheme

type (
	// Directory is a Place in the file system. Keep renames files, so they must be on the same file system.
	Directory = objstore.Directory

	// S3 is a Place in S3-compatible storage.
	S3 = objstore.S3

	// S3Options say where in S3-compatible storage backups are kept.
	S3Options = objstore.S3Options

	// Object is an object in S3-compatible storage.
	Object = objstore.Object
)

// The errors of settings and places.
var (
	ErrUsage       = objstore.ErrUsage       // a setting is invalid
	ErrMismatch    = objstore.ErrMismatch    // the data read back differs from the data written
	ErrNotRemoved  = objstore.ErrNotRemoved  // the place takes backups, and removes none
	ErrNotReplaced = objstore.ErrNotReplaced // an ErrNotRemoved that leaves open whether it takes backups
)

// NewS3 checks opt without asking the server. The error is ErrUsage.
func NewS3(opt S3Options) (*S3, error) { return objstore.NewS3(opt) }

// Fetch writes an object to the writer that open returns, as soon as the size is known.
// url names the object, as s3://bucket/prefix/name; the URL in opt is ignored. report, if
// not nil, gets the number of bytes received, and the total.
func Fetch(ctx context.Context, url string, opt S3Options, open func(size int64) (io.Writer, error), report func(done, total int64)) error {
	err := objstore.Fetch(ctx, url, opt, open, report)
	if errors.Is(err, objstore.ErrPrefix) {
		return advice.Hint(err, ": name one snapshot in it; a continuous backup must first be restored with keelson restore")
	}
	return err
}

// List returns the objects in url, as s3://bucket/prefix, but not those in subdirectories.
func List(ctx context.Context, url string, opt S3Options) ([]Object, error) {
	return objstore.List(ctx, url, opt)
}

// IsDenied reports whether err says that a file system or a bucket does not permit the call.
func IsDenied(err error) bool { return objstore.IsDenied(err) }

// IsFull reports whether err says that a file system or a bucket has no space, or is at its quota.
func IsFull(err error) bool { return objstore.IsFull(err) }
