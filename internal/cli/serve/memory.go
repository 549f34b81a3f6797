package serve

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/memlimit"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/pkg/embed"
)

// largestPage is how far the kernel may round a cgroup's limit down.
const largestPage = 64 << 10

// limitMemory finds the memory limit, unless s sets one, and applies it to the garbage
// collector and to s.
func limitMemory(log *logrus.Entry, s *embed.Config) {
	limit := memlimit.Find(os.DirFS("/"))
	if s.MemoryBytes != 0 {
		if limit.Bytes > 0 && s.MemoryBytes > limit.Bytes+largestPage {
			log.Warnf("--memory-bytes=%d is more than the available memory: %s says %d", s.MemoryBytes, limit.Source, limit.Bytes)
		}
		limit = memlimit.Limit{Bytes: s.MemoryBytes, Source: "--memory-bytes"}
	}
	collector := setGCLimit(limit)
	s.MemoryBytes = limit.Bytes
	source := limit.Source
	if limit.Shared { // the other half is for other programs
		s.MemoryBytes /= 2
		source = "half of " + source
	}
	if around := memlimit.Around(collector); around > 0 && (s.MemoryBytes <= 0 || around < s.MemoryBytes) {
		s.MemoryBytes = around
		if os.Getenv("GOMEMLIMIT") != "" {
			source = "GOMEMLIMIT"
		}
	}
	if s.MemoryBytes > 0 {
		s.MemoryBytes = max(s.MemoryBytes, memlimit.Least)
	}
	warnAboutLimits(log, s, limit.Bytes, collector)
	parts := memlimit.Divide(s.MemoryBytes)
	log.WithFields(logrus.Fields{
		"limit": inMiB(s.MemoryBytes), "from": source, "collector": inMiB(collector),
		"values": inMiB(cmp.Or(s.CacheBytes, parts.Values)), "requests": inMiB(parts.Requests),
		"responses": inMiB(cmp.Or(s.ResponseBytes, parts.Responses)), "watchers": inMiB(parts.Events),
	}).Info("memory budgets")
}

// warnAboutLimits warns about settings that do not fit the memory limit or the garbage collector's.
func warnAboutLimits(log *logrus.Entry, s *embed.Config, limit, collector int64) {
	switch text := os.Getenv("GOMEMLIMIT"); {
	case text != "" && collector < 1<<20:
		log.Warnf("GOMEMLIMIT=%s means %d bytes, so the garbage collector runs constantly: add a unit, such as MiB", text, collector)
	case text != "" && limit > 0 && collector > limit:
		log.Warnf("GOMEMLIMIT (%s) is above the memory limit (%s): unset it, or keelson may run out of memory", inMiB(collector), inMiB(limit))
	}
	var set []string
	if s.CacheBytes != 0 {
		set = append(set, fmt.Sprint("--cache-bytes=", s.CacheBytes))
	}
	if s.ResponseBytes != 0 {
		set = append(set, fmt.Sprint("--response-bytes=", s.ResponseBytes))
	}
	if budgetsOf(s) > collector/2 || s.ResponseBytes < 0 && limit > 0 {
		log.Warnf("%s may take more than half of Go's memory limit (%s): use less, or keelson may run out of memory", strings.Join(set, " plus "), inMiB(collector))
	}
}

// budgetsOf returns the memory that flags have given to the cache and to responses.
func budgetsOf(s *embed.Config) int64 { return max(s.CacheBytes, 0) + max(s.ResponseBytes, 0) }

func inMiB(bytes int64) string {
	if bytes <= 0 || bytes == math.MaxInt64 {
		return "unlimited"
	}
	return strconv.FormatInt(bytes>>20, 10) + "MiB"
}

// setGCLimit derives the garbage collector's limit from limit, unless GOMEMLIMIT is set. It
// returns the limit in effect.
func setGCLimit(limit memlimit.Limit) int64 {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(memlimit.Divide(limit.Bytes).Collector)
	}
	return debug.SetMemoryLimit(-1)
}

// watchMemoryPressure tells the log and keelson status if the live heap stays close to the
// garbage collector's limit. The garbage collector then runs constantly and slows the server down.
func watchMemoryPressure(log *logrus.Entry, budgets int64, done <-chan struct{}) {
	defer health.MemoryNeeded.Store(0)
	defer health.MemoryAllowed.Store(0)
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/cycles/total:gc-cycles"}}
	var logged int64
	var p pressure
	for second := 0; ; second++ {
		if second%limitCheckSeconds == 0 {
			health.MemoryAllowed.Store(allowedIfLess(memlimit.Find(os.DirFS("/")), debug.SetMemoryLimit(-1), budgets))
		}
		select {
		case <-time.After(jobs.UntilTick()):
		case <-done:
			return
		}
		metrics.Read(samples)
		used, collector := int64(samples[0].Value.Uint64()), debug.SetMemoryLimit(-1)
		var enough int64
		if p.step(used, collector, samples[1].Value.Uint64()) {
			enough = memlimit.Around(2 * used)
		}
		health.MemoryNeeded.Store(enough)
		if enough > logged+logged/4 { // warn again once the last figure is clearly too low
			logged = enough
			log.WithFields(logrus.Fields{"used": inMiB(used), "collector": inMiB(collector), "enough": inMiB(enough)}).
				Warn("memory is short, so Go's garbage collector uses much CPU time: raise the memory limit and restart; also raise or unset --memory-bytes and GOMEMLIMIT, if they are set")
		}
	}
}

// limitCheckSeconds is how often the cgroup's limit is read, since it can be lowered at any time.
const limitCheckSeconds = 10

// allowedIfLess returns the kernel's limit if the garbage collector's limit or the budgets exceed it,
// and 0 otherwise. The kernel would then kill the process before memory seems short.
func allowedIfLess(kernel memlimit.Limit, collector, budgets int64) int64 {
	if budgets > kernel.Bytes || collector > kernel.Bytes && (collector != math.MaxInt64 || !kernel.Shared) { // no limit is a choice, except in a cgroup
		return kernel.Bytes
	}
	return 0
}

// pressure counts the seconds in which a collection found the heap nearly full.
type pressure struct {
	cycles  uint64
	seconds int
}

// step is called every second, and reports whether memory is short. Go measures live only
// in a collection, so an idle server keeps reporting the peak of its last burst.
func (p *pressure) step(live, limit int64, cycles uint64) bool {
	const sustained = 5 // short peaks do not count
	switch {
	case live < limit/4*3:
		p.seconds = 0
	case cycles != p.cycles:
		p.seconds++
	}
	p.cycles = cycles
	return p.seconds >= sustained
}

// LimitGC sets the garbage collector's limit from the memory that the process may use.
func LimitGC() { setGCLimit(memlimit.Find(os.DirFS("/"))) }
