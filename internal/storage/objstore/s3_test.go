package objstore

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/keelson-io/keelson/internal/storage/s3config"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/s3test"
)

// TestS3InParts uploads more than one request can carry. Without TLS, the server would
// not understand how minio signs the parts.
func TestS3InParts(t *testing.T) {
	t.Parallel()
	s := newStorage(t, true)
	path := testaid.FileOfSize(t, 18<<20)
	if err := s.place(t, s3config.Options{}).Keep(t.Context(), path, "large"); err != nil {
		t.Fatal(err)
	}
	object, err := s.Backend.GetObject(bucket, "some/prefix/large", nil)
	if err != nil || object.Size != 18<<20 {
		t.Errorf("%+v, %v", object, err)
	}
}

// TestS3Fails: after each failure nothing of the backup remains, and the error says what
// has failed and where.
func TestS3Fails(t *testing.T) {
	t.Parallel()
	put := func(r *http.Request) bool { return r.Method == http.MethodPut || r.Method == http.MethodPost }
	failed := make(chan struct{}) // the upload to the server that does not read
	for name, tt := range map[string]struct {
		size  int
		fault func(s *storage) func(http.ResponseWriter, *http.Request) bool
		want  string
	}{
		"500": {8, func(*storage) func(http.ResponseWriter, *http.Request) bool {
			return func(w http.ResponseWriter, r *http.Request) bool {
				if put(r) {
					w.WriteHeader(http.StatusInternalServerError)
				}
				return put(r)
			}
		}, "500 Internal Server Error"},
		"slow": {8, func(*storage) func(http.ResponseWriter, *http.Request) bool {
			return func(_ http.ResponseWriter, r *http.Request) bool {
				if put(r) {
					_, _ = io.Copy(io.Discard, r.Body) // notices when the client closes the connection
					<-r.Context().Done()
				}
				return put(r)
			}
		}, "timeout"},
		"does not read": {12 << 20, func(*storage) func(http.ResponseWriter, *http.Request) bool {
			return func(_ http.ResponseWriter, r *http.Request) bool {
				if put(r) {
					<-failed
				}
				return put(r)
			}
		}, "upload: Put"},
		"cut off": {18 << 20, func(*storage) func(http.ResponseWriter, *http.Request) bool {
			return func(_ http.ResponseWriter, r *http.Request) bool {
				if put(r) && r.URL.Query().Get("partNumber") == "2" {
					_, _ = io.CopyN(io.Discard, r.Body, 1<<20)
					panic(http.ErrAbortHandler)
				}
				return false
			}
		}, "upload: Put"},
		"other content": {8, func(s *storage) func(http.ResponseWriter, *http.Request) bool {
			return func(_ http.ResponseWriter, r *http.Request) bool {
				if r.Method == http.MethodGet {
					headers := map[string]string{"Last-Modified": time.Now().UTC().Format(http.TimeFormat)}
					_, _ = s.Backend.PutObject(bucket, "some/prefix/backup", headers, strings.NewReader("Keelson\n"), 8, nil)
				}
				return false
			}
		}, ErrMismatch.Error()},
		"gone": {8, func(s *storage) func(http.ResponseWriter, *http.Request) bool {
			return func(_ http.ResponseWriter, r *http.Request) bool {
				if r.Method == http.MethodGet {
					_, _ = s.Backend.DeleteObject(bucket, "some/prefix/backup")
				}
				return false
			}
		}, "read back"},
		"refused": {8, func(*storage) func(http.ResponseWriter, *http.Request) bool {
			return func(w http.ResponseWriter, r *http.Request) bool {
				if put(r) {
					s3test.Refuse(w, "AccessDenied")
				}
				return put(r)
			}
		}, "check the credentials and their permissions"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStorage(t, name == "cut off")
			fault := tt.fault(s)
			var uploads atomic.Int64
			s.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
				if r.Method == http.MethodPut {
					uploads.Add(1)
				}
				return fault(w, r)
			})
			opt := s3config.Options{}
			if name == "slow" || name == "does not read" {
				opt.Patience = 300 * time.Millisecond
			}
			if name == "does not read" {
				defer close(failed)
			}
			ctx, start := testaid.Context(t), time.Now()
			err := s.place(t, opt).Keep(ctx, testaid.FileOfSize(t, tt.size), "backup")
			if err == nil || !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), "s3://backups/some/prefix") || strings.Contains(err.Error(), secretKey) {
				t.Errorf("%v, want %q", err, tt.want)
			}
			testaid.Must(t, ctx.Err())
			testaid.TookAtMost(t, "the failure", start, 15*time.Second)
			if n := uploads.Load(); n > s3Tries+1 { // a part may precede the one that fails
				t.Errorf("%d requests to upload", n)
			}
			if objects := s.Objects(t); len(objects) != 0 {
				t.Errorf("%q is there", objects)
			}
		})
	}
}

