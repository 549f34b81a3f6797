package archive

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// start opens an archive as a server does whose data is compacted at a revision.
func start(t *testing.T, blobs Blobs, opt Options, compacted int64) (*Archive, *test.Hook) {
	logger, hook := test.NewNullLogger()
	opt.Logger = logrus.NewEntry(logger)
	a := New(blobs, opt)
	a.Begin(t.Context(), compacted, compacted, true)
	_ = a.tidy(t.Context())
	return a, hook
}

// compact frees the ten records up to a revision.
func compact(t *testing.T, a *Archive, revision int64) {
	a.Save(t.Context(), &records{}, Freed{Compacted: revision, Seqs: seqs(revision-9, revision), Complete: true})()
}

func warned(t *testing.T, hook *test.Hook, text string) {
	t.Helper()
	for _, e := range hook.AllEntries() {
		if e.Level <= logrus.WarnLevel && strings.Contains(e.Message, text) {
			return
		}
	}
	t.Errorf("no warning contains %q", text)
}

func begins(t *testing.T, a *Archive, compacted, want int64) {
	t.Helper()
	if v, err := a.View(t.Context(), compacted); err != nil || v.Oldest() != want {
		t.Errorf("the view is %+v, %v; want it to begin at %d", v, err, want)
	}
}

func stored(t *testing.T, blobs Blobs) contents {
	t.Helper()
	c, err := read(t.Context(), blobs)
	testaid.Must(t, err)
	return c
}

// TestWithoutRetention: a history continues without the flag, and ends when its recorded
// retention has passed. That of an older release has no recorded retention.
func TestWithoutRetention(t *testing.T) {
	for name, lasts := range map[string]time.Duration{"recorded": time.Hour, "older release": assumedRetention} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				blobs := InDirectory(t.TempDir())
				a, _ := start(t, blobs, options(), 0)
				compact(t, a, 10)
				if name == "older release" {
					testaid.Must(t, remove(t.Context(), blobs, nil, stored(t, blobs).notes))
				}
				for _, revision := range []int64{20, 30} { // restarts do not extend it
					time.Sleep(lasts/2 - time.Minute)
					var hook *test.Hook
					a, hook = start(t, blobs, Options{MaxBytes: 1 << 20}, revision-10)
					warned(t, hook, "--history-retention=0")
					compact(t, a, revision)
					expect(t, blobs, revision, 0, seqs(1, revision))
				}
				time.Sleep(3 * time.Minute)
				_ = a.tidy(t.Context())
				compact(t, a, 40)
				if names, err := blobs.List(t.Context()); err != nil || len(names) > 0 {
					t.Errorf("after the retention there are %v, %v", names, err)
				}
			})
		})
	}
}

// TestSharedSettings: servers with a shorter retention, or none, neither shorten the history nor
// interrupt it.
func TestSharedSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		blobs := InDirectory(t.TempDir())
		without, _ := start(t, blobs, Options{Shared: true}, 0)
		long, _ := start(t, blobs, Options{Shared: true, Retention: time.Hour, MaxBytes: 1 << 20}, 0)
		short, hook := start(t, blobs, Options{Shared: true, Retention: time.Minute, MaxBytes: 1}, 0)
		warned(t, hook, "give all servers the same")
		for i, a := range []*Archive{without, long, short} {
			compact(t, a, int64(10*i+10))
		}
		time.Sleep(30 * time.Minute)
		_ = short.tidy(t.Context())
		_ = without.tidy(t.Context())
		expect(t, blobs, 30, 0, seqs(1, 30))
		time.Sleep(time.Hour)
		_ = short.tidy(t.Context())
		if c := stored(t, blobs); len(c.segments) > 0 || len(c.notes) != 1 {
			t.Errorf("after the longest retention: %+v", c)
		}
	})
}

// deleted is a log from which another server has deleted everything.
type deleted struct{}

func (deleted) Records(context.Context, []int64) ([]eventlog.Record, []int64, error) {
	return nil, nil, nil
}

