package cli

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/storage/s3config"
)

// A failed listing is an error, unless the location is an object that can be read.
func TestFindBackupsWithoutListing(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Query().Has("list-type"):
			w.WriteHeader(http.StatusForbidden)
			_, _ = io.WriteString(w, "<Error><Code>AccessDenied</Code><Message>no listing</Message></Error>")
		case r.URL.Path == "/backups/object":
			w.Header().Set("Last-Modified", "Wed, 01 Jan 2020 00:00:00 GMT")
			w.Header().Set("Content-Length", "1")
			_, _ = io.WriteString(w, "x")
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	defer server.Close()
	t.Setenv("AWS_ACCESS_KEY_ID", "a")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "b")
	ctx := context.WithValue(t.Context(), s3Key{}, s3config.Options{Endpoint: server.URL, Region: "us-east-1"})
	if _, err := FindBackups(ctx, new(cobra.Command), "s3://backups/object"); err != nil {
		t.Errorf("an object: %v", err)
	}
	_, err := FindBackups(ctx, new(cobra.Command), "s3://backups/prefix")
	if err == nil || errors.Is(err, ErrUnlisted) || !strings.Contains(err.Error(), "no listing") {
		t.Errorf("a prefix: got %v, want the listing's error, which callers do not ignore", err)
	}
}
