package objstore

import (
	"encoding/pem"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/s3config"
	"github.com/keelson-io/keelson/internal/testaid/s3test"
)

func TestS3UnreadableIsNotMissing(t *testing.T) {
	s := newStorage(t, false)
	place := s.place(t, s3config.Options{})
	if err := place.Create(t.Context(), "a", []byte("content")); err != nil {
		t.Fatal(err)
	}
	page := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Last-Modified", "Fri, 25 Dec 2026 10:00:00 GMT")
		_, _ = io.WriteString(w, "<html><body>Back soon</body></html>")
	}
	for _, proxy := range []http.HandlerFunc{http.NotFound, page} {
		for _, lists := range []bool{false, true} {
			s.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
				if lists && r.URL.Query().Has("list-type") {
					return false
				}
				proxy(w, r)
				return true
			})
			if _, err := place.Get(t.Context(), "a"); !errors.Is(err, errNotS3) {
				t.Errorf("an object that exists: %v", err)
			}
			if _, err := place.Get(t.Context(), "b"); errors.Is(err, fs.ErrNotExist) != lists {
				t.Errorf("a missing object, with listings %t: %v", lists, err)
			}
		}
	}
}

func TestS3MissingCredentialsAreNoMissingObject(t *testing.T) {
	place, file := newStorage(t, false).place(t, s3config.Options{}), filepath.Join(t.TempDir(), "credentials")
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_PROFILE", "")
	t.Setenv("AWS_CONFIG_FILE", file+".none")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	text := "[default]\naws_access_key_id=" + accessKey + "\naws_secret_access_key=" + secretKey
	if err := errors.Join(os.WriteFile(file, []byte(text), 0o600), place.Create(t.Context(), "a", []byte("a")), os.Remove(file)); err != nil {
		t.Fatal(err)
	}
	if _, err := place.Get(t.Context(), "a"); err == nil || errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
}

func TestS3BrokenDownloadIsRepeated(t *testing.T) {
	s := newStorage(t, false)
	place := s.place(t, s3config.Options{})
	if err := place.Create(t.Context(), "a", []byte("content")); err != nil {
		t.Fatal(err)
	}
	var cut atomic.Bool
	s.SetFault(func(w http.ResponseWriter, _ *http.Request) bool {
		if cut.Swap(true) {
			return false
		}
		w.Header().Set("Last-Modified", "Fri, 25 Dec 2026 10:00:00 GMT")
		w.Header().Set("Content-Length", "7")
		_, _ = io.WriteString(w, "con")
		return true
	})
	if data, err := place.Get(t.Context(), "a"); err != nil || string(data) != "content" {
		t.Errorf("%q, %v", data, err)
	}
}

func TestS3ListsWhereItWrites(t *testing.T) {
	s := newStorage(t, false)
	for _, prefix := range []string{"/a//b", "/c/./d/", "/."} {
		place := s.place(t, s3config.Options{URL: S3Scheme + bucket + prefix})
		if err := place.Create(t.Context(), "x", []byte("x")); err != nil {
			t.Fatal(err)
		}
		if sizes, err := place.Sizes(t.Context()); err != nil || sizes["x"] != 1 {
			t.Errorf("%s: %v, %v", prefix, sizes, err)
		}
	}
}

func TestS3IsFull(t *testing.T) {
	s := newStorage(t, false)
	place := s.place(t, s3config.Options{})
	for code, full := range map[string]bool{"XMinioAdminBucketQuotaExceeded": true, "QuotaExceeded": true, "AccessDenied": false} {
		s.SetFault(func(w http.ResponseWriter, _ *http.Request) bool { s3test.Refuse(w, code); return true })
		if err := place.Create(t.Context(), "a", []byte("a")); IsFull(err) != full {
			t.Errorf("%s: %v", code, err)
		}
	}
}

