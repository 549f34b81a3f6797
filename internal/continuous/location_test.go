package continuous

import (
	"errors"
	"testing"

	"github.com/keelson-io/keelson/pkg/backup"
)

func TestMistypedBucketIsNoDirectory(t *testing.T) {
	for _, location := range []string{"s3:/backups/a", "S3:backups", "s3//backups/a"} {
		if _, err := NewBucket(location, backup.S3Options{}); !errors.Is(err, backup.ErrUsage) {
			t.Errorf("%s: %v", location, err)
		}
	}
}
