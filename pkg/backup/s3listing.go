package backup

import (
	"bufio"
	"errors"
	"io"
	"net/http"
	"regexp"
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
