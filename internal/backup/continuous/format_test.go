package continuous

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
)

// The release that wrote this backup knew neither usedName nor origins.
func TestBackupOfEarlierRelease(t *testing.T) {
	src, err := read(t, objstore.Directory("testdata/format1"), agekey.Keys{}, Query{})
	testaid.Must(t, err)
	if got := dump(t, src); !strings.Contains(got, "\na=v 2.0 ") {
		t.Errorf("restored %s", got)
	}
}
