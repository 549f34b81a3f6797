package backup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"

	"github.com/minio/minio-go/v7"
)

var (
	errNoListing = errors.New("the response is not an S3 listing: check the endpoint and any proxy in front of it")
	listingRoot  = regexp.MustCompile(`<(\w+:)?List`)
)

// checkedListings is a transport that rejects a successful response to a listing if it is another
// document. minio decodes any XML, such as a proxy's maintenance page, as an empty bucket.
type checkedListings struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (c checkedListings) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := c.RoundTripper.RoundTrip(r)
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