func TestS3DeniedReadOfMissingObject(t *testing.T) {
	s := newStorage(t, false)
	place := s.place(t, s3config.Options{})
	if err := place.Create(t.Context(), "a", []byte("a")); err != nil {
		t.Fatal(err)
	}
	for _, lists := range []bool{false, true} {
		s.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
			if lists && r.URL.Query().Has("list-type") {
				return false
			}
			s3test.Refuse(w, "AccessDenied")
			return true
		})
		for name, missing := range map[string]bool{"a": false, "b": lists} {
			if _, err := place.Get(t.Context(), name); err == nil || errors.Is(err, fs.ErrNotExist) != missing {
				t.Errorf("%s, with listings %t: %v", name, lists, err)
			}
		}
	}
}

func TestS3TrustsCABundle(t *testing.T) {
	s, bundle := newStorage(t, true), filepath.Join(t.TempDir(), "ca.pem")
	t.Setenv("AWS_CA_BUNDLE", bundle)
	err := os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}), 0o600)
	place, newErr := NewS3(s3config.Options{URL: S3Scheme + bucket, Endpoint: s.URL})
	if err = errors.Join(err, newErr); err == nil {
		err = place.Create(t.Context(), "a", []byte("a"))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestS3NamesCauses(t *testing.T) {
	s := newStorage(t, false)
	s.SetFault(func(w http.ResponseWriter, _ *http.Request) bool {
		w.WriteHeader(http.StatusNotImplemented)
		return true
	})
	place := s.place(t, s3config.Options{})
	if err := place.Create(t.Context(), "a", nil); err == nil || !strings.Contains(err.Error(), "If-None-Match") {
		t.Error(err)
	}
	s.SetFault(func(w http.ResponseWriter, _ *http.Request) bool {
		s3test.Refuse(w, "InvalidObjectState")
		return true
	})
	if _, err := place.Get(t.Context(), "a"); err == nil || !strings.Contains(err.Error(), "is archived") {
		t.Error(err)
	}
	config := filepath.Join(t.TempDir(), "config")
	for name, value := range map[string]string{"AWS_ACCESS_KEY_ID": "", "AWS_PROFILE": "", "AWS_CONFIG_FILE": config, "AWS_SHARED_CREDENTIALS_FILE": config + ".none"} {
		t.Setenv(name, value)
	}
	if err := os.WriteFile(config, []byte("[default]\ncredential_process = \"/bin/true\" x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := place.Get(t.Context(), "a"); err == nil || !strings.Contains(err.Error(), "run the credential_process") {
		t.Error(err)
	}
}

func TestS3CreateIsRepeatedAfterAConflict(t *testing.T) {
	s := newStorage(t, false)
	place := s.place(t, s3config.Options{})
	var refused atomic.Bool
	s.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodPut || refused.Swap(true) {
			return false
		}
		w.WriteHeader(http.StatusConflict)
		_, _ = io.WriteString(w, "<Error><Code>ConditionalRequestConflict</Code></Error>")
		return true
	})
	if err := place.Create(t.Context(), "a", []byte("a")); err != nil {
		t.Error(err)
	}
}

func TestS3PageIsNoUpload(t *testing.T) {
	s := newStorage(t, false)
	place := s.place(t, s3config.Options{})
	s.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPut {
			_, _ = io.Copy(io.Discard, r.Body)
			_, _ = io.WriteString(w, "<html><body>Back soon</body></html>")
		}
		return r.Method == http.MethodPut
	})
	if err := place.Create(t.Context(), "a", []byte("data")); !errors.Is(err, errNotS3) {
		t.Errorf("Create: %v", err)
	}
}

// MinIO denies access to an object whose file it cannot read, and does not list it.
func TestS3UnlistedIsNotMissing(t *testing.T) {
	s := newStorage(t, false)
	s.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		hidden := strings.HasSuffix(r.URL.Path, "/hidden")
		if hidden {
			s3test.Refuse(w, "AccessDenied")
		}
		return hidden
	})
	if _, err := s.place(t, s3config.Options{}).Get(t.Context(), "hidden"); !isDenied(err) || errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
}
