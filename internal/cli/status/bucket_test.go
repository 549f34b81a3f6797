package status_test

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/s3test"
)

// bucketFlags returns the flags that lead a server to storage. Its environment has no usable S3 settings.
func bucketFlags(t *testing.T, storage *s3test.Storage) []string {
	file := filepath.Join(t.TempDir(), "s3.env")
	testaid.Must(t, os.WriteFile(file, []byte("AWS_ACCESS_KEY_ID="+s3test.AccessKey+"\nAWS_SECRET_ACCESS_KEY=x\n"), 0o600))
	return []string{"--snapshot-s3-endpoint=" + storage.URL, "--snapshot-s3-env-file=" + file}
}

func TestWitnessUsesS3Settings(t *testing.T) {
	t.Parallel()
	storage, ca := s3test.Start(t, true), filepath.Join(t.TempDir(), "ca.crt")
	certtest.WritePEM(t, ca, "CERTIFICATE", storage.Certificate().Raw)
	storage.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		plain := r.Method == http.MethodPut && r.Header.Get("X-Amz-Server-Side-Encryption") != "aws:kms"
		if plain {
			s3test.Refuse(w, "AccessDenied")
		}
		return plain
	})
	flags := append(bucketFlags(t, storage), "--witness=s3://backups/w", "--snapshot-s3-sse=aws:kms", "--snapshot-s3-ca-file="+ca)
	c := newCluster(t, "a", "b")
	c.StartAll(flags...)
	clitest.Settles(t, clitest.ExitOK, "status -o json"+c.At("a"), `"tolerates_failures": 1`)
}

func TestVersionedBucket(t *testing.T) {
	t.Parallel()
	storage := s3test.Start(t, false)
	storage.EnableVersioning(t, "")
	w := clitest.NewServer(t, append(bucketFlags(t, storage), "--snapshot-schedule=@daily", "--snapshot-dir=s3://backups/a")...)
	clitest.Settles(t, clitest.ExitOK, w.Status, "expires noncurrent versions")
}
