// Package space keeps a data directory usable when its file system is full.
//
// A Watch looks at the free space, and says that the disk is full while there is
// still room to delete, to compact and to start again:
//
//	free space   ... ── clear ──── floor ─────────────────── 0
//	                     │          │                        │
//	                     │          └ writes that take space └ a write fails: a part
//	                     │            are refused below it     of the reserve is given up
//	                     └ taken again above it, with the reserve whole
//
// The distance of the two keeps the alarm from flapping: the database's own
// write-ahead log grows and shrinks by less.
//
// The reserve is room that no other program can take: files with real blocks. If a
// write fails although clients' writes are refused, a Watch removes these files one by
// one. It makes them again when there is room. Each takes an inode, too. They also
// count for a user's or project's quota: once they can be made again, that quota has
// room.
package space

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/jobs"
)

// What is kept free, as shares of the file system, and of 1 GiB of a larger one.
// Below the floor the database's log may still grow by its bound of 24 MiB, and
// a checkpoint needs as much again in the database; the reserve is enough for a
// start, which does such a checkpoint.
const (
	largeDisk    = 1 << 30
	floorShare   = 16 // 64 MiB
	slackShare   = 32 // 32 MiB: from the floor to where writes are taken again
	reserveShare = 32 // 32 MiB

	reserveFiles = 4
	reserveName  = "keelson.reserve-%d"
	probeName    = "keelson.reserve-try"

	// reserveAfter is when a new data directory gets its reserve, if the floor is not
	// near: the servers of tests have ended by then.
	reserveAfter = time.Minute

	// nearBytes is the distance to the floor below which the free space is checked with
	// each batch of writes: no disk can store more within the second between two polls.
	nearBytes = 2 << 30
)

// IsFull reports whether err of the operating system says that there is no
// space: none on the disk, or none by a quota.
func IsFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// Exhausted tries to write a small file in dir, and reports whether there is no
// space for it. SQLite does not say why a write has failed.
func Exhausted(dir string) bool {
	f, err := os.OpenFile(filepath.Join(dir, "keelson.try"), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return IsFull(err)
	}
	_, err = f.Write(make([]byte, 64<<10))
	err = errors.Join(err, f.Sync(), f.Close(), os.Remove(f.Name()))
	return IsFull(err)
}

// Watch watches the space of one data directory. A nil one never says that it is
// full, and has no reserve.
type Watch struct {
	dir            string
	log            *logrus.Entry
	alarmCondition string                                          // appended to the warning: when writes continue despite the alarm
	space          func(dir string) (total, free int64, err error) // durable.Space, but in tests

	began       time.Time
	total, free atomic.Int64 // bytes, as of the last look
	near        atomic.Bool  // the floor is near
	full        atomic.Bool

	allocated [reserveFiles]bool // Run's; the part was made, or found whole

	mu         sync.Mutex
	lastErrors map[string]string // mu; the last error that was logged with each message
}

// New looks at the space of dir, which is the data directory of a server alone.
func New(dir string, log *logrus.Entry) *Watch { return startWatch(dir, log, "") }

// NewOfNode is New for a node of a cluster, which continues while most nodes have room.
func NewOfNode(dir string, log *logrus.Entry) *Watch {
	return startWatch(dir, log, ", unless a majority of the cluster's nodes has free space")
}

func startWatch(dir string, log *logrus.Entry, unless string) *Watch {
	w := &Watch{dir: dir, log: log.WithField("directory", dir), alarmCondition: unless, space: durable.Space, began: time.Now(), lastErrors: make(map[string]string)}
	_ = os.Remove(filepath.Join(dir, probeName)) // of a process that was killed
	w.poll()
	return w
}

// floor is how much is to stay free.
func (w *Watch) floor() int64 { return min(w.total.Load(), largeDisk) / floorShare }

func (w *Watch) slack() int64 { return min(w.total.Load(), largeDisk) / slackShare }

// needed is how much must be free for writes to be taken again.
func (w *Watch) needed() int64 { return w.floor() + w.slack() }

// Spare is how much space a program must leave free when it writes large files on the
// file system of dir, so that it does not raise the alarm of the data there: twice the
// floor, since the data grows meanwhile. It is 0 if the free space is not known.
func Spare(dir string) int64 {
	total, _, err := durable.Space(dir)
	if err != nil {
		return 0
	}
	return 2 * min(total, largeDisk) / floorShare
}

// Full reports whether to refuse writes that take space. It is cheap enough to call for
// every batch of writes.
func (w *Watch) Full() bool {
	if w == nil {
		return false
	}
	if w.near.Load() && !w.full.Load() {
		w.poll()
	}
	return w.full.Load()
}

// poll reads the free space, and raises the alarm if it is too low.
func (w *Watch) poll() {
	total, free, err := w.space(w.dir)
	if err != nil {
		w.warn("the disk's free space cannot be read: keelson notices a full disk only when a write fails", err)
		return
	}
	w.total.Store(total)
	w.free.Store(free)
	w.near.Store(free < w.floor()+nearBytes)
	if free < w.floor() {
		w.raiseAlarm()
	}
}

