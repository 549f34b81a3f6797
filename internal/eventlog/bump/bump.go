// Package bump defines how far the revision is raised when data may have lost writes that clients
// have seen. Without a bump, new writes would reuse their revisions, and watchers would miss them.
// Each bump also compacts, so that clients list again.
//
//	cause                                            bump
//	a shared database has lost acknowledged writes   Failover
//	a power cut has lost lazy writes                 Lazy
//	a cluster continues from one node                Survivor
//	a repair                                         Restore
//	a backup is ahead of its data                    ForAge
//	a restore of the continuous backup               ForAge, rounded up by ForCluster on several nodes
//	a restore of a tenant                            Restore, and at least up to ByClock
//	a restore of a snapshot                          the operator's choice; most advice names ByClock
//
// The sizes are a protocol between releases and must not change, because no record states the cause
// of a gap in the revisions. Readers infer it from the size:
//
//   - Data that is far ahead of its own continuous backup was repaired (IsRestore). A restore renames the data instead.
//   - A node that is far from its cluster's continuous backup may not share the log of that backup's writer (IsRecovery).
//   - A delete after a gap of at least Restore comes from a repair, and a restore warns of it.
//   - Older releases continue the history only across a gap that is a multiple of Lazy.
package bump

import (
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/auth/rolemark"
	"github.com/keelson-io/keelson/internal/base/wallclock"
)

// Key is put and deleted to raise the revision of a log that is in use. Running servers of every release follow
// a put to its revision, whereas a compaction record raises the revision only when the log is loaded.
// A restore that leaves it in the data asks the cluster to raise the revision ByClock.
const Key = rolemark.Reserved + "gap"

const (
	// Failover exceeds the revisions that other instances can have acknowledged without this one's knowledge.
	Failover = 1_000_000

	// Lazy exceeds the number of writes that can be unsynced: 8 MiB of records with more than 8 bytes
	// each. A larger one would soon outrun Restore. It is not a round decimal number, unlike the others.
	Lazy = 1 << 20

	// Survivor exceeds the writes that a member can have missed: two months at 50 a second.
	Survivor = 256 * Lazy

	// Restore exceeds the number of revisions that a server can have lost.
	Restore = 1_000_000_000
)

// IsRestore reports whether revision is so far above earlier that a restore or a repair lies between them.
func IsRestore(earlier, revision int64) bool { return revision-earlier >= Restore/2 }

// IsRecovery reports whether two revisions are so far apart that one side has continued without the other.
func IsRecovery(a, b int64) bool { return max(a-b, b-a) >= Survivor/2 }

// ForAge exceeds the writes that can have followed a backup of this age. It grows with time, so a
// second restore also exceeds the first.
func ForAge(age time.Duration) int64 {
	const writesPerMillisecond = 100
	return Restore + writesPerMillisecond*max(age.Milliseconds(), 0)
}

// ForCluster rounds a bump up so coarsely that even nodes that restore separate copies of a backup agree.
func ForCluster(n int64) int64 {
	const unit = 1000 * Restore
	return (n/unit + 1) * unit
}

// ByClock exceeds a store's writes and, if the clock is right, every earlier result.
func ByClock() int64 { return max(time.Now().UnixMilli(), wallclock.Earliest.UnixMilli()) }

// Add raises a revision, unless that leaves too few revisions for later writes.
func Add(revision, n int64) (int64, error) {
	if n > 1<<62-revision {
		return 0, fmt.Errorf("revision %d cannot be raised by %d", revision, n)
	}
	return revision + n, nil
}
