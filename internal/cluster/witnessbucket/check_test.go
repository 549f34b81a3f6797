package witnessbucket

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/s3config"
)

type readOnly struct{ objstore.Bucket }

func (readOnly) Create(context.Context, string, []byte) error { return syscall.EROFS }

func TestCheckTrustsNoEarlierProbe(t *testing.T) {
	opened := Open(t.TempDir(), s3config.Options{})
	s := witness.NewStore(opened, 1, 2)
	if err := s.Swap(t.Context(), witness.Record{}); err != nil {
		t.Fatal(err)
	}
	opened.objects = readOnly{opened.objects}
	if _, err := s.Check(t.Context()); !errors.Is(err, syscall.EROFS) {
		t.Errorf("got %v", err)
	}
}

// linkless is a share without hard links. The kernel reports a taken name before it asks the share.
type linkless struct{ objstore.Bucket }

func (b linkless) Create(ctx context.Context, name string, _ []byte) error {
	if _, err := b.Get(ctx, name); err == nil {
		return syscall.EEXIST
	}
	return syscall.EPERM
}

func TestCheckLinksNewName(t *testing.T) {
	dir := t.TempDir()
	opened := Open(dir, s3config.Options{})
	s := witness.NewStore(opened, 1, 2)
	if err := s.Swap(t.Context(), witness.Record{}); err != nil {
		t.Fatal(err)
	}
	_, err := s.Check(t.Context())
	if files, _ := os.ReadDir(dir); err != nil || len(files) != 2 { // the probe and the record
		t.Errorf("got %v, and the files %v", err, files)
	}
	opened.objects = linkless{opened.objects}
	if _, err := s.Check(t.Context()); !errors.Is(err, syscall.EPERM) {
		t.Errorf("got %v", err)
	}
}

// After a change to SSE-KMS, a role without kms:Decrypt can write new objects, and read only old ones.
func TestCheckReadsItsWriteBack(t *testing.T) {
	serveBucket(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"1"`)
		switch name := path.Base(r.URL.Path); {
		case name == "keelson-probe":
			w.WriteHeader(http.StatusPreconditionFailed)
		case r.Method != http.MethodGet:
		case strings.HasPrefix(name, "keelson") && !strings.HasSuffix(name, ".missing"):
			w.WriteHeader(http.StatusForbidden)
		case strings.HasSuffix(name, "1"):
			w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
			_, _ = w.Write(firstVersion())
		default:
			w.WriteHeader(http.StatusNotFound)
			_, _ = w.Write([]byte("<Error><Code>NoSuchKey</Code></Error>"))
		}
	})
	r, err := witness.NewStore(Open("s3://bucket/site", s3config.Options{}), 1, 2).Check(t.Context())
	if r.Serial != 1 || err == nil || !strings.Contains(err.Error(), "read keelson-probe-") {
		t.Errorf("got %+v, %v", r, err)
	}
}

func TestCheckFindsFence(t *testing.T) {
	s := witness.NewStore(Open(t.TempDir(), s3config.Options{}), 1, 2)
	if err := errors.Join(s.Swap(t.Context(), witness.Record{}), s.Fence(t.Context(), 3, 4)); err != nil {
		t.Fatal(err)
	}
	// The leader replaces a damaged record. The pin would claim that node 3 ran alone.
	if r, err := s.Check(t.Context()); !errors.Is(err, witness.ErrDamaged) || r.Pin != 0 {
		t.Errorf("got %+v, %v", r, err)
	}
}

// MinIO tests a condition before its free space, so the probe passes when it is full.
func TestCheckFindsUnwritableStorage(t *testing.T) {
	var refusal, newObjects atomic.Int64 // statuses of unconditional and of conditional writes
	var leftOver atomic.Bool             // keelson.try exists
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"1"`)
		switch {
		case strings.HasSuffix(r.URL.Path, "/keelson-probe"):
			w.WriteHeader(http.StatusPreconditionFailed)
		case r.Header.Get("If-None-Match") != "":
			w.WriteHeader(int(newObjects.Load()))
		case r.Method == http.MethodHead && leftOver.Load():
			w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
		case r.Method != http.MethodGet:
			w.WriteHeader(int(refusal.Load()))
		case strings.HasSuffix(r.URL.Path, "1"):
			w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
			_, _ = w.Write(firstVersion())
		default:
			w.WriteHeader(http.StatusNotFound)
			_, _ = w.Write([]byte("<Error><Code>NoSuchKey</Code></Error>"))
		}
	}))
	defer server.Close()
	t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	s := witness.NewStore(Open("s3://bucket/prefix", s3config.Options{}), 1, 2)
	for _, c := range [][2]int64{
		{http.StatusInsufficientStorage, http.StatusInsufficientStorage},
		{http.StatusForbidden, http.StatusOK},                          // a policy requires the condition
		{http.StatusServiceUnavailable, http.StatusServiceUnavailable}, // MinIO without a write quorum
		{http.StatusServiceUnavailable, http.StatusOK},                 // a limit on writes to one key
		{http.StatusForbidden, http.StatusForbidden},
		{http.StatusBadRequest, http.StatusBadRequest},
		{http.StatusOK, http.StatusOK},
	} {
		refusal.Store(c[0])
		newObjects.Store(c[1])
		if r, err := s.Check(t.Context()); r.Serial != 1 || (err == nil) != (c[1] == http.StatusOK) {
			t.Errorf("statuses %d: %+v, %v", c, r, err)
		}
	}
	leftOver.Store(true)
	refusal.Store(http.StatusForbidden)
	newObjects.Store(http.StatusForbidden)
	if _, err := s.Check(t.Context()); err == nil {
		t.Error("a leftover test object hides the refusal")
	}
}

// firstVersion returns the stored form of a new record of witness 2 in cluster 1.
func firstVersion() []byte {
	line := []byte(`{"cluster":1,"witness":2,"serial":1,"nonce":"","term":0,"vote":0,"last":{"term":0,"index":0},"pin":0}`)
	return fmt.Appendf(line, "\n%08x\n", crc32.ChecksumIEEE(line))
}

func TestRecognizesSeaweedFS(t *testing.T) {
	for name, want := range map[string]bool{"SeaweedFS": true, "MinIO": false} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Server", name+" 4")
			w.WriteHeader(http.StatusForbidden)
		}))
		t.Cleanup(server.Close)
		t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
		t.Setenv("AWS_ACCESS_KEY_ID", "key")
		t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
		if err := Open("s3://bucket/"+name, s3config.Options{}).Probe(t.Context()); IsSeaweedFS("s3://bucket/"+name) != want {
			t.Error(name, err)
		}
	}
}
