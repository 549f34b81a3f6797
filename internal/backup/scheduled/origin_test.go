package scheduled

import (
	"context"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// serve runs a server for three backups. Its oldest version has this revision and time. It
// returns the backup that the server advises to restore.
func (f *fixture) serve(t *testing.T, server, id string, oldest int64, written time.Time) (restore string) {
	t.Helper()
	f.id.Store(id)
	f.registry = prometheus.NewRegistry()
	f.opt.Metrics = NewMetrics(f.registry)
	f.opt.Origin = &Origin{
		Server:   server,
		Oldest:   func(context.Context) (int64, time.Time, error) { return oldest, written, nil },
		Revision: func() int64 { return f.revision },
		Restore:  func(backup string) string { restore = filepath.Base(backup); return "" },
	}
	f.run(t, 150*time.Minute)
	unconfirmed := f.metric(t, "unconfirmed") == 1
	if age := f.metric(t, "age_seconds"); math.IsInf(age, 1) != unconfirmed {
		t.Errorf("the age is %v, and unconfirmed is %v", age, unconfirmed)
	}
	if !unconfirmed {
		return ""
	}
	return restore
}

func (f *fixture) regular(t *testing.T) []string {
	return slices.DeleteFunc(f.files(t), func(name string) bool { return !strings.HasPrefix(name, inventory.Prefix) })
}

// TestLostData: a single server gets a new ID with its new data; a cluster keeps its ID.
func TestLostData(t *testing.T) {
	for _, id := range []string{otherID, ourID} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, "@every 1h", "2")
			created := time.Now()
			if got := f.serve(t, "a", ourID, 2, created); got != "" {
				t.Fatalf("the first start advises to restore %s", got)
			}
			saved := f.regular(t)
			lost := func(when string, oldest int64, written time.Time) {
				t.Helper()
				if got := f.serve(t, "a", id, oldest, written); got != saved[1] || !slices.Equal(f.regular(t), saved) {
					t.Errorf("%s: restore %q of %q; want the last of %q", when, got, f.files(t), saved)
				}
			}
			f.revision = 5
			lost("clients have written before the first look", 2, time.Now())
			f.revision = 500
			lost("restarted, compacted and ahead of the backups", 400, time.Now())
			if hidden, _ := filepath.Glob(filepath.Join(f.dir, "*"+inventory.UnconfirmedSuffix)); len(hidden) != 2 {
				t.Errorf("the new data has the backups %q", hidden)
			}

			if got := f.serve(t, "a", "00000000000000aa", 2, time.Time{}); got != "" {
				t.Errorf("restored data: restore %s", got)
			}
			if got := f.serve(t, "a", ourID, 7, created); got != "" {
				t.Errorf("the volume with the real data is back: restore %s", got)
			}
		})
	}
}

func TestFreshStart(t *testing.T) {
	for _, id := range []string{otherID, ourID} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, "@every 1h", "2")
			earlier := name(ourID, 50, time.Now().Add(time.Minute)) // the new machine's clock is behind
			f.put(t, earlier, name("00000000000000aa", inventory.EmptyRevision, time.Now().Add(2*time.Minute)))
			f.revision = inventory.EmptyRevision
			if got := f.serve(t, "a", id, 0, time.Time{}); got != earlier {
				t.Errorf("restore %q, want %s", got, earlier)
			}
			time.AfterFunc(time.Minute, func() {
				if err := os.Rename(filepath.Join(f.dir, earlier), filepath.Join(t.TempDir(), earlier)); err != nil {
					t.Error(err)
				}
			})
			if got := f.serve(t, "a", id, 3, time.Now()); got != "" || len(f.regular(t)) != 3 {
				t.Errorf("after the move: restore %q of %q", got, f.files(t))
			}
		})
	}
}

func TestBackupsOfOtherServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "@every 1h", "2")
		created := time.Now()
		f.serve(t, "a", ourID, 2, created)
		if got := f.serve(t, "joins a", ourID, 2, created); got != "" {
			t.Errorf("a new node: restore %s", got)
		}
		f.revision = inventory.EmptyRevision
		if got := f.serve(t, "b", otherID, 0, time.Time{}); got != "" {
			t.Errorf("another server: restore %s", got)
		}

		// An older release leaves no owner, but its next backup shows that it has its data.
		const older = "00000000000000aa"
		f.put(t, name(older, 50, time.Now()))
		time.AfterFunc(time.Hour/2, func() { f.put(t, name(older, 60, time.Now())) })
		f.revision = inventory.EmptyRevision
		if got := f.serve(t, "c", "00000000000000cc", 0, time.Time{}); got != "" {
			t.Errorf("beside a running server: restore %s", got)
		}
	})
}

// TestLostDataOfTwoHistories: after a forced start, the later backup has the lower revision.
func TestLostDataOfTwoHistories(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "@every 1h", "2")
		abandoned, current := name(ourID, 22, time.Now().Add(-time.Hour)), name(ourID, 4, time.Now().Add(-time.Minute))
		f.put(t, abandoned, current)
		f.revision = inventory.EmptyRevision
		if got := f.serve(t, "a", otherID, 0, time.Time{}); got != current || f.logged("Look at both backups") == 0 {
			t.Errorf("the last advice is to restore %q, want %s", got, current)
		}
	})
}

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
			hidden, _ := filepath.Glob(filepath.Join(f.dir, "*"+inventory.UnconfirmedSuffix))
			want := slices.Max(hidden)
			foreign := "." + name("00000000000000bb", 99, time.Now()) + inventory.UnconfirmedSuffix
			if err := os.WriteFile(filepath.Join(f.dir, foreign), nil, 0o600); err != nil {
				t.Fatal(err)
			}
			f.revision = inventory.EmptyRevision
			if got := f.serve(t, "a", ids[1], 0, time.Time{}); got != filepath.Base(want) {
				t.Errorf("after the second loss: restore %q, want %s of %q", got, want, f.files(t))
			}
		})
	}
}

// TestLostDataWhileUnlisted: a backup of the new data must not get a regular name because the earlier ones cannot be seen.
func TestLostDataWhileUnlisted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "@every 1h", "2")
		f.serve(t, "a", ourID, 2, time.Now())
		saved := f.regular(t)
		f.opt.Place = &unlisted{objstore.Directory(f.dir), time.Now().Add(90 * time.Minute)}
		f.serve(t, "a", otherID, 2, time.Now())
		if !slices.Equal(f.regular(t), saved) {
			t.Errorf("the backups are %q, want %q", f.regular(t), saved)
		}
	})
}