func TestDeletedByAnotherServer(t *testing.T) {
	blobs, opt := InDirectory(t.TempDir()), options()
	opt.Shared = true
	a, hook := start(t, blobs, opt, 0)
	b, _ := start(t, blobs, opt, 0)
	compact(t, b, 10)
	a.Save(t.Context(), deleted{}, Freed{Compacted: 10, Seqs: seqs(1, 10), Complete: true})()
	expect(t, blobs, 10, 0, seqs(1, 10))

	a.Save(t.Context(), deleted{}, Freed{Compacted: 20, Seqs: seqs(11, 20), Complete: true})()
	warned(t, hook, "the history restarts")
	compact(t, b, 30)
	expect(t, blobs, 30, 20, seqs(21, 30))
}

// outage is a log that fails for some reads.
type outage struct{ left int }

func (o *outage) Records(ctx context.Context, seqs []int64) ([]eventlog.Record, []int64, error) {
	if o.left--; o.left >= 0 {
		return nil, nil, errors.New("the database does not answer")
	}
	return (&records{}).Records(ctx, seqs)
}

func TestDatabaseOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		blobs, opt := InDirectory(t.TempDir()), options()
		opt.Shared = true
		a, _ := start(t, blobs, opt, 0)
		compact(t, a, 10)
		a.Save(t.Context(), &outage{60}, Freed{Compacted: 20, Seqs: seqs(11, 20), Complete: true})()
		expect(t, blobs, 20, 0, seqs(1, 20))
	})
}

// locked is a database that only reads until a time, as during a dump.
type locked struct {
	Blobs
	until time.Time
}

func (l *locked) Put(ctx context.Context, name string, data []byte) error {
	if time.Now().Before(l.until) {
		return fmt.Errorf("%w: lock wait timeout", ErrRefused)
	}
	return l.Blobs.Put(ctx, name, data)
}

func TestDatabaseRefusesWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		blobs, opt := &locked{Blobs: InDirectory(t.TempDir())}, options()
		opt.Shared = true
		a, hook := start(t, blobs, opt, 0)
		compact(t, a, 10)
		blobs.until = time.Now().Add(4 * time.Minute)
		compact(t, a, 20)
		expect(t, blobs, 20, 0, seqs(1, 20))

		blobs.until = time.Now().Add(6 * time.Minute) // compaction must not wait forever
		compact(t, a, 30)
		warned(t, hook, "the history restarts")
	})
}

// TestDirectoryFails: no history is lost while its directory can be neither listed nor written.
func TestDirectoryFails(t *testing.T) {
	dir := t.TempDir()
	blobs, path := InDirectory(dir), filepath.Join(dir, directoryName)
	a, hook := start(t, blobs, options(), 0)
	compact(t, a, 10)
	testaid.Must(t, os.Rename(path, path+".away"))
	testaid.Must(t, os.WriteFile(path, nil, 0o600))
	compact(t, a, 20)
	warned(t, hook, "wait in memory")
	if v, err := a.View(t.Context(), 20); err == nil {
		t.Errorf("an unreadable history gives the view %+v", v)
	}
	testaid.Must(t, os.Remove(path))
	testaid.Must(t, os.Rename(path+".away", path))
	begins(t, a, 20, 0)
	_ = a.tidy(t.Context())
	start(t, blobs, options(), 20)
	expect(t, blobs, 20, 0, seqs(1, 20))
}

// TestStopWithUnsavedSegments: the second half of a compaction was only in memory.
func TestStopWithUnsavedSegments(t *testing.T) {
	blobs := &failing{Blobs: InDirectory(t.TempDir())}
	a, _ := start(t, blobs, options(), 0)
	a.Keep(t.Context(), &records{}, seqs(1, 10), 20)()
	blobs.err = syscall.EIO
	compact(t, a, 20)
	blobs.err = nil
	_, hook := start(t, blobs, options(), 20)
	warned(t, hook, "the history restarts")
	expect(t, blobs, 20, 20, nil)
}

// TestMissingSegment: whichever segment disappears, the history begins after it, and the others
// stay. The last two belong to one compaction.
func TestMissingSegment(t *testing.T) {
	for missing, want := range []int64{10, 20, 30, 30} {
		for _, restart := range []bool{false, true} {
			blobs := InDirectory(t.TempDir())
			a, _ := start(t, blobs, options(), 0)
			compact(t, a, 10)
			compact(t, a, 20)
			a.Keep(t.Context(), &records{}, seqs(20, 20), 30)()
			compact(t, a, 30)
			testaid.Must(t, blobs.Delete(t.Context(), stored(t, blobs).segments[missing].name()))
			if oldest, _ := show(t, blobs, 30); oldest != want {
				t.Errorf("without segment %d the history begins at %d", missing, oldest)
			}
			if restart {
				a, _ = start(t, blobs, options(), 30)
			}
			begins(t, a, 30, want)
			compact(t, a, 40)
			begins(t, a, 40, want)
			if n := len(stored(t, blobs).segments); n < 4 {
				t.Errorf("without segment %d only %d are left", missing, n)
			}
		}
	}
}