// TestS3Recovers: single errors of the server do not make a backup fail.
func TestS3Recovers(t *testing.T) {
	s := newStorage(t, false)
	var n atomic.Int64
	s.SetFault(func(w http.ResponseWriter, _ *http.Request) bool {
		fails := n.Add(1)%2 == 1
		if fails {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		return fails
	})
	if err := s.place(t, s3config.Options{}).Keep(t.Context(), testaid.FileOfSize(t, 8), "backup"); err != nil {
		t.Fatal(err)
	}
	if len(s.Objects(t)) != 1 {
		t.Error("it is not there")
	}
}

func TestS3Refuses(t *testing.T) {
	s := newStorage(t, false, gofakes3.WithTimeSource(gofakes3.FixedTimeSource(time.Now().Add(-time.Hour))))
	err := s.place(t, s3config.Options{}).Keep(t.Context(), testaid.FileOfSize(t, 8), "backup")
	if err == nil || !strings.Contains(err.Error(), "correct the clock") {
		t.Errorf("clock: %v", err)
	}

	s = newStorage(t, false)
	err = s.place(t, s3config.Options{URL: "s3://nowhere"}).Keep(t.Context(), testaid.FileOfSize(t, 8), "backup")
	if err == nil || !strings.Contains(err.Error(), "create the bucket first") {
		t.Errorf("bucket: %v", err)
	}
	if _, err = s.place(t, s3config.Options{URL: "s3://nowhere"}).List(t.Context(), "x"); err == nil || !strings.Contains(err.Error(), "create the bucket first") {
		t.Errorf("bucket: %v", err)
	}

	place := s.place(t, s3config.Options{})
	t.Setenv("AWS_ACCESS_KEY_ID", "AKIAOTHER")
	if err = place.Keep(t.Context(), testaid.FileOfSize(t, 8), "backup"); err == nil || !strings.Contains(err.Error(), "check the credentials") {
		t.Errorf("credentials: %v", err)
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(t.TempDir(), "none"))
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(t.TempDir(), "none"))
	if err = place.Keep(t.Context(), testaid.FileOfSize(t, 8), "backup"); err == nil || !strings.Contains(err.Error(), "no credentials found") {
		t.Errorf("no credentials: %v", err)
	}
	shared := filepath.Join(t.TempDir(), "credentials")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", shared)
	t.Setenv("AWS_PROFILE", "backup")
	if err := os.WriteFile(shared, []byte("[backup]\naws_access_key_id="+accessKey+"\naws_secret_access_key="+secretKey+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err = place.Keep(t.Context(), testaid.FileOfSize(t, 8), "backup"); err != nil {
		t.Errorf("credentials in a file: %v", err)
	}

	s.Close()
	if err = place.Keep(t.Context(), testaid.FileOfSize(t, 8), "backup"); err == nil || !strings.Contains(err.Error(), "connection refused") {
		t.Errorf("down: %v", err)
	}
}

// TestS3Stop: a stop does not wait for a server that hangs, either in the first request
// or in the removal of the upload.
func TestS3Stop(t *testing.T) {
	t.Parallel()
	for name, size := range map[string]int{"one request": 8, "in parts": 20 << 20} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStorage(t, true)
			hangs := make(chan struct{}, 10)
			s.SetFault(func(_ http.ResponseWriter, r *http.Request) bool {
				if r.Method == http.MethodPost && size > 8 { // the upload begins or is completed
					return false
				}
				_, _ = io.Copy(io.Discard, r.Body)
				hangs <- struct{}{}
				select {
				case <-r.Context().Done():
				case <-t.Context().Done():
				}
				return true
			})
			ctx, cancel := context.WithCancel(t.Context())
			place, file := s.place(t, s3config.Options{Patience: time.Hour}), testaid.FileOfSize(t, size)
			done := make(chan error, 1)
			go func() { done <- place.Keep(ctx, file, "backup") }()
			<-hangs
			start := time.Now()
			cancel()
			testaid.Eventually(t, "Keep returns", func() bool { return len(done) > 0 })
			if err := <-done; !errors.Is(err, context.Canceled) {
				t.Errorf("got %v, want the cancellation", err)
			}
			testaid.TookAtMost(t, "the stop", start, abortTimeout+3*time.Second)
		})
	}
}

