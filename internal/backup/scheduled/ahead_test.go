package scheduled

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// TestMoveLaterBackups: once backups with later revisions are moved away, the alert clears.
func TestMoveLaterBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "@every 1h", "2")
		later := name(ourID, f.revision+1000, time.Now().Add(-time.Hour))
		f.put(t, later)
		f.run(t, 150*time.Minute)
		if n := f.metric(t, "ahead"); n != 1 {
			t.Errorf("%v backups are ahead, want 1", n)
		}
		if err := os.Rename(filepath.Join(f.dir, later), filepath.Join(t.TempDir(), later)); err != nil {
			t.Fatal(err)
		}
		f.run(t, 150*time.Minute)
		if n := f.metric(t, "ahead"); n != 0 {
			t.Errorf("%v backups are ahead after the move", n)
		}
	})
}
