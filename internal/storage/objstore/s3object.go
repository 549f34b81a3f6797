package objstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
)

// clientLifetime is how long the methods of Bucket reuse credentials. They are too frequent to
// ask a metadata service each time.
const clientLifetime = 5 * time.Minute

type cachedClient struct {
	*minio.Client
	created time.Time
}

// call runs f with a recent client. After a failure the credentials are read again.
func (s *S3) call(ctx context.Context, what string, f func(*minio.Client) error) error {
	c := s.cached.Load()
	if c == nil || time.Since(c.created) > clientLifetime {
		client, err := s.login(ctx, s.transport)
		if err != nil {
			return err
		}
		c = &cachedClient{client, time.Now()}
		s.cached.Store(c)
	}
	err := s.outlastThrottle(ctx, func() error { return f(c.Client) })
	switch response := minio.ToErrorResponse(err); {
	case err == nil:
	case response.StatusCode == http.StatusNotFound && response.XMLName.Local == "": // minio has made up the code
		err = errNotS3
	case response.Code == "NoSuchKey" && what != "list":
		err = fs.ErrNotExist
	case response.StatusCode == http.StatusPreconditionFailed:
		err = fs.ErrExist
	case errors.Is(err, fs.ErrNotExist): // minio reads the credentials for each request; their file is not the object
		err = fmt.Errorf("read the credentials: %s", err.Error())
		fallthrough
	default:
		s.cached.Store(nil)
	}
	return s.explain(what, err)
}

// callFresh runs f with credentials that were read just now.
func (s *S3) callFresh(ctx context.Context, what string, f func(*minio.Client) error) error {
	c, err := s.login(ctx, s.transport)
	if err != nil {
		return err
	}
	return s.explain(what, s.outlastThrottle(ctx, func() error { return f(c) }))
}

// Create stores an object with If-None-Match. The error is fs.ErrExist if the server refuses to
// replace one. Create, Get, Sizes and Delete are safe for concurrent use.
func (s *S3) Create(ctx context.Context, name string, data []byte) error {
	return s.call(ctx, "create "+name, func(c *minio.Client) error {
		opt := s.putOptions()
		opt.DisableMultipart = true
		opt.SetMatchETagExcept("*")
		for try := 1; ; try++ { // AWS asks to repeat a write that overlaps another one, and minio does not
			info, err := c.PutObject(ctx, s.bucket, s.object(name), bytes.NewReader(data), int64(len(data)), opt)
			if err == nil && info.ETag == "" { // a proxy may have answered, but a few servers send no ETag
				if stored, getErr := s.get(ctx, name); getErr != nil || !bytes.Equal(stored, data) {
					return errNotS3
				}
			}
			if Status(err) == http.StatusNotImplemented {
				return fmt.Errorf("%w: check that the storage supports If-None-Match, and any server-side encryption that is requested", err)
			}
			if try == s3Tries || response(err).Code != "ConditionalRequestConflict" {
				return err
			}
		}
	})
}

// Put implements Store.
func (s *S3) Put(ctx context.Context, name string, data []byte) error {
	return s.call(ctx, "store "+name, func(c *minio.Client) error {
		opt := s.putOptions()
		opt.DisableMultipart = true
		_, err := c.PutObject(ctx, s.bucket, s.object(name), bytes.NewReader(data), int64(len(data)), opt)
		return err
	})
}

// Get returns an object. The error is fs.ErrNotExist if the bucket exists and the object does not.
// It is also fs.ErrPermission if only a listing says so, since the server denies all such requests.
func (s *S3) Get(ctx context.Context, name string) ([]byte, error) {
	data, err := s.get(ctx, name)
	switch {
	case errors.Is(err, errNotS3) && s.lacks(ctx, name): // some proxies replace every error page
		err = s.explain("read "+name, fs.ErrNotExist)
	case isDenied(err) && s.lacks(ctx, name):
		// Ceph and AWS can deny access to a missing object if listing is limited to a prefix. MinIO denies it
		// to an object that it cannot read, and omits that from listings. An unused name tells them apart.
		if _, control := s.get(ctx, name+".missing"); isDenied(control) {
			err = s.explain("read "+name, fmt.Errorf("%w, or %w", fs.ErrNotExist, fs.ErrPermission))
		}
	}
	return data, err
}

func (s *S3) get(ctx context.Context, name string) ([]byte, error) {
	var data bytes.Buffer
	err := s.call(ctx, "read "+name, func(c *minio.Client) (err error) {
		for range s3Tries { // minio repeats a request, but not a download that breaks off
			body, info, _, getErr := minio.Core{Client: c}.GetObject(ctx, s.bucket, s.object(name), minio.GetObjectOptions{})
			if getErr != nil {
				return getErr
			}
			data.Reset()
			data.Grow(int(min(max(info.Size, 0), 16<<20)) + bytes.MinRead)
			_, err = io.Copy(&data, body)
			_ = body.Close() // only read
			if strings.HasPrefix(info.ContentType, "text/html") && bytes.HasPrefix(bytes.TrimSpace(data.Bytes()), []byte("<")) {
				return errNotS3
			}
			if err == nil {
				break
			}
		}
		return err
	})
	return data.Bytes(), err
}

// Delete implements Bucket. It is Remove for frequent calls.
func (s *S3) Delete(ctx context.Context, name string) error {
	return s.call(ctx, "remove "+name, func(c *minio.Client) error { return s.remove(ctx, c, name) })
}

func (s *S3) remove(ctx context.Context, c *minio.Client, name string) error {
	return c.RemoveObject(ctx, s.bucket, s.object(name), minio.RemoveObjectOptions{})
}