// TestS3Try: Try finds problems that would make a backup fail, and leaves no objects.
func TestS3Try(t *testing.T) {
	s := newStorage(t, false)
	if err := s.place(t, s3config.Options{}).Try(t.Context()); err != nil || len(s.Objects(t)) != 0 {
		t.Errorf("%v, %q", err, s.Objects(t))
	}
	if err := s.place(t, s3config.Options{URL: "s3://nowhere"}).Try(t.Context()); err == nil || !strings.Contains(err.Error(), "create the bucket first") {
		t.Errorf("bucket: %v", err)
	}
	refuses := func(methods ...string) {
		s.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
			refused := slices.Contains(methods, r.Method)
			if refused {
				s3test.Refuse(w, "AccessDenied")
			}
			return refused
		})
	}
	refuses(http.MethodPut)
	if err := s.place(t, s3config.Options{}).Try(t.Context()); err == nil || errors.Is(err, ErrNotRemoved) {
		t.Errorf("put: %v", err)
	}
	refuses(http.MethodDelete)
	for range 2 {
		err := s.place(t, s3config.Options{}).Try(t.Context())
		if !errors.Is(err, ErrNotRemoved) || !strings.Contains(err.Error(), "remove: ") || len(s.Objects(t)) != 1 {
			t.Errorf("delete: %v, %q", err, s.Objects(t))
		}
	}
	refuses(http.MethodDelete, http.MethodPut) // like a place where objects cannot be replaced
	if err := s.place(t, s3config.Options{}).Try(t.Context()); !errors.Is(err, ErrNotRemoved) {
		t.Errorf("replace: %v", err)
	}
	refuses(http.MethodDelete, http.MethodPut, http.MethodHead)
	if err := s.place(t, s3config.Options{}).Try(t.Context()); err == nil || errors.Is(err, ErrNotRemoved) {
		t.Errorf("all: %v", err)
	}
}

// TestS3Tidy: Tidy aborts old uploads of this data.
func TestS3Tidy(t *testing.T) {
	old := time.Now().Add(-2 * abandonedAfter).UTC().Format(time.RFC3339)
	now := time.Now().UTC().Format(time.RFC3339)
	s := newStorage(t, false)
	var aborted []string
	s.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case r.Method == http.MethodGet && r.URL.Query().Has("uploads"):
			if got := r.URL.Query().Get("prefix"); got != "some/prefix/keelson-id-" {
				t.Errorf("prefix %q", got)
			}
			w.Header().Set("Content-Type", "application/xml")
			upload := func(key, id, at string) string {
				return "<Upload><Key>some/prefix/" + key + "</Key><UploadId>" + id + "</UploadId><Initiated>" + at + "</Initiated></Upload>"
			}
			_, _ = io.WriteString(w, "<ListMultipartUploadsResult><Bucket>"+bucket+"</Bucket><IsTruncated>false</IsTruncated>"+
				upload("keelson-id-1-x.db", "old", old)+upload("keelson-id-2-x.db", "new", now)+"</ListMultipartUploadsResult>")
			return true
		case r.Method == http.MethodDelete && r.URL.Query().Has("uploadId"):
			aborted = append(aborted, r.URL.Query().Get("uploadId"))
			w.WriteHeader(http.StatusNoContent)
			return true
		}
		return false
	})
	if err := s.place(t, s3config.Options{}).Tidy(t.Context(), "keelson-id-"); err != nil || !slices.Equal(aborted, []string{"old"}) {
		t.Errorf("%v, aborted %q", err, aborted)
	}
}

