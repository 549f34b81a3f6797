package objstore

import (
	"bytes"
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/minio/minio-go/v7"
)

const (
	accessKey = "AKIAEXAMPLE"
	secretKey = "correct-horse-battery-staple"
	bucket    = "backups"
)

func TestMain(m *testing.M) {
	minio.DefaultRetryUnit = time.Millisecond
	// Unlike t.Setenv, this allows parallel tests.
	if err := errors.Join(os.Setenv("AWS_ACCESS_KEY_ID", accessKey), os.Setenv("AWS_SECRET_ACCESS_KEY", secretKey)); err != nil {
		panic(err)
	}
	m.Run()
}

// storage is an S3 server that can fail.
type storage struct {
	*httptest.Server
	backend *s3mem.Backend
	// fault, if set, handles requests before the server. It returns true if it has
	// answered.
	fault atomic.Pointer[func(http.ResponseWriter, *http.Request) bool]
}

func newStorage(t *testing.T, secure bool, options ...gofakes3.Option) *storage {
	t.Helper()
	s := &storage{backend: s3mem.New()}
	if err := s.backend.CreateBucket(bucket); err != nil {
		t.Fatal(err)
	}
	inner := gofakes3.New(s.backend, append(options, gofakes3.WithLogger(gofakes3.DiscardLog()))...).Server()
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// The server does not check credentials.
		if !strings.Contains(r.Header.Get("Authorization"), "Credential="+accessKey+"/") {
			refuse(w, "InvalidAccessKeyId")
			return
		}
		if fault := s.fault.Load(); fault == nil || !(*fault)(w, r) {
			inner.ServeHTTP(w, r)
		}
	})
	if secure {
		s.Server = httptest.NewTLSServer(handler)
	} else {
		s.Server = httptest.NewServer(handler)
	}
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	return s
}

func refuse(w http.ResponseWriter, code string) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(http.StatusForbidden)
	_, _ = io.WriteString(w, "<Error><Code>"+code+"</Code><Message>no</Message></Error>")
}

func (s *storage) setFault(fault func(http.ResponseWriter, *http.Request) bool) {
	s.fault.Store(&fault)
}

func (s *storage) place(t *testing.T, opt S3Options) *S3 {
	t.Helper()
	if opt.URL == "" {
		opt.URL = "s3://" + bucket + "/some/prefix"
	}
	opt.Endpoint = s.URL
	if ca := s.Certificate(); ca != nil {
		opt.CAFile = filepath.Join(t.TempDir(), "ca.pem")
		block := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Raw})
		if err := os.WriteFile(opt.CAFile, block, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	place, err := NewS3(opt)
	if err != nil {
		t.Fatal(err)
	}
	return place
}

func (s *storage) objects(t *testing.T) []string {
	t.Helper()
	list, err := s.backend.ListBucket(bucket, nil, gofakes3.ListBucketPage{})
	if err != nil {
		t.Fatal(err)
	}
	var keys []string
	for _, c := range list.Contents {
		keys = append(keys, c.Key)
	}
	return keys
}

func file(t *testing.T, size int) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(path, bytes.Repeat([]byte("keelson\n"), size/8), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
