package objstore

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/storage/s3config"
	"github.com/keelson-io/keelson/internal/testaid"
)

// firstRequest answers in the server's place, so nothing leaves the process.
type firstRequest struct{ url string }

func (f *firstRequest) RoundTrip(r *http.Request) (*http.Response, error) {
	f.url = cmp.Or(f.url, r.URL.String())
	return &http.Response{StatusCode: http.StatusNoContent, Body: http.NoBody}, nil
}

func TestAddresses(t *testing.T) {
	t.Setenv("AWS_ENDPOINT_URL_S3", "")
	t.Setenv("AWS_ENDPOINT_URL", "")
	t.Setenv("AWS_REGION", "us-west-2")
	for want, opt := range map[string]s3config.Options{
		"s3.test/backups":                              {Endpoint: "s3.test"},
		"backups.s3.test:9000":                         {Endpoint: "s3.test:9000", HostStyle: true},
		"backups.s3.eu-west-1.amazonaws.com":           {Endpoint: "s3.eu-west-1.amazonaws.com"},
		"backups.s3.dualstack.eu-west-1.amazonaws.com": {Endpoint: "s3.dualstack.eu-west-1.amazonaws.com"},
		"backups.s3.us-west-2.amazonaws.com":           {Endpoint: "s3.amazonaws.com"},
		"backups.s3.dualstack.us-west-2.amazonaws.com": {},
	} {
		opt.URL = "s3://backups"
		s, err := NewS3(opt)
		testaid.Must(t, err)
		var first firstRequest
		c, err := s.login(t.Context(), &first)
		testaid.Must(t, err)
		testaid.Must(t, s.remove(t.Context(), c, "a"))
		if first.url != "https://"+want+"/a" {
			t.Errorf("%+v: got %s, want %s", opt, first.url, want)
		}
	}
}

func TestWrongRegionIsNamed(t *testing.T) {
	t.Parallel()
	s := newStorage(t, false)
	s.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		if strings.Contains(r.Header.Get("Authorization"), "/eu-north-1/") {
			return false
		}
		w.Header().Set("X-Amz-Bucket-Region", "eu-north-1")
		w.WriteHeader(http.StatusMovedPermanently)
		_, _ = io.WriteString(w, "<Error><Code>PermanentRedirect</Code></Error>")
		return true
	})
	wrong := s.place(t, s3config.Options{Region: "us-east-1"})
	_, listErr := wrong.Sizes(t.Context())
	for _, err := range []error{listErr, wrong.Try(t.Context())} {
		if err == nil || !strings.Contains(err.Error(), "region eu-north-1") {
			t.Errorf("got %v", err)
		}
	}
	testaid.Must(t, s.place(t, s3config.Options{Region: "eu-north-1"}).Try(t.Context()))
}

func TestEnvFileIsReadAgain(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "s3.env")
	save := func(id string) {
		testaid.Must(t, os.WriteFile(file, []byte("export AWS_ACCESS_KEY_ID="+id+"\nexport AWS_SECRET_ACCESS_KEY=x\n"), 0o600))
	}
	save("revoked")
	place := newStorage(t, false).place(t, s3config.Options{EnvFile: file})
	if err := place.Put(t.Context(), "a", []byte("a")); response(err).Code != "InvalidAccessKeyId" {
		t.Errorf("with a revoked key in the file, and a valid one in the environment: %v", err)
	}
	testaid.Must(t, os.Remove(file))
	if _, err := place.Get(t.Context(), "a"); err == nil || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without the file: %v", err)
	}
	save(accessKey)
	testaid.Must(t, place.Put(t.Context(), "a", []byte("a")))
}

func TestWatchVersions(t *testing.T) {
	t.Parallel()
	const (
		expiry  = "<NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration>"
		enabled = "<Status>Enabled</Status>"
	)
	for rule, want := range map[string]bool{
		enabled + expiry: false,
		enabled + expiry + "<Filter><Prefix>some/prefix/</Prefix></Filter>": false,
		enabled + expiry + "<Filter><Prefix>other/</Prefix></Filter>":       true,
		enabled + "<Expiration><Days>7</Days></Expiration>":                 true,
		"<Status>Disabled</Status>" + expiry:                                true,
	} {
		s := newStorage(t, false)
		place := s.place(t, s3config.Options{})
		testaid.Must(t, place.Try(t.Context()))
		if len(place.hidden) > 0 {
			t.Fatal("a plain bucket counts as versioned")
		}
		s.EnableVersioning(t, rule)
		testaid.Must(t, place.Try(t.Context()))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		got := !want
		WatchVersions(ctx, place, func(keeps bool) {
			got = keeps
			cancel()
		})
		if got != want {
			t.Errorf("%s: keeps deleted objects: %t", rule, got)
		}
	}
}
