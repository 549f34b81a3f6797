package witnessbucket

import (
	"context"
	"crypto/fips140"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/s3config"
	"github.com/keelson-io/keelson/internal/testaid"
)

func serveBucket(t *testing.T, handler http.HandlerFunc) {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "a secret that is long enough for FIPS")
}

// MinIO lists nothing under site/ if an object is named site.
func TestHasRecordsDistrustsListingWithoutProbe(t *testing.T) {
	var contents atomic.Value
	serveBucket(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			w.WriteHeader(http.StatusPreconditionFailed)
			return
		}
		_, _ = io.WriteString(w, "<ListBucketResult>"+contents.Load().(string)+"</ListBucketResult>")
	})
	for _, listed := range []string{"<Contents><Key>site/keelson-probe</Key></Contents>", ""} {
		contents.Store(listed)
		if used, err := Open("s3://bucket/site", s3config.Options{}).HasRecords(t.Context()); used || (err != nil) != (listed == "") {
			t.Errorf("with the listing %q: %v, %v", listed, used, err)
		}
	}
}

func TestHasRecordsReadsReadOnlyStorage(t *testing.T) {
	var name atomic.Value
	serveBucket(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		_, _ = io.WriteString(w, "<ListBucketResult><Contents><Key>site/"+name.Load().(string)+"</Key></Contents></ListBucketResult>")
	})
	for listed, want := range map[string]bool{"witness-0000000000000001-0000000000000002-0000000001": true, "witness-README": false} {
		name.Store(listed)
		if used, err := Open("s3://bucket/site", s3config.Options{}).HasRecords(t.Context()); used != want || (err == nil) != want {
			t.Errorf("with %s: %v, %v", listed, used, err)
		}
	}
}

func TestBucketInFIPSMode(t *testing.T) {
	if !fips140.Enforced() {
		again := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		again.Env = append(os.Environ(), "GODEBUG=fips140=only")
		if out, err := again.CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
		return
	}
	serveBucket(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"1"`)
		if sum := r.Header.Get("Content-Md5"); sum != "kAFQmDzST7DWlj99KOF/cg==" {
			t.Errorf("the checksum is %q", sum)
		}
	})
	testaid.Must(t, Open("s3://bucket/site", s3config.Options{}).objects.Create(t.Context(), "record", []byte("abc")))
}

// A share can be unmounted between the check and the write.
func TestWriteMakesNoDirectory(t *testing.T) {
	share := filepath.Join(t.TempDir(), "share")
	err := Open(share, s3config.Options{}).createAny(t.Context())
	if _, missing := os.Stat(share); err == nil || missing == nil {
		t.Errorf("the write has made the directory: %v", err)
	}
}

func TestIsLoopback(t *testing.T) {
	cases := map[string]bool{"http://127.0.0.2:1": true, "localhost:1": true, "https://[::1]": true, "https://s3.example.com": false}
	own, err := net.InterfaceAddrs()
	testaid.Must(t, err)
	for _, a := range own {
		cases[net.JoinHostPort(a.(*net.IPNet).IP.String(), "1")] = true
	}
	host, err := os.Hostname()
	testaid.Must(t, err)
	cases[host+":1"] = true
	for endpoint, want := range cases {
		t.Setenv("AWS_ENDPOINT_URL_S3", endpoint)
		if IsLoopback("s3://bucket", s3config.Options{}) != want || IsLoopback("/share", s3config.Options{}) {
			t.Errorf("%s: want %v, and false for a directory", endpoint, want)
		}
	}
}

func TestUnconditionalStorageIsRefused(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"1"`)
		if !strings.HasSuffix(r.URL.Path, "/keelson-probe") {
			t.Errorf("%s %s, although the storage replaces objects", r.Method, r.URL.Path)
		}
	}))
	defer server.Close()
	t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	s := witness.NewStore(Open("s3://bucket/prefix", s3config.Options{}), 1, 2)
	_, err := s.Read(t.Context())
	if !errors.Is(err, objstore.ErrUnconditional) || !errors.Is(s.Swap(t.Context(), witness.Record{}), objstore.ErrUnconditional) {
		t.Errorf("got %v", err)
	}
}

// Storage can change after the start. Reads must then fail, because the status relies on them.
func TestStorageThatChanges(t *testing.T) {
	var mode atomic.Value
	var objects sync.Map
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"1"`)
		_, exists := objects.Load(r.URL.Path)
		switch {
		case r.Method == http.MethodGet:
			w.WriteHeader(http.StatusNotFound)
			_, _ = w.Write([]byte("<Error><Code>NoSuchKey</Code></Error>"))
		case mode.Load() == "unconditional":
		case exists && mode.Load() != "read-only":
			w.WriteHeader(http.StatusPreconditionFailed)
		case mode.Load() != "sound":
			w.WriteHeader(http.StatusForbidden)
		default:
			objects.Store(r.URL.Path, true)
		}
	}))
	defer server.Close()
	t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	s := Open("s3://bucket/prefix", s3config.Options{})
	for _, change := range []string{"sound", "read-only", "sound", "unconditional", "sound", "full", "sound"} {
		mode.Store(change)
		if change == "full" { // only a new object reveals it
			if s.Create(t.Context(), "record", nil) == nil {
				t.Fatal("the full storage has accepted an object")
			}
		} else {
			s.probed.Store(new(time.Now().Add(-probeLifetime)))
		}
		if _, err := s.Get(t.Context(), "record"); errors.Is(err, fs.ErrNotExist) != (change == "sound") {
			t.Errorf("%s: %v", change, err)
		}
	}
}

func TestCallThatHangs(t *testing.T) {
	s := Open(t.TempDir(), s3config.Options{})
	hang := make(chan struct{})
	defer close(hang)
	ctx, cancel := context.WithCancel(t.Context())
	if _, err := s.call(ctx, func() ([]byte, error) { cancel(); <-hang; return nil, nil }); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestParseLocation(t *testing.T) {
	t.Setenv("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:1")
	for text, want := range map[string]string{
		"": "", "none": "none", "/mnt/share/": "/mnt/share", "s3://bucket/prefix/": "s3://bucket/prefix",
		"s3://bucket/a%231%3f%2541%0a": "s3://bucket/a%231%3F%2541%0A", "s3://bucket/a%20ü": "s3://bucket/a ü",
		"share": "error", "~/share": "error", "off": "error", "nfs://host/share": "error", "S3://bucket": "error", "s3://key:secret@bucket": "error",
	} {
		got, err := ParseLocation(text, s3config.Options{})
		if err != nil && !strings.Contains(err.Error(), "secret") && !strings.HasPrefix(err.Error(), "backup") {
			got = "error"
		}
		if got != want {
			t.Errorf("%q: %q, %v; want %q", text, got, err, want)
		}
	}
}
