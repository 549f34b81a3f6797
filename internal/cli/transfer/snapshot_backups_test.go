package transfer

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/backup/inventory"
)

// TestNewestSnapshotOfTwoHistories: a survivor that was behind reuses revisions after it was forced.
func TestNewestSnapshotOfTwoHistories(t *testing.T) {
	const before, after = "keelson-0123456789abcdef-22-20200101T000000Z.db", "keelson-0123456789abcdef-4-20200103T000000Z.db"
	for _, files := range [][]string{{before, after}, {after, before}} {
		if got, err := newestSnapshot("dir", inventory.Parse(slices.Values(files)), time.Time{}); err == nil || !strings.Contains(err.Error(), after+" was made later") {
			t.Errorf("got %q, %v", got, err)
		}
		if got, err := newestSnapshot("dir", inventory.Parse(slices.Values(files)), time.Date(2020, 1, 2, 0, 0, 0, 0, time.UTC)); got != "dir/"+before {
			t.Errorf("before the fork: got %q, %v", got, err)
		}
	}
}
