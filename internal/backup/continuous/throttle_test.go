package continuous

import (
	"context"
	"errors"
	"net/http"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// busyBucket refuses one object with status 503.
type busyBucket struct {
	objstore.Bucket
	code string
}

func (b busyBucket) Get(_ context.Context, name string) ([]byte, error) {
	if name == "busy" {
		return nil, minio.ErrorResponse{StatusCode: http.StatusServiceUnavailable, Code: b.code}
	}
	return nil, nil
}

func TestThrottledIsNotDamaged(t *testing.T) {
	for code, damaged := range map[string]bool{"SlowDown": false, "SlowDownRead": true} {
		b := &Backup{bucket: busyBucket{code: code}}
		if _, err := b.get(t.Context(), "busy"); err == nil || errors.Is(err, errDamaged) != damaged {
			t.Errorf("%s: %v", code, err)
		}
	}
}
