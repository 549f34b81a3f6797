package objstore

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/keelson-io/keelson/internal/storage/s3config"
)

// Fetch writes an object to the writer that open returns, as soon as the size is known.
// url names the object, as s3://bucket/prefix/name; the URL in opt is ignored. report, if
// not nil, gets the number of bytes received, and the total.
func Fetch(ctx context.Context, url string, opt s3config.Options, open func(size int64) (io.Writer, error), report func(done, total int64)) error {
	opt.URL = url
	s, err := NewS3(opt)
	if err != nil {
		return err
	}
	if s.prefix == "" {
		return fmt.Errorf("%w: %s is a bucket: name a backup in it", ErrUsage, s)
	}
	dir, name := path.Split(s.prefix)
	s.prefix = strings.TrimSuffix(dir, "/")
	c, err := s.login(ctx, s.transport)
	if err != nil {
		return err
	}
	var object io.ReadCloser
	var info minio.ObjectInfo
	err = s.outlastThrottle(ctx, func() (err error) {
		object, info, _, err = minio.Core{Client: c}.GetObject(ctx, s.bucket, s.object(name), minio.GetObjectOptions{})
		return err
	})
	if response(err).Code == "NoSuchKey" {
		if below, _ := List(ctx, url, opt); len(below) > 0 { // listing may be forbidden
			return fmt.Errorf("%s %w", url, ErrPrefix)
		}
		return fmt.Errorf("%s: %w Check the endpoint, and the spelling of the prefix or the name", url, err)
	}
	if err != nil {
		return s.explain("read "+name, err)
	}
	defer object.Close()
	w, err := open(info.Size)
	if err != nil {
		return err
	}
	n, err := io.Copy(&reporting{w: w, total: info.Size, report: report}, object)
	if err == nil && n != info.Size {
		err = io.ErrUnexpectedEOF
	}
	return s.explain("read "+name, err)
}

// reporting reports how much was written.
type reporting struct {
	w           io.Writer
	done, total int64
	report      func(done, total int64)
}

func (r *reporting) Write(p []byte) (int, error) {
	n, err := r.w.Write(p)
	if r.done += int64(n); r.report != nil {
		r.report(r.done, r.total)
	}
	return n, err
}

// Keep implements Store. It reads the uploaded object back and compares it.
func (s *S3) Keep(ctx context.Context, file, name string) error {
	longer, end := context.WithCancel(context.WithoutCancel(ctx)) // outlasts ctx by abortTimeout
	defer end()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(abortTimeout, end) })()
	c, err := s.login(ctx, &ending{s.transport, longer})
	if err != nil {
		return err
	}
	sent, err := s.upload(ctx, c, file, name)
	if err == nil {
		if err = s.compare(ctx, c, name, sent); err == nil {
			return nil
		}
	}
	// The remains must not look like a backup. So they are also removed when the server
	// stops, but only for a short time.
	undoing, cancel := context.WithTimeout(longer, undoTimeout)
	defer cancel()
	_ = c.RemoveIncompleteUpload(undoing, s.bucket, s.object(name))
	removeErr := s.remove(undoing, c, name)
	if removeErr != nil && sent != nil { // else nothing is there, or a complete backup
		err = errors.Join(err, s.explain("remove "+name+", which is not a backup", removeErr))
	}
	return err
}

// upload uploads a file and returns the checksum of what was sent.
func (s *S3) upload(ctx context.Context, c *minio.Client, file, name string) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	sum := sha256.New()
	// The reader cannot seek, so nothing is hashed twice.
	_, err = c.PutObject(ctx, s.bucket, s.object(name), io.TeeReader(f, sum), info.Size(), s.putOptions())
	if err != nil {
		return nil, s.explain("upload", err)
	}
	return sum.Sum(nil), nil
}

// compare reads an object and compares its checksum.
func (s *S3) compare(ctx context.Context, c *minio.Client, name string, want []byte) error {
	object, err := c.GetObject(ctx, s.bucket, s.object(name), minio.GetObjectOptions{})
	if err != nil {
		return s.explain("read back", err)
	}
	sum := sha256.New()
	_, err = io.Copy(sum, object)
	if err = errors.Join(err, object.Close()); err != nil {
		return s.explain("read back", err)
	}
	if !bytes.Equal(sum.Sum(nil), want) {
		return fmt.Errorf("%s: %s: %w", s, name, ErrMismatch)
	}
	return nil
}

// ending is a transport that ends all requests with a context. minio aborts an upload
// with its own context, which may last longer than a stopping server can wait.
type ending struct {
	*http.Transport
	ctx context.Context
}

// RoundTrip implements http.RoundTripper.
func (e *ending) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancel(r.Context())
	context.AfterFunc(e.ctx, cancel) // the body of the response is read after this
	return e.Transport.RoundTrip(r.WithContext(ctx))
}

// Remove implements Store.
func (s *S3) Remove(ctx context.Context, name string) error {
	return s.callFresh(ctx, "remove", func(c *minio.Client) error { return s.remove(ctx, c, name) })
}

// Tidy implements Store: it aborts old unfinished multipart uploads. Another process may
// still work on recent ones.
func (s *S3) Tidy(ctx context.Context, prefix string) error {
	return s.callFresh(ctx, "abort unfinished uploads", func(c *minio.Client) error {
		listing, stop := context.WithCancel(ctx)
		defer stop() // ends the listing
		for upload := range c.ListIncompleteUploads(listing, s.bucket, s.start(prefix), true) {
			err := upload.Err
			if err == nil && time.Since(upload.Initiated) > abandonedAfter {
				err = minio.Core{Client: c}.AbortMultipartUpload(ctx, s.bucket, upload.Key, upload.UploadID)
			}
			if err != nil && response(err).Code != "NoSuchUpload" { // else the upload has ended meanwhile
				return err
			}
		}
		return ctx.Err()
	})
}
