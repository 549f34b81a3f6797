package startup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/base/system"
)

func begin(t *testing.T, path string) *Run {
	t.Helper()
	r, err := BeginRun(system.Host{}, path, path)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// live plays runs such as "kill 15s", "fail 3m" or "stop 1h", in a bubble.
func live(t *testing.T, path, runs string) {
	t.Helper()
	for run := range strings.SplitSeq(runs, ", ") {
		end, text, _ := strings.Cut(run, " ")
		age, err := time.ParseDuration(text)
		if err != nil {
			t.Fatal(err)
		}
		r := begin(t, path)
		ctx, cancel := context.WithTimeout(t.Context(), age)
		r.Age(ctx)
		<-ctx.Done()
		cancel()
		switch end {
		case "kill":
			_ = r.file.Close()
		case "fail":
			r.End(errors.New("disk failed: " + strings.Repeat("<é", 500)))
		default:
			r.End(nil)
		}
	}
}

// alarm returns for how long the next run reports a crash loop.
func alarm(t *testing.T, path string) (lasts time.Duration) {
	t.Helper()
	r := begin(t, path)
	defer r.End(nil)
	for _, looping := r.Loop(); looping; _, looping = r.Loop() {
		time.Sleep(time.Second)
		lasts += time.Second
	}
	return lasts
}

const shortLoop = "kill 15s, kill 15s, kill 15s"

func TestCrashLoop(t *testing.T) {
	for runs, want := range map[string]time.Duration{
		shortLoop:                      2 * time.Minute,
		"fail 1s, fail 1s, fail 1s":    2 * time.Minute,
		"kill 90s, fail 15s, kill 15s": 4 * time.Minute,
		"kill 3m, kill 3m, kill 3m":    8 * time.Minute,
		"kill 9m, kill 9m, kill 9m":    10 * time.Minute,
		shortLoop + ", kill 3m":        8 * time.Minute, // the alarm had cleared too early

		"kill 24h":                                    0, // a power cut
		"kill 24h, kill 20s, kill 20s":                0, // the power returns twice for a moment
		"kill 5h, kill 5h, kill 11m, fail 11m":        0,
		"stop 5s, stop 5s, stop 5s, stop 5s":          0,
		"kill 5s, stop 5s, kill 5s, stop 5s, kill 5s": 0,
		"kill 5s, kill 5s, kill 1h, kill 5s, kill 5s": 0,
		shortLoop + ", stop 5s":                       0,
		shortLoop + ", kill 11m":                      0,
	} {
		for place, dir := range map[string]string{"on disk": t.TempDir(), "without a directory": t.TempDir() + "/missing"} {
			synctest.Test(t, func(t *testing.T) {
				path := filepath.Join(dir, "crashes")
				live(t, path, runs)
				if got := alarm(t, path); got != want {
					t.Errorf("%s, %s: the alarm lasts %s, want %s", runs, place, got, want)
				}
			})
		}
	}
}

func TestCrashLoopNamesLastFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "crashes")
		live(t, path, "kill 1s, kill 1s, fail 1s")
		r := begin(t, path)
		defer r.End(nil)
		if c, _ := r.Loop(); c.Count != 3 || !strings.HasPrefix(c.Failure, "disk failed") {
			t.Errorf("got %+v", c)
		}
	})
}

func TestForeignRecordsDoNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, copied := t.TempDir(), t.TempDir()
		path := filepath.Join(dir, "crashes")
		live(t, path, shortLoop)
		if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
		if alarm(t, filepath.Join(copied, "crashes")) != 0 {
			t.Error("a copy has inherited the crashes")
		}
		owner := begin(t, path)
		if alarm(t, path) != 0 {
			t.Error("a second server in the same directory has inherited the crashes")
		}
		owner.End(nil)
		if err := os.WriteFile(path, []byte(`{"count":9,"wit`), 0o600); err != nil {
			t.Fatal(err)
		}
		if alarm(t, path) != 0 {
			t.Error("a torn record counts")
		}
	})
}
