package objstore

import (
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/minio/minio-go/v7"

	"github.com/keelson-io/keelson/internal/storage/s3config"
	"github.com/keelson-io/keelson/internal/testaid/s3test"
)

const (
	accessKey = s3test.AccessKey
	secretKey = s3test.SecretKey
	bucket    = s3test.Bucket
)

func TestMain(m *testing.M) {
	minio.DefaultRetryUnit = time.Millisecond
	// Unlike t.Setenv, this allows parallel tests.
	if err := errors.Join(os.Setenv("AWS_ACCESS_KEY_ID", accessKey), os.Setenv("AWS_SECRET_ACCESS_KEY", secretKey)); err != nil {
		panic(err)
	}
	m.Run()
}

type storage struct{ *s3test.Storage }

func newStorage(t *testing.T, secure bool, options ...gofakes3.Option) *storage {
	t.Helper()
	return &storage{s3test.Start(t, secure, options...)}
}

func (s *storage) place(t *testing.T, opt s3config.Options) *S3 {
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
