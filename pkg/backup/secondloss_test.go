package backup

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// TestSecondLoss: the server was used after a loss, and then lost that data as well.
func TestSecondLoss(t *testing.T) {
	for _, ids := range [][2]string{{otherID, "00000000000000aa"}, {ourID, ourID}} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, "@every 1h", "2")
			f.serve(t, "a", ourID, 2, time.Now())
			saved := f.regular(t)
			f.revision = 5
			if got := f.serve(t, "a", ids[0], 2, time.Now()); got != saved[1] {
				t.Fatalf("after the first loss: restore %q, want %s", got, saved[1])
			}
			hidden, _ := filepath.Glob(filepath.Join(f.dir, "*"+unconfirmedSuffix))
			want := slices.Max(hidden)
			foreign := "." + name("00000000000000bb", 99, time.Now()) + unconfirmedSuffix
			if err := os.WriteFile(filepath.Join(f.dir, foreign), nil, 0o600); err != nil {
				t.Fatal(err)
			}
			f.revision = emptyRevision
			if got := f.serve(t, "a", ids[1], 0, time.Time{}); got != filepath.Base(want) {
				t.Errorf("after the second loss: restore %q, want %s of %q", got, want, f.files(t))
			}
		})
	}
}
