package witness

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/objstore"
)

type readOnly struct{ objstore.Bucket }

func (readOnly) Create(context.Context, string, []byte) error { return syscall.EROFS }

func TestCheckTrustsNoEarlierProbe(t *testing.T) {
	opened := open(t.TempDir())
	s := NewStore(opened, 1, 2)
	if err := s.Swap(t.Context(), Record{}); err != nil {
		t.Fatal(err)
	}
	opened.bucket = readOnly{opened.bucket}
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
	opened := open(dir)
	s := NewStore(opened, 1, 2)
	if err := s.Swap(t.Context(), Record{}); err != nil {
		t.Fatal(err)
	}
	_, err := s.Check(t.Context())
	if files, _ := os.ReadDir(dir); err != nil || len(files) != 2 { // the probe and the record
		t.Errorf("got %v, and the files %v", err, files)
	}
	opened.bucket = linkless{opened.bucket}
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
			_, _ = w.Write(Record{Cluster: 1, Witness: 2, Serial: 1}.encode())
		default:
			w.WriteHeader(http.StatusNotFound)
			_, _ = w.Write([]byte("<Error><Code>NoSuchKey</Code></Error>"))
		}
	})
	r, err := NewStore(Open("s3://bucket/site"), 1, 2).Check(t.Context())
	if r.Serial != 1 || err == nil || !strings.Contains(err.Error(), "read keelson-probe-") {
		t.Errorf("got %+v, %v", r, err)
	}
}

func TestCheckFindsFence(t *testing.T) {
	s := NewStore(Open(t.TempDir()), 1, 2)
	if err := errors.Join(s.Swap(t.Context(), Record{}), s.Fence(t.Context(), 3, 4)); err != nil {
		t.Fatal(err)
	}
	// The leader replaces a damaged record. The pin would claim that node 3 ran alone.
	if r, err := s.Check(t.Context()); !errors.Is(err, ErrDamaged) || r.Pin != 0 {
		t.Errorf("got %+v, %v", r, err)
	}
}
