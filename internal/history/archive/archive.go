// Package archive keeps versions of keys that a compaction deletes from the log.
//
// They are in segments, which are written before the log deletes their records. These plain
// segments, which every release reads, are then merged into indexed packs (organize.go). A full
// history first gives up intermediate versions of noisy keys (thin.go). The oldest segments are
// dropped by age, and if they must go earlier for lack of space, that is recorded (loss.go).
//
//	dropped │ segment 4 │ break │ segment 7 │ segment 8 │ log
//	                            └ oldest                └ compact revision
//
// Consecutive segments and the log together have what the log would have if the compaction at
// revision oldest had been the last. After a crash some versions may be in two segments, or in
// a segment and in the log.
//
// A jump of the revision deletes no version, so the chain of segments continues across it, and a note
// records the gap (gap.go). A restore cuts the chain back to the restored state (carry.go). A node
// whose chain is too short copies the older segments from another node (backfill.go).
//
// A pack is stored before its sources are deleted, and its name says which ones it replaces. Thinning leaves a
// marker for each run of versions, so a past state is either exact or known to be missing.
//
// Each time the data is loaded, the archive compares it with the segments. In a shared database it also checks
// that other servers kept what they deleted. A failed write is retried, from memory in a data directory, before
// the compaction continues with a break. An outage of a shared database never causes a break. The settings are stored beside the segments, so a server that lacks
// them continues the history until it expires.
//
// Invariant: if the log has deleted a version that no segment has, the next segment skips
// numbers, and no View reaches back across that break: any earlier state may have had that
// version. Errors never delete segments: those before a break expire like all others.
//
// # Space
//
// A version is stored as a difference, and a key that changes is stored in full about once an hour.
// A full history gives up versions in this order, the oldest first (thin.go has the thresholds):
//
//  1. Intermediate versions of noisy keys, starting with the keys that take the most space.
//  2. Intermediate versions of a noisy resource, such as policy reports.
//  3. The status updates of all other keys.
//  4. The rollouts of a noisy resource.
//  5. All versions of a resource that fills the history with short-lived objects, except its deletions.
//  6. The oldest segments.
//
// The first four steps keep each creation and deletion, and the version before a deletion. Every step
// but the first is recorded as a loss.
package archive

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/iolock"
	"github.com/keelson-io/keelson/internal/base/wallclock"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
)

// Editor changes Blobs, and lists them for that purpose. It is safe for concurrent use.
type Editor interface {
	// Put stores data under a new name. It is durable on return.
	Put(ctx context.Context, name string, data []byte) error

	// List returns the size of everything there is, by name.
	List(ctx context.Context) (map[string]int64, error)

	// Delete removes what is there of the names.
	Delete(ctx context.Context, names ...string) error
}

// ErrRefused marks an error of a shared database that works, except for the history.
var ErrRefused = errors.New("the database refuses the history")

// Blobs is where segments are kept. It is safe for concurrent use.
type Blobs interface {
	Editor

	// Get returns what was stored under a name; ErrDropped if it is not there.
	Get(ctx context.Context, name string) ([]byte, error)

	// Slice returns a part of a blob. After an error, the caller tries Get.
	Slice(ctx context.Context, name string, offset, length int64) ([]byte, error)

	// Database returns the database that has the blobs, or nil if they are on this machine.
	Database() Database

	// Scarce reports whether the disk is nearly full.
	Scarce() bool

	// Lock waits, not for long, until no other server keeps what a compaction frees of the
	// same data. The caller calls unlock.
	Lock(ctx context.Context) (unlock func())
}

// Database keeps the blobs of several servers. Its round trips are slow.
type Database interface {
	// Fetch reads parts of blobs in one round trip. A part that it cannot read is nil.
	Fetch(ctx context.Context, extents []pack.Extent) [][]byte

	// Revision returns the newest revision that any server may have written.
	Revision(ctx context.Context) (int64, error)
}

// ErrDropped: a segment is not there any more.
var ErrDropped = errors.New("the oldest history was dropped while it was read: try again")

