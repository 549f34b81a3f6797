// Package mvcc has what the store and snapshots share: the state at a revision, and etcd's
// encoding and hash of key versions.
package mvcc

import "github.com/keelson-io/keelson/internal/auth"

// State has everything at a snapshot's revision except the versions of keys.
type State struct {
	// Revision is the current main revision; 1 if nothing was ever written. If compaction
	// has deleted its records, no record has this revision.
	Revision int64

	// Compacted is the compact revision; 0 before the first compaction. Each key has at
	// most one version at or below it.
	Compacted int64

	Leases []Lease // in order of their ids
	Alarms []Alarm

	// Auth has the users and roles, and says whether authentication is enabled.
	Auth auth.State

	// Records is the number of versions of keys, and Bytes about the
	// size of their keys and values. They are for progress reports and for checking free
	// space; 0 means unknown.
	Records, Bytes int64

	// InUse means that servers used the data when it was opened. It may have changed since.
	InUse bool
}

// Lease is a lease that exists at the snapshot's revision.
type Lease struct {
	ID        int64
	TTL       int64 // as granted, in seconds
	Remaining int64 // in seconds; 0: unknown
}

// Alarm is an alarm that is raised.
type Alarm struct {
	Member uint64
	Alarm  int32 // the number of etcdserverpb.AlarmType
}
