package cluster

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/keelson-io/keelson/test/harness"
)

const s3User, s3Password = "keelson", "correct-horse"

// mockS3 has what a witness needs of S3: reads, listings and conditional writes.
type mockS3 struct{ objects sync.Map }

func (s *mockS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	fail := func(status int, code string) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
	}
	if r.Method == http.MethodPut {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("ETag", `"1"`)
		if _, taken := s.objects.LoadOrStore(r.URL.Path, unchunk(body)); taken {
			fail(http.StatusPreconditionFailed, "PreconditionFailed")
		}
		return
	}
	if r.URL.Query().Has("prefix") {
		fmt.Fprint(w, "<ListBucketResult>")
		for stored := range s.objects.Range {
			if _, key, _ := strings.Cut(stored.(string)[1:], "/"); strings.HasPrefix(key, r.URL.Query().Get("prefix")) {
				fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", key)
			}
		}
		fmt.Fprint(w, "</ListBucketResult>")
		return
	}
	data, ok := s.objects.Load(r.URL.Path)
	if !ok {
		fail(http.StatusNotFound, "NoSuchKey")
		return
	}
	http.ServeContent(w, r, "", time.Now(), bytes.NewReader(data.([]byte)))
}

// unchunk returns the object in the body of a request with one signed chunk.
func unchunk(body []byte) []byte {
	head, rest, _ := bytes.Cut(body, []byte("\r\n"))
	digits, _, _ := strings.Cut(string(head), ";")
	size, err := strconv.ParseUint(digits, 16, 16)
	if err != nil || int(size) > len(rest) {
		return body
	}
	return rest[:size]
}

// route is one node's way to an S3 server.
type route struct {
	storage http.Handler
	copies  string // a directory that gets each object that was stored

	mu    sync.Mutex
	delay time.Duration // mu
	held  chan struct{} // mu; requests wait until it is closed, and then land although their client has left
}

func (x *route) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	x.mu.Lock()
	delay, held := x.delay, x.held
	x.mu.Unlock()
	if time.Sleep(delay); held != nil {
		<-held
	}
	r = r.WithContext(context.WithoutCancel(r.Context()))
	r.Body = io.NopCloser(bytes.NewReader(body))
	answer := httptest.NewRecorder()
	x.storage.ServeHTTP(answer, r)
	if r.Method == http.MethodPut && answer.Code == http.StatusOK {
		_ = os.WriteFile(filepath.Join(x.copies, path.Base(r.URL.Path)), unchunk(body), 0o600) // only harness.Pins reads it
	}
	for name, values := range answer.Header() {
		w.Header()[name] = values
	}
	w.WriteHeader(answer.Code)
	_, _ = answer.Body.WriteTo(w) // the client may have left
}

func (x *route) hold() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.held == nil {
		x.held = make(chan struct{})
	}
}

func (x *route) slow(delay time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.delay = delay
}

func (x *route) resume() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.held != nil {
		close(x.held)
	}
	x.held, x.delay = nil, 0
}

// start serves the route, and returns a program that runs keelson with it as its S3 endpoint.
func (x *route) start(t *testing.T, keelson string) string {
	server := httptest.NewServer(x)
	t.Cleanup(func() {
		x.resume()
		server.Close()
	})
	return wrap(t, fmt.Sprintf("AWS_ENDPOINT_URL_S3=%s AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s", server.URL, s3User, s3Password), keelson)
}

// wrap returns a program that runs program with more variables.
func wrap(t *testing.T, variables, program string) string {
	script := filepath.Join(harness.TempDir(t), "keelson")
	if err := harness.WriteProgram(script, fmt.Appendf(nil, "#!/bin/sh\nexec env %s '%s' \"$@\"\n", variables, program), 0o700); err != nil {
		t.Fatal(err)
	}
	return script
}
