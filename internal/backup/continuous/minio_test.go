package continuous

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/s3config"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// startMinIO runs the program in KEELSON_MINIO, with the bucket "backups", and returns its URL.
func startMinIO(t *testing.T) string {
	program := os.Getenv("KEELSON_MINIO")
	if program == "" {
		t.Fatal("KEELSON_MINIO is not set: run make test-minio")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testaid.Must(t, err)
	address := l.Addr().String()
	testaid.Must(t, l.Close())
	const user, password = "keelson", "correct-horse"
	t.Setenv("AWS_ACCESS_KEY_ID", user)
	t.Setenv("AWS_SECRET_ACCESS_KEY", password)
	cmd := exec.Command(program, "server", "--quiet", "--address", address, t.TempDir())
	cmd.Env = []string{
		"HOME=" + t.TempDir(), "MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_ROOT_USER=" + user, "MINIO_ROOT_PASSWORD=" + password,
		"MINIO_KMS_SECRET_KEY=test:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=",
	}
	testaid.Must(t, cmd.Start())
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	c, err := minio.New(address, &minio.Options{Creds: credentials.NewStaticV4(user, password, ""), MaxRetries: 1})
	testaid.Must(t, err)
	testaid.Eventually(t, "MinIO creates a bucket", func() bool { return c.MakeBucket(t.Context(), "backups", minio.MakeBucketOptions{}) == nil })
	return "http://" + address
}

func TestMinIO(t *testing.T) {
	tier.Scheduled(t, "minio")
	endpoint, prefixes := startMinIO(t), 0
	open := func(bucket, sse string) objstore.Bucket {
		prefixes++
		b, err := objstore.Open(fmt.Sprintf("s3://%s/%d", bucket, prefixes), s3config.Options{Endpoint: endpoint, SSE: sse})
		testaid.Must(t, err)
		return b
	}
	t.Run("one of several writers wins", func(t *testing.T) {
		b := open("backups", "")
		for race := range 20 {
			var winners atomic.Int64
			var wg sync.WaitGroup
			for writer := range byte(6) {
				wg.Go(func() {
					if create(t.Context(), b, fmt.Sprint(race), []byte{writer}) == nil {
						winners.Add(1)
					}
				})
			}
			if wg.Wait(); winners.Load() != 1 {
				t.Errorf("%d winners", winners.Load())
			}
		}
	})
	t.Run("a missing bucket is not an empty one", func(t *testing.T) {
		b := open("missing", "")
		_, getErr := b.Get(t.Context(), "x")
		_, listErr := b.Sizes(t.Context())
		for _, err := range []error{getErr, listErr} {
			if expectError(t, err, "create the bucket"); errors.Is(err, fs.ErrNotExist) {
				t.Error(err)
			}
		}
	})
	t.Run("server-side encryption", func(t *testing.T) {
		for _, sse := range []string{"AES256", "aws:kms:test"} {
			s := newServer(t, open("backups", sse), "a")
			s.put("a", "")
			s.sync()
			s.expect(Query{}, s.live())
		}
		if err := open("backups", "aws:kms:unknown").Create(t.Context(), "x", []byte("x")); err == nil {
			t.Error("the key's ID is not sent")
		}
	})
	t.Run("failures", func(t *testing.T) { failAtEveryStep(t, func() objstore.Bucket { return open("backups", "") }) })
}