// now dates segments and notes.
func (a *Archive) now() time.Time {
	if a.opt.Clock != nil {
		return a.opt.Clock.Now()
	}
	return time.Now()
}

// Options of an Archive.
type Options struct {
	// Retention is how long versions are kept after their compaction. With 0, an existing
	// history continues with its recorded settings until it expires, and no new one begins.
	Retention time.Duration
	MaxBytes  int64 // of all segments
	// Events: versions of Kubernetes' events and leases are kept, too.
	Events bool
	Logger *logrus.Entry

	// Nobody has named these limits, so they rise to any higher ones that the history has recorded.
	AtLeastRetention, AtLeastMaxBytes bool

	// Shared: other servers write to the same Blobs.
	Shared bool
	// Replicated: after a crash the data may be older than the history, until Raft has
	// replayed its log. A longer recorded retention lasts until AgreeOnRetention.
	Replicated bool

	Clock interface{ Now() time.Time } // nil is the system's
}

// Archive keeps what the log of one store deletes.
type Archive struct {
	blobs Blobs
	opt   Options

	stats   atomic.Pointer[Stats]
	visible atomic.Pointer[progress] // a copy of progress, for readers
	damaged atomic.Int64             // number of the newest segment that a reader found damaged

	mu          iolock.Mutex // guards the rest, and is held while blobs are changed
	*progress                // a pointer keeps Archive comparable, as it was released
	editor      Editor       // for every change, and every listing that decides on one
	failing     time.Time    // see noteFailure; zero after a success
	base        int64        // compact revision: what is freed after it is in segments, or in the log
	loss        loss         // the last one that still matters, or zero
	interrupted int64        // the last compaction that was unfinished when the data was loaded
	finished    int64        // number of the segment that completed the last compaction
}

// progress is what an Archive knows beyond its blobs.
type progress struct {
	active    bool          // a history is being kept
	retention time.Duration // in force
	least     settings      // the recorded limits that AtLeastRetention and AtLeastMaxBytes keep
	agreed    time.Duration // in a cluster, the longest retention of a running node, as last known
	opened    *Opened       // data that has not been compared with the segments yet
	jumps     []pack.Gap    // that the log has shown since it was opened
	broken    bool          // the next segment does not follow the last one
	restarts  int64         // counts loads, breaks and changes of the retention
	last      segment       // the newest one, even if it has disappeared
	unsaved   []unsaved     // in order

	purges purge.List

	stamps wallclock.Stamps[segment] // not for readers of a copy
	said   map[string]bool           // the problems that were logged; not for readers of a copy
}

// unsaved is a segment that waits in memory because it could not be written.
type unsaved struct {
	segment
	data []byte
	gaps []gapNote
}

// Stats are figures for metrics.
type Stats struct {
	Bytes  int64     // of all segments
	Oldest time.Time // when the oldest readable segment was written; zero if there is none

	// Why versions other than noise are missing before their retention has passed, if they are.
	Full, DiskLow, Gap bool
}

// New returns the archive whose segments are in blobs.
func New(blobs Blobs, opt Options) *Archive {
	a := &Archive{blobs: blobs, editor: blobs, opt: opt, progress: &progress{said: make(map[string]bool), stamps: make(wallclock.Stamps[segment])}}
	a.active = opt.Retention > 0
	a.stats.Store(&Stats{})
	a.publish()
	return a
}

// Stats returns the current figures.
func (a *Archive) Stats() Stats { return *a.stats.Load() }

// Active reports whether a history is being kept.
func (a *Archive) Active() bool { return a.visible.Load().active }

func (a *Archive) publish() {
	p := *a.progress
	a.visible.Store(&p)
}

func (a *Archive) unlock() {
	a.publish()
	a.mu.Unlock()
}

// once reports whether a problem has not been logged yet.
func (a *Archive) once(problem string) bool {
	first := !a.said[problem]
	a.said[problem] = true
	return first
}
