package witnessbucket

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/storage/s3config"
	"github.com/keelson-io/keelson/internal/testaid"
)

// lazyS3 is like MinIO: an object survives a power cut only once a later one has been written.
type lazyS3 struct {
	mu      sync.Mutex
	objects map[string][]byte
	newest  string
	full    bool // after the next record
	repeats bool // each write is answered as its own retransmission would be
}

var recordInChunk = regexp.MustCompile(`\{.*\}\n\w{8}\n`)

func (s *lazyS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	s.mu.Lock()
	defer s.mu.Unlock()
	w.Header().Set("ETag", `"1"`)
	w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
	switch data, exists := s.objects[r.URL.Path]; {
	case r.Method == http.MethodGet && exists:
		_, _ = w.Write(data)
	case r.Method == http.MethodGet:
		w.WriteHeader(http.StatusNotFound)
		_, _ = w.Write([]byte("<Error><Code>NoSuchKey</Code></Error>"))
	case exists:
		w.WriteHeader(http.StatusPreconditionFailed)
	case s.full && strings.Contains(s.newest, "/witness-"):
		w.WriteHeader(http.StatusInsufficientStorage)
	default:
		s.objects[r.URL.Path], s.newest = recordInChunk.Find(body), r.URL.Path
		if s.repeats {
			w.WriteHeader(http.StatusPreconditionFailed)
		}
	}
}

func (s *lazyS3) serve(t *testing.T) {
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
}

func TestSwapWithRetransmittedWrites(t *testing.T) {
	(&lazyS3{objects: map[string][]byte{}, repeats: true}).serve(t)
	testaid.Must(t, witness.NewStore(Open("s3://bucket/prefix", s3config.Options{}), 1, 2).Swap(t.Context(), witness.Record{}))
}

func TestSwapSurvivesPowerCutOfBucket(t *testing.T) {
	s3 := &lazyS3{objects: map[string][]byte{}}
	s3.serve(t)
	s := witness.NewStore(Open("s3://bucket/prefix", s3config.Options{}), 1, 2)
	testaid.Must(t, errors.Join(s.Swap(t.Context(), witness.Record{}), s.Swap(t.Context(), witness.Record{Serial: 1, Pin: 3})))

	s3.mu.Lock()
	delete(s3.objects, s3.newest)
	s3.full = true
	s3.mu.Unlock()
	if r, err := witness.NewStore(Open("s3://bucket/prefix", s3config.Options{}), 1, 2).Read(t.Context()); err != nil || r.Pin != 3 {
		t.Fatalf("after the power cut: %+v, %v", r, err)
	}
	if err := s.Swap(t.Context(), witness.Record{Serial: 2}); err == nil || errors.Is(err, witness.ErrConflict) {
		t.Errorf("a swap that may not be durable: %v", err)
	}
}
