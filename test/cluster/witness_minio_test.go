package cluster

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestWitnessOnMinIO runs all faults with the witness on the program in KEELSON_MINIO.
func TestWitnessOnMinIO(t *testing.T) {
	tier.Scheduled(t, "minio")
	program := os.Getenv("KEELSON_MINIO")
	if program == "" {
		t.Fatal("KEELSON_MINIO is not set: run make test-minio")
	}
	dir, address := harness.TempDir(t), harness.FreeAddress(t)
	if err := os.MkdirAll(filepath.Join(dir, "data", "witness"), 0o700); err != nil { // the bucket
		t.Fatal(err)
	}
	variables := fmt.Sprintf("HOME=%s MINIO_UPDATE=off MINIO_BROWSER=off MINIO_ROOT_USER=%s MINIO_ROOT_PASSWORD=%s", dir, s3User, s3Password)
	minio := harness.StartProcess(t, dir, "minio", wrap(t, variables, program), "server", "--quiet", "--address", address, "data")
	if err := minio.WaitReady(faults.Patience, func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/minio/health/ready", nil)
		if err != nil {
			return err
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		return response.Body.Close()
	}); err != nil {
		t.Fatal(err)
	}
	testWitness(t, httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address}), losses, 16)
}
