package continuous

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/keelson-io/keelson/pkg/backup"
	"github.com/keelson-io/keelson/pkg/durable"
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

// NewBucket returns the bucket at a directory or an s3:// URL. It does not access it.
func NewBucket(location string, s3 backup.S3Options) (Bucket, error) {
	switch {
	case strings.HasPrefix(location, backup.S3Scheme):
		s3.URL = location
		return backup.NewS3(s3)
	case strings.Contains(location, "://"), ResemblesS3(location):
		return nil, fmt.Errorf("%w: use a directory or %sbucket/prefix", backup.ErrUsage, backup.S3Scheme)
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
func S3FromEnvironment() backup.S3Options {
	if strings.HasPrefix(cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL")), "http://") {
		return backup.S3Options{}
	}
	return backup.S3Options{CAFile: os.Getenv("AWS_CA_BUNDLE")}
}

// create is Create that recognizes its own object: a retried request fails its own condition.
func create(ctx context.Context, b Bucket, name string, data []byte) error {
	err := b.Create(ctx, name, data)
	if errors.Is(err, fs.ErrExist) {
		if stored, getErr := b.Get(ctx, name); getErr != nil || bytes.Equal(stored, data) {
			return getErr
		}
	}
	return err
}

// createVerified also reads the object back. It is for objects that replace others.
func createVerified(ctx context.Context, b Bucket, name string, data []byte) error {
	if err := create(ctx, b, name, data); err != nil {
		return err
	}
	stored, err := b.Get(ctx, name)
	if err == nil && !bytes.Equal(stored, data) {
		return errors.Join(fmt.Errorf("%s: %w", name, backup.ErrMismatch), b.Delete(ctx, name))
	}
	return err
}

var errUnconditional = errors.New("the storage ignores conditional writes (If-None-Match), so two servers could overwrite each other's backup: use other storage, or --snapshot-schedule")

func probe(ctx context.Context, b Bucket) error { return Probe(ctx, b, errUnconditional) }

// Probe returns ignored unless the bucket refuses to replace an object. Some accept the condition
// and ignore it.
func Probe(ctx context.Context, b Bucket, ignored error) error {
	for range 2 {
		err := b.Create(ctx, probeName, []byte("keelson tests conditional writes with this object.\n"))
		if errors.Is(err, fs.ErrExist) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return ignored
}

// Directory is a Bucket in a file system with hard links.
type Directory string

// tempName is the name of a file that Create is writing, with the time in Unix seconds.
const tempName = ".keelson-upload-%d-"

func (d Directory) String() string { return string(d) }

// Create implements Bucket. Unlike a rename, a link never replaces a file.
func (d Directory) Create(ctx context.Context, name string, data []byte) error {
	if err := errors.Join(ctx.Err(), os.MkdirAll(string(d), 0o700)); err != nil {
		return durable.Explain(err, string(d))
	}
	return d.create(name, data)
}

// Existing is a Directory that Create does not make if it is missing, as while its share is not mounted.
type Existing struct{ Directory }

// Create implements Bucket.
func (d Existing) Create(ctx context.Context, name string, data []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return d.create(name, data)
}

func (d Directory) create(name string, data []byte) error {
	file, err := os.CreateTemp(string(d), fmt.Sprintf(tempName, time.Now().Unix()))
	if err != nil {
		return durable.Explain(err, string(d))
	}
	_, err = file.Write(data)
	if err = errors.Join(err, file.Sync(), file.Close()); err == nil {
		err = explainLink(os.Link(file.Name(), filepath.Join(string(d), name)))
	}
	_ = os.Remove(file.Name()) // otherwise the keeper removes it
	if syncErr := durable.Sync(string(d)); syncErr != nil {
		return syncErr
	}
	return err
}

// explainLink adds advice to the errors of file systems without hard links, such as exFAT and rclone.
func explainLink(err error) error {
	if errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EIO) || errors.Is(err, errors.ErrUnsupported) {
		return fmt.Errorf("%w: check that the file system supports hard links", err)
	}
	return err
}

// Get implements Bucket.
func (d Directory) Get(ctx context.Context, name string) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return os.ReadFile(filepath.Join(string(d), name))
}

// Sizes implements Bucket. A missing directory is an error: its volume may not be mounted.
func (d Directory) Sizes(context.Context) (map[string]int64, error) {
	return fileSizes(string(d), os.Stat)
}

// fileSizes lists dir again if a file vanishes meanwhile. Its replacement was stored first, but
// perhaps after the names were read, and a chain without both would seem to end early.
func fileSizes(dir string, stat func(string) (fs.FileInfo, error)) (map[string]int64, error) {
	for try := 1; ; try++ {
		entries, err := os.ReadDir(dir)
		sizes, vanished := make(map[string]int64, len(entries)), false
		for _, e := range entries {
			switch info, err := stat(filepath.Join(dir, e.Name())); {
			case errors.Is(err, fs.ErrNotExist):
				vanished = true
			case err != nil:
				return nil, err
			case info.Mode().IsRegular():
				sizes[e.Name()] = info.Size()
			}
		}
		if err != nil || !vanished || try == 3 {
			return sizes, err
		}
	}
}

// Delete implements Bucket.
func (d Directory) Delete(ctx context.Context, name string) error {
	return backup.Directory(d).Remove(ctx, name)
}
