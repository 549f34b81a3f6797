package serve

import (
	"math"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/memlimit"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestPressure: the stale measurement of one burst is no shortage, but repeated ones are.
func TestPressure(t *testing.T) {
	var p pressure
	for range 100 {
		if p.step(90, 100, 1) {
			t.Fatal("memory is short without a collection")
		}
	}
	p.step(10, 100, 2)
	for i := range uint64(5) {
		if short := p.step(90, 100, 3+i); short != (i == 4) {
			t.Errorf("after %d collections of a full heap: short is %v", i+1, short)
		}
	}
}

func TestCacheAboveLimit(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for cache, want := range map[int64]bool{0: false, 32 << 20: false, 256 << 20: true} {
		var out strings.Builder
		log := logrus.New()
		log.SetOutput(&out)
		limitMemory(logrus.NewEntry(log), &embed.Config{MemoryBytes: 128 << 20, CacheBytes: cache})
		if strings.Contains(out.String(), "--cache-bytes") != want {
			t.Errorf("with a cache of %d MiB, the log says: %s", cache>>20, &out)
		}
	}
}

func TestSettingsAboveLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for _, c := range []struct {
		goLimit, cache, responses int64
		warning                   string
	}{
		{100 << 20, 20 << 20, 20 << 20, ""}, {4 << 30, 0, 0, "above the memory limit"}, {200, 0, 0, "add a unit"},
		{100 << 20, 0, 2 << 30, "--response-bytes"}, {100 << 20, 0, -1, "--response-bytes=-1"},
		{100 << 20, 40 << 20, 40 << 20, "--cache-bytes=41943040 plus --response-bytes"},
	} {
		t.Setenv("GOMEMLIMIT", strconv.FormatInt(c.goLimit, 10))
		debug.SetMemoryLimit(c.goLimit) // the runtime reads the variable only at startup
		var out strings.Builder
		log := logrus.New()
		log.SetOutput(&out)
		log.SetLevel(logrus.WarnLevel)
		limitMemory(logrus.NewEntry(log), &embed.Config{MemoryBytes: 128 << 20, CacheBytes: c.cache, ResponseBytes: c.responses})
		if !strings.Contains(out.String(), c.warning) || c.warning == "" && out.Len() > 0 {
			t.Errorf("want the warning %q, but the log says: %s", c.warning, &out)
		}
	}
}

func TestLogNamesLimitInEffect(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(64 << 20)) // the runtime reads the variable only at startup
	t.Setenv("GOMEMLIMIT", "64MiB")
	var out strings.Builder
	log := logrus.New()
	log.SetOutput(&out)
	limitMemory(logrus.NewEntry(log), &embed.Config{MemoryBytes: 1 << 30})
	if want := "from=GOMEMLIMIT limit=" + inMiB(memlimit.Around(64<<20)); !strings.Contains(out.String(), want) {
		t.Errorf("the log lacks %q: %s", want, &out)
	}
}

func TestAllowedIfLess(t *testing.T) {
	const kernel = 128 << 20
	for collector, want := range map[int64]int64{memlimit.Divide(kernel).Collector: 0, 920 << 20: kernel, math.MaxInt64: kernel} {
		if got := allowedIfLess(memlimit.Limit{Bytes: kernel}, collector, 0); got != want {
			t.Errorf("with Go's limit at %d: got %d, want %d", collector, got, want)
		}
	}
	if got := allowedIfLess(memlimit.Limit{Bytes: kernel, Shared: true}, math.MaxInt64, 0); got != 0 {
		t.Errorf("without a limit and without a cgroup: got %d", got)
	}
	if got := allowedIfLess(memlimit.Limit{Bytes: kernel}, 80<<20, 1<<30); got != kernel {
		t.Errorf("with a cache of 1 GiB: got %d, want %d", got, kernel)
	}
}