// TestDataBehindHistory: Raft brings a node's data up to date. Other data may take another course.
func TestDataBehindHistory(t *testing.T) {
	for replicated, want := range map[bool]int64{true: 0, false: 10} {
		blobs, opt := InDirectory(t.TempDir()), options()
		opt.Replicated = replicated
		a, _ := start(t, blobs, opt, 0)
		compact(t, a, 10)
		compact(t, a, 20)
		a, _ = start(t, blobs, opt, 10)
		expect(t, blobs, 10, want, seqs(want+1, 10))
		compact(t, a, 20)
		compact(t, a, 30)
		begins(t, a, 30, want)
	}
}

type unlisted struct{ Blobs }

func (unlisted) List(context.Context) (map[string]int64, error) {
	return nil, errors.New("permission denied")
}

// TestUnreadableWithoutRetention: the server cannot know whether it should continue a history.
func TestUnreadableWithoutRetention(t *testing.T) {
	a, hook := start(t, unlisted{InDirectory(t.TempDir())}, Options{}, 0)
	compact(t, a, 10)
	warned(t, hook, "the history cannot be read")
}

// pooled are blobs behind a pooler, where the lock and each listing take one connection.
type pooled struct {
	Blobs
	connections chan struct{}
}

func (p pooled) Lock(context.Context) func() {
	p.connections <- struct{}{}
	time.Sleep(time.Millisecond) // a round trip
	return func() { <-p.connections }
}

func (p pooled) List(ctx context.Context) (map[string]int64, error) {
	select {
	case p.connections <- struct{}{}:
		<-p.connections
		return p.Blobs.List(ctx)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// TestLocksFillPool: histories stay complete although their locks take all connections of a pooler.
func TestLocksFillPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opt, connections := options(), make(chan struct{}, 2)
		opt.Shared = true
		first, _ := start(t, pooled{InDirectory(t.TempDir()), connections}, opt, 0)
		second, _ := start(t, pooled{InDirectory(t.TempDir()), connections}, opt, 0)
		var tenants sync.WaitGroup
		for _, a := range []*Archive{first, second} {
			tenants.Go(func() {
				compact(t, a, 10)
				begins(t, a, 10, 0)
			})
		}
		tenants.Wait()
	})
}

// TestCrashInFirstCompaction: the history begins before a compaction that has deleted nothing yet.
func TestCrashInFirstCompaction(t *testing.T) {
	for intact, oldest := range map[bool]int64{true: 0, false: 10} {
		a := New(InDirectory(t.TempDir()), options())
		a.Open(t.Context(), Opened{Revision: 10, Compacted: 10, Intact: func(int64) bool { return intact }})
		compact(t, a, 10)
		begins(t, a, 10, oldest)
	}
}

// TestUnnamedLimits: a default does not lower the recorded limits, but a named value does.
func TestUnnamedLimits(t *testing.T) {
	blobs := InDirectory(t.TempDir())
	high, low := settings{retention: time.Hour, maxBytes: 1 << 30}, settings{retention: time.Minute, maxBytes: 1 << 20}
	for i, step := range []struct {
		set, want settings
		unnamed   bool
	}{{high, high, false}, {low, high, true}, {low, high, true}, {low, low, false}, {low, low, true}} {
		opt := Options{Retention: step.set.retention, MaxBytes: step.set.maxBytes, AtLeastRetention: step.unnamed, AtLeastMaxBytes: step.unnamed}
		a, _ := start(t, blobs, opt, int64(10*i))
		compact(t, a, int64(10*i+10))
		if notes := stored(t, blobs).notes; len(notes) != 1 || notes[0].settings != step.want {
			t.Errorf("start %d records %+v, want %+v", i, notes, step.want)
		}
	}
}
