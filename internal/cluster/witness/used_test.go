package witness

import (
	"crypto/fips140"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
)

func serveBucket(t *testing.T, handler http.HandlerFunc) {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "a secret that is long enough for FIPS")
}

// MinIO lists nothing under site/ if an object is named site.
func TestUsedDistrustsListingWithoutProbe(t *testing.T) {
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
		if used, err := Used(t.Context(), "s3://bucket/site"); used || (err != nil) != (listed == "") {
			t.Errorf("with the listing %q: %v, %v", listed, used, err)
		}
	}
}

func TestUsedReadsReadOnlyStorage(t *testing.T) {
	var name atomic.Value
	serveBucket(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		_, _ = io.WriteString(w, "<ListBucketResult><Contents><Key>site/"+name.Load().(string)+"</Key></Contents></ListBucketResult>")
	})
	for listed, want := range map[string]bool{NewStore(nil, 1, 2).name(1): true, "witness-README": false} {
		name.Store(listed)
		if used, err := Used(t.Context(), "s3://bucket/site"); used != want || (err == nil) != want {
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
	must(t, open("s3://bucket/site").bucket.Create(t.Context(), "record", []byte("abc")))
}

// A share can be unmounted between the check and the write.
func TestWriteMakesNoDirectory(t *testing.T) {
	share := filepath.Join(t.TempDir(), "share")
	err := open(share).createAny(t.Context())
	if _, missing := os.Stat(share); err == nil || missing == nil {
		t.Errorf("the write has made the directory: %v", err)
	}
}

func TestIsLoopback(t *testing.T) {
	cases := map[string]bool{"http://127.0.0.2:1": true, "localhost:1": true, "https://[::1]": true, "https://s3.example.com": false}
	own, err := net.InterfaceAddrs()
	must(t, err)
	for _, a := range own {
		cases[net.JoinHostPort(a.(*net.IPNet).IP.String(), "1")] = true
	}
	host, err := os.Hostname()
	must(t, err)
	cases[host+":1"] = true
	for endpoint, want := range cases {
		t.Setenv("AWS_ENDPOINT_URL_S3", endpoint)
		if IsLoopback("s3://bucket") != want || IsLoopback("/share") {
			t.Errorf("%s: want %v, and false for a directory", endpoint, want)
		}
	}
}