// TestS3Role: an error of the metadata service says where it comes from.
func TestS3Role(t *testing.T) {
	role := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { s3test.Refuse(w, "AccessDenied") }))
	t.Cleanup(role.Close)
	s := newStorage(t, false)
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"} {
		t.Setenv(name, "")
	}
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(t.TempDir(), "none"))
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(t.TempDir(), "none"))
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", role.URL)
	if err := s.place(t, s3config.Options{}).Try(t.Context()); err == nil || !strings.Contains(err.Error(), "the metadata service of the machine, container or service account: ") {
		t.Error(err)
	}
}

func TestS3Options(t *testing.T) {
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, []byte("nothing"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, opt := range []s3config.Options{
		{}, {URL: "s3://"}, {URL: "s3:///prefix"}, {URL: "s3://key:" + secretKey + "@bucket"}, {URL: "s3://bucket?x=y"}, {URL: "http://bucket/x"}, {URL: "s3://b/x"},
		{URL: "s3://bucket", Endpoint: "ftp://x"}, {URL: "s3://bucket", Endpoint: "https://u:" + secretKey + "@x"}, {URL: "s3://bucket", Endpoint: "https://x/path"},
		{URL: "s3://bucket", CAFile: ca}, {URL: "s3://bucket", CAFile: "/nowhere"}, {URL: "s3://bucket", Endpoint: "http://x", CAFile: ca},
	} {
		if _, err := NewS3(opt); !errors.Is(err, ErrUsage) || strings.Contains(err.Error(), secretKey) {
			t.Errorf("%+v: %v", opt, err)
		}
	}
	for host, aws := range map[string]bool{"s3.cn-north-1.amazonaws.com.cn": true, "s3.eu-west-1.amazonaws.com": true, "s3.amazonaws.com.example.com": false} {
		if s, err := NewS3(s3config.Options{URL: "s3://bucket", Endpoint: "https://" + host}); err != nil || s.aws != aws {
			t.Errorf("%s: %+v, %v", host, s, err)
		}
	}
	for _, opt := range []s3config.Options{{URL: "s3://bucket"}, {URL: "s3://bucket/a/b/"}, {URL: "s3://bucket/a", Endpoint: "minio:9000", Region: "eu"}} {
		s, err := NewS3(opt)
		if err != nil || s.Exposed() || s.String() != strings.TrimSuffix(opt.URL, "/") {
			t.Errorf("%+v: %v, %v", opt, s, err)
		}
	}
}

// TestS3MetadataDisabled checks which sources of credentials would be asked, and asks
// none.
func TestS3MetadataDisabled(t *testing.T) {
	for _, name := range []string{"AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"} {
		t.Setenv(name, "")
	}
	s, err := NewS3(s3config.Options{URL: "s3://bucket"})
	if err != nil {
		t.Fatal(err)
	}
	asked := func() bool {
		return slices.ContainsFunc(s.providers(), func(p credentials.Provider) bool { _, is := p.(*credentials.IAM); return is })
	}
	for value, want := range map[string]bool{"": true, "false": true, "true": false, "TRUE": false} {
		t.Setenv("AWS_EC2_METADATA_DISABLED", value)
		if asked() != want {
			t.Errorf("AWS_EC2_METADATA_DISABLED=%s: the machine's metadata service is asked: %v", value, !want)
		}
	}
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "/token")
	if !asked() {
		t.Error("the service account's role is left out, too")
	}
}
