package space

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
)

// newWatch returns a Watch of a disk of 64 MiB, of which as much is free as *free
// says; the reserve is on the real one.
func newWatch(t *testing.T, free *int64) *Watch {
	t.Helper()
	logger := logrus.New()
	logger.SetOutput(io.Discard)
	w := New(t.TempDir(), logrus.NewEntry(logger))
	w.space = func(string) (int64, int64, error) { return 64 << 20, *free, nil }
	w.full.Store(false)
	w.poll()
	return w
}

func (w *Watch) parts(t *testing.T) int {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(w.dir, "*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if whole, onDisk := checkAllocated(f, 512<<10); !whole || !onDisk {
			t.Errorf("%s does not take 512 KiB", f)
		}
	}
	return len(files)
}

func TestAlarm(t *testing.T) {
	free := int64(30 << 20)
	w := newWatch(t, &free)
	reclaimed := 0
	for _, step := range []struct {
		free      int64 // MiB
		full      bool
		reclaimed int
		parts     int
	}{
		{30, false, 0, 4},
		{5, false, 0, 4},
		{4, false, 0, 4}, // the floor
		{3, true, 1, 4},
		{5, true, 2, 4}, // above the floor is not enough
		{6, false, 3, 4},
		{5, false, 3, 4},
		{0, true, 4, 4}, // others do not get the reserve
		{30, false, 5, 4},
	} {
		free = step.free << 20
		if full := w.Full(); full != (step.full || w.full.Load()) {
			t.Errorf("%d MiB free: full at once: %t", step.free, full)
		}
		w.maintain(context.Background(), func(context.Context) { reclaimed++ })
		if full := w.Full(); full != step.full || reclaimed != step.reclaimed || w.parts(t) != step.parts {
			t.Errorf("%d MiB free: full %t, reclaimed %d times, %d parts of the reserve; want %+v", step.free, full, reclaimed, w.parts(t), step)
		}
	}
}

// TestAlarmSpeaksToItsServer: only the log of a node speaks of the other nodes.
func TestAlarmSpeaksToItsServer(t *testing.T) {
	for _, tt := range []struct {
		open func(string, *logrus.Entry) *Watch
		node bool
	}{{New, false}, {NewOfNode, true}} {
		for free, reason := range map[int64]string{0: "the disk is full", 30 << 20: "a quota or the inodes"} {
			var out bytes.Buffer
			logger := logrus.New()
			logger.SetOutput(&out)
			w := tt.open(t.TempDir(), logrus.NewEntry(logger))
			w.space = func(string) (int64, int64, error) { return 64 << 20, free, nil }
			w.full.Store(false)
			out.Reset()
			w.Missed()
			if text := out.String(); !strings.Contains(text, reason) || !strings.Contains(text, "outside the data directory") || strings.Contains(text, "majority") != tt.node {
				t.Errorf("of a node: %t, with %d bytes free the log says %s", tt.node, free, text)
			}
		}
	}
}

// TestReserve: what a failed write gets is made again before writes are taken.
func TestReserve(t *testing.T) {
	free := int64(30 << 20)
	w := newWatch(t, &free)
	nothing := func(context.Context) {}
	w.maintain(context.Background(), nothing)
	free = 0
	for left := reserveFiles - 1; left >= 0; left-- {
		if !w.GiveUp() || w.parts(t) != left || !w.Full() {
			t.Fatalf("%d parts are left, want %d", w.parts(t), left)
		}
	}
	if w.GiveUp() {
		t.Error("there is always more of the reserve")
	}
	free = 7 << 20 // enough for two parts
	w.maintain(context.Background(), nothing)
	if n := w.parts(t); n != 2 || !w.Full() {
		t.Errorf("with some room there are %d parts, and writes are taken: %t", n, !w.Full())
	}
	free = 8 << 20
	w.maintain(context.Background(), nothing)
	if n := w.parts(t); n != reserveFiles || w.Full() || w.Stats().Reserve != 2<<20 {
		t.Errorf("with room there are %d parts, writes are refused: %t, %+v", n, w.Full(), w.Stats())
	}
}

// TestShortLife: a server that does not live for long makes no reserve, unless the
// disk is nearly full.
func TestShortLife(t *testing.T) {
	free := int64(8 << 30)
	w := newWatch(t, &free)
	nothing := func(context.Context) {}
	for _, step := range []struct {
		age   time.Duration
		free  int64
		parts int
	}{{0, 8 << 30, 0}, {0, 1 << 30, reserveFiles}, {reserveAfter, 8 << 30, reserveFiles}} {
		for i := range reserveFiles {
			_ = os.Remove(w.reservePath(i)) // of the step before
		}
		w.began, free = time.Now().Add(-step.age), step.free
		if w.maintain(context.Background(), nothing); w.parts(t) != step.parts {
			t.Errorf("after %v with %d bytes free there are %d parts, want %d", step.age, step.free, w.parts(t), step.parts)
		}
	}
}

// TestNoWatch: a nil one allows everything.
func TestNoWatch(t *testing.T) {
	var w *Watch
	if w.Full() || w.GiveUp() {
		t.Error("there is no disk, and it is full")
	}
}

func TestExhausted(t *testing.T) {
	dir := t.TempDir()
	if Exhausted(dir) {
		t.Error("the disk is exhausted")
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 0 {
		t.Errorf("it leaves %v, %v", entries, err)
	}
}