// warn logs an error, if it is not the one that was logged last with message.
func (w *Watch) warn(message string, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lastErrors[message] != err.Error() {
		w.lastErrors[message] = err.Error()
		w.log.WithError(err).Warn(message)
	}
}

func (w *Watch) raiseAlarm() {
	if w.full.Swap(true) {
		return
	}
	log := w.log.WithFields(logrus.Fields{"free": w.free.Load(), "needed": w.needed()})
	if w.free.Load() >= w.floor() {
		log.Warn("a write found no space although the disk has some: a quota or the inodes of the file system are used up. Writes are refused with the alarm NOSPACE" + w.alarmCondition + "; reads, deletes and compaction continue. Raise the quota, or free space or inodes outside the data directory; never remove files inside it. Writes then resume without a restart")
		return
	}
	log.Warn("the disk is full: writes are refused with the alarm NOSPACE" + w.alarmCondition + "; reads, deletes and compaction continue. Free space outside the data directory, or delete keys and compact. Writes then resume without a restart")
}

// Reserve is how many bytes there are to give up.
func (w *Watch) Reserve() (bytes int64) {
	if w == nil {
		return 0
	}
	for i := range reserveFiles {
		if info, err := os.Stat(w.reservePath(i)); err == nil {
			bytes += info.Size()
		}
	}
	return bytes
}

// Missed raises the alarm for a write that has found no space.
func (w *Watch) Missed() {
	if w != nil {
		w.poll()
		w.raiseAlarm()
	}
}

// GiveUp is Missed for a write that may use the reserve. It removes a file of the
// reserve, and reports whether there was one: then the write can be tried again.
func (w *Watch) GiveUp() bool {
	if w == nil {
		return false
	}
	w.Missed()
	for i := range reserveFiles {
		path := w.reservePath(i)
		if info, err := os.Stat(path); err != nil || info.Size() == 0 {
			continue
		}
		// On some file systems a file can be truncated, and not removed, when they are
		// full: one of the two is enough.
		truncated, removed := os.Truncate(path, 0), os.Remove(path)
		if truncated != nil && removed != nil {
			w.warn("a file of the disk reserve could not be removed", errors.Join(truncated, removed))
			continue
		}
		w.log.WithField("file", path).Warn("a write found no space: a file of the disk reserve was removed for it")
		return true
	}
	w.warn("the disk has no space left: even deletes and compactions are refused; free space on it", errReserveEmpty)
	return false
}

var errReserveEmpty = errors.New("the disk reserve is used up")

// Run looks at the space until ctx ends. While the disk is full it calls reclaim,
// which gives back what the data does not need.
func (w *Watch) Run(ctx context.Context, reclaim func(context.Context)) {
	for {
		w.maintain(ctx, reclaim)
		if !jobs.Sleep(ctx, jobs.UntilTick()) {
			return
		}
	}
}

func (w *Watch) maintain(ctx context.Context, reclaim func(context.Context)) {
	w.poll()
	if w.full.Load() {
		reclaim(ctx)
		w.poll()
	}
	if !w.near.Load() && !w.full.Load() && time.Since(w.began) < reserveAfter {
		return
	}
	if whole := w.refillReserve(); whole && w.full.Load() {
		w.clearAlarm()
	}
}

// clearAlarm ends the alarm if there is enough room. It writes a file to find out, since
// only a write shows a quota.
func (w *Watch) clearAlarm() {
	if w.free.Load() < w.needed() {
		return
	}
	path := filepath.Join(w.dir, probeName)
	err := errors.Join(allocate(path, w.slack()), os.Remove(path))
	if err != nil {
		w.warn("the disk has free space, but keelson cannot use it", err)
		return
	}
	w.full.Store(false)
	w.mu.Lock()
	clear(w.lastErrors) // log each error again if it comes back
	w.mu.Unlock()
	w.log.WithField("free", w.free.Load()).Info("the disk has free space again: writes resume")
}

func (w *Watch) reservePath(i int) string { return filepath.Join(w.dir, fmt.Sprintf(reserveName, i+1)) }

// refillReserve creates the missing reserve files if there is space, and reports whether
// the reserve is complete.
func (w *Watch) refillReserve() bool {
	size := min(w.total.Load(), largeDisk) / reserveShare / reserveFiles
	for i := range reserveFiles {
		path := w.reservePath(i)
		whole, onDisk := checkAllocated(path, size)
		if !whole || !onDisk && !w.allocated[i] { // some file systems count the blocks later
			if w.free.Load() < w.needed()+size {
				return false
			}
			if err := allocate(path, size); err != nil {
				w.warn("the disk reserve could not be created", errors.Join(err, os.Remove(path)))
				return false
			}
			w.free.Add(-size)
		}
		w.allocated[i] = true
	}
	return true
}

// Stats are figures for metrics.
type Stats struct {
	Total, Free int64 // bytes of the file system
	Reserve     int64 // bytes
	Full        bool
}

// Stats returns the current figures.
func (w *Watch) Stats() Stats {
	return Stats{Total: w.total.Load(), Free: w.free.Load(), Reserve: w.Reserve(), Full: w.full.Load()}
}
