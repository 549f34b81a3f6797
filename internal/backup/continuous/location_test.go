package continuous

import (
	"errors"
	"strings"
	"syscall"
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

func TestNoHardLinks(t *testing.T) {
	for cause, want := range map[error]bool{syscall.EPERM: true, syscall.EIO: true, syscall.ENOTSUP: true, syscall.EEXIST: false} {
		if err := explainLink(cause); !errors.Is(err, cause) || strings.Contains(err.Error(), "hard links") != want {
			t.Errorf("%v: got %v", cause, err)
		}
	}
}
