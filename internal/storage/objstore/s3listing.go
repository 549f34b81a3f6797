package objstore

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/keelson-io/keelson/internal/storage/s3config"
)

var (
	errNoListing = errors.New("the response is not an S3 listing: check the endpoint and any proxy in front of it")
	listingRoot  = regexp.MustCompile(`<(\w+:)?List`)
)

// checkedListings is a transport that rejects a successful response to a listing if it is another
// document. minio decodes any XML, such as a proxy's maintenance page, as an empty bucket.
type checkedListings struct {
	http.RoundTripper
	observe func(method string, response http.Header)
}

// RoundTrip implements http.RoundTripper.
func (c checkedListings) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := c.RoundTripper.RoundTrip(r)
	if err == nil {
		c.observe(r.Method, resp.Header)
		resp.Body = download{resp.Body}
	}
	if err != nil || resp.StatusCode != http.StatusOK || !r.URL.Query().Has("list-type") {
		return resp, err
	}
	body := bufio.NewReader(resp.Body)
	if start, err := body.Peek(body.Size()); !listingRoot.Match(start) {
		_ = resp.Body.Close() // only read
		if err == nil || errors.Is(err, io.EOF) {
			err = errNoListing
		}
		return nil, err
	}
	resp.Body = struct {
		io.Reader
		io.Closer
	}{body, resp.Body}
	return resp, nil
}

// CheckPrefix returns an error if an object has the name of the prefix. MinIO then lists nothing
// below it, so an empty listing proves nothing. A denied check passes.
func (s *S3) CheckPrefix(ctx context.Context) error {
	if s.prefix == "" {
		return nil
	}
	err := s.call(ctx, "list", func(c *minio.Client) error {
		for first := range c.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: s.prefix, MaxKeys: 1}) {
			if first.Key == s.prefix {
				return fmt.Errorf("the object %s can hide the backups below that prefix: rename it, or use another prefix", s.prefix)
			}
			return first.Err
		}
		return ctx.Err()
	})
	if isDenied(err) {
		return nil
	}
	return err
}

// Object is an object in S3-compatible storage.
type Object struct {
	Name     string
	Modified time.Time
}

// start returns the prefix of the keys of objects whose names begin with prefix.
func (s *S3) start(prefix string) string {
	if s.prefix == "" {
		return prefix
	}
	return s.prefix + "/" + prefix
}

// lacks reports whether a listing shows that an object does not exist.
func (s *S3) lacks(ctx context.Context, name string) bool {
	names, err := s.List(ctx, name)
	return err == nil && !slices.Contains(names, name)
}

// each visits the objects whose names begin with prefix, but not those in subdirectories.
// recursive only selects the form of the request, which a bucket's policy may restrict.
func (s *S3) each(ctx context.Context, c *minio.Client, prefix string, recursive bool, visit func(string, minio.ObjectInfo)) error {
	for object := range c.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: s.start(prefix), Recursive: recursive}) {
		if object.Err != nil {
			return object.Err
		}
		if name := strings.TrimPrefix(object.Key, s.start("")); !strings.Contains(name, "/") {
			visit(name, object)
		}
	}
	return ctx.Err()
}

// Sizes implements Bucket.
func (s *S3) Sizes(ctx context.Context) (map[string]int64, error) {
	sizes := make(map[string]int64)
	return sizes, s.call(ctx, "list", func(c *minio.Client) error {
		return s.each(ctx, c, "", false, func(name string, o minio.ObjectInfo) { sizes[name] = o.Size })
	})
}

// Walk implements Store. After a retry, it visits objects again.
func (s *S3) Walk(ctx context.Context, visit func(Object)) error {
	return s.call(ctx, "list", func(c *minio.Client) error {
		for object := range c.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: s.start(""), Recursive: true}) {
			if object.Err != nil {
				return object.Err
			}
			visit(Object{strings.TrimPrefix(object.Key, s.start("")), object.LastModified})
		}
		return ctx.Err()
	})
}

// List implements Store.
func (s *S3) List(ctx context.Context, prefix string) (names []string, _ error) {
	found, err := s.objects(ctx, prefix)
	for _, object := range found {
		names = append(names, object.Name)
	}
	return names, err
}

// List returns the objects in url, as s3://bucket/prefix, but not those in subdirectories.
func List(ctx context.Context, url string, opt s3config.Options) ([]Object, error) {
	opt.URL = url
	s, err := NewS3(opt)
	if err != nil {
		return nil, err
	}
	return s.objects(ctx, "")
}

func (s *S3) objects(ctx context.Context, prefix string) (found []Object, _ error) {
	add := func(name string, o minio.ObjectInfo) { found = append(found, Object{name, o.LastModified}) }
	if err := s.callFresh(ctx, "list the backups", func(c *minio.Client) error { found = nil; return s.each(ctx, c, prefix, true, add) }); err != nil {
		return nil, err
	}
	return found, nil
}
