package scheduled

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// stubborn is a Place that cannot remove anything.
type stubborn struct{ objstore.Directory }

func (stubborn) Remove(context.Context, string) error { return errors.New("not allowed") }

func TestRemovalRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "@every 1h", "1")
		f.opt.Place = stubborn{objstore.Directory(f.dir)}
		f.run(t, 3*time.Hour+time.Second)
		if len(f.files(t)) != 4 || f.metric(t, "successes_total") != 4 || f.metric(t, "removal_failures_total") != 3 || f.logged("not allowed") != 3 {
			t.Errorf("%q, %v", f.files(t), f.metric(t, "removal_failures_total"))
		}
		f.opt.Place = objstore.Directory(f.dir)
		f.run(t, time.Hour+time.Second)
		if len(f.files(t)) != 1 {
			t.Errorf("then %q", f.files(t))
		}
	})
}

// TestDirectoryGone: a directory that cannot be written is an ordinary failure.
func TestDirectoryGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "@every 1h", "1")
		file := filepath.Join(f.dir, "file")
		f.put(t, "file")
		f.opt.Place, f.opt.Dir = objstore.Directory(file), file
		f.run(t, time.Second)
		if f.metric(t, "failures_total") != 1 || f.logged("--snapshot-dir cannot be used") != 1 {
			t.Error("nothing is said at the start")
		}
		f.run(t, time.Hour+time.Second)
		if f.metric(t, "failures_total") != 3 || f.logged("not a directory") == 0 {
			t.Error("nothing is said")
		}
	})
}

// unsure is a Place that, before some time, does not know whether it has kept a backup,
// and removes none.
type unsure struct {
	objstore.Directory
	until time.Time
}

func (u unsure) Keep(ctx context.Context, path, name string) error {
	err := u.Directory.Keep(ctx, path, name)
	if time.Now().Before(u.until) {
		err = errors.Join(err, errors.New("not sure"))
	}
	return err
}

func (u unsure) Remove(ctx context.Context, name string) error {
	if time.Now().Before(u.until) {
		return errors.New("not allowed")
	}
	return u.Directory.Remove(ctx, name)
}

// TestFailedIsNone: the remains of a failed try do not count as a backup, and are removed
// as soon as possible.
func TestFailedIsNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "@every 1h", "2")
		start := time.Now()
		good := name(ourID, 1, start.Add(-time.Hour))
		f.put(t, good)
		f.opt.Place = unsure{objstore.Directory(f.dir), start.Add(62 * time.Second)} // tries after 60, 70 and 90 s
		go func() {
			time.Sleep(65 * time.Second)
			if age := f.metric(t, "age_seconds"); age != 3665 || len(f.files(t)) != 2 {
				t.Errorf("age %v, %q", age, f.files(t))
			}
		}()
		f.run(t, 2*time.Minute)
		if got := f.files(t); len(got) != 2 || got[0] != good || got[1] != name(ourID, 11, start.Add(70*time.Second)) {
			t.Errorf("%q", got)
		}
		if f.metric(t, "failures_total") != 1 || f.metric(t, "successes_total") != 1 {
			t.Errorf("%v failures", f.metric(t, "failures_total"))
		}
	})
}

// TestFailedStays: remains that cannot be removed do no harm.
func TestFailedStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "@every 1h", "2")
		start := time.Now()
		f.put(t, name(ourID, 1, start.Add(-time.Hour)))
		f.opt.Place = unsure{objstore.Directory(f.dir), start.Add(day)}
		f.run(t, 20*time.Minute) // tries after 1 minute, and then 10, 30, 70, 150, 310 and 630 s later
		if n := f.metric(t, "failures_total"); n != 7 || f.metric(t, "removal_failures_total") != 6 || f.metric(t, "age_seconds") != 80*60 {
			t.Errorf("%v failures, age %v", n, f.metric(t, "age_seconds"))
		}
		if got := f.files(t); len(got) != 8 {
			t.Errorf("%q", got)
		}
	})
}
