package transfer

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/base/wallclock"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/pkg/drivers"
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

// A machine without a clock starts in the past, and its time would be below the bump of any earlier restore.
func TestAdvisedBumpWithUnsetClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // begins in 2000
		var out strings.Builder
		cmd := new(cobra.Command)
		cmd.SetErr(&out)
		warnOfLosses(t.Context(), cmd, cli.DataLocation(drivers.Directory(t.TempDir())), 9, 5)
		if want := fmt.Sprint("--bump-revision=", wallclock.Earliest.UnixMilli()); !strings.Contains(out.String(), want) {
			t.Errorf("want %s: %s", want, &out)
		}
	})
}
