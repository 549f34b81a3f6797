package backup

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/wallclock"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/copying"
	"github.com/keelson-io/keelson/internal/storage/registry"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestNewestSnapshotOfTwoHistories: a survivor that was behind reuses revisions after it was forced.
func TestNewestSnapshotOfTwoHistories(t *testing.T) {
	const before, after = "keelson-0123456789abcdef-22-20200101T000000Z.db", "keelson-0123456789abcdef-4-20200103T000000Z.db"
	dir := t.TempDir() + "/"
	testaid.Must(t, errors.Join(os.WriteFile(dir+before, nil, 0o600), os.WriteFile(dir+after, nil, 0o600)))
	c, err := findBackups(t.Context(), new(cobra.Command), dir)
	testaid.Must(t, err)
	if got, err := c.newestSnapshot(t.Context(), time.Time{}); err == nil || !strings.Contains(err.Error(), after+" was made later") {
		t.Errorf("got %q, %v", got, err)
	}
	if got, err := c.newestSnapshot(t.Context(), time.Date(2020, 1, 2, 0, 0, 0, 0, time.UTC)); got != dir+before {
		t.Errorf("before the fork: got %q, %v", got, err)
	}
}

// A machine without a clock starts in the past, and its time would be below the bump of any earlier restore.
func TestAdvisedBumpWithUnsetClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // begins in 2000
		var out strings.Builder
		cmd := new(cobra.Command)
		cmd.SetErr(&out)
		copying.WarnOfLosses(t.Context(), cmd, cli.DataLocation(registry.Directory(t.TempDir())), 9, 5, "")
		if want := fmt.Sprint("--bump-revision=", wallclock.Earliest.UnixMilli()); !strings.Contains(out.String(), want) {
			t.Errorf("want %s: %s", want, &out)
		}
	})
}
