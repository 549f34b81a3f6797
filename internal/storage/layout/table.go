package layout

import (
	"os"
	"path"
	"slices"
	"strings"
)

// Entry is a row of Table.
type Entry struct {
	Name       string // a path in the data directory, as a pattern of path.Match
	Owner      string // the package that writes it
	Tie        Tie
	Unreadable Meaning

	Restore Fate // keelson restore; an import does the same to the entries that have a Tie
	Reset   Fate // keelson reset
	Rejoin  Fate // keelson restore --rejoin, and keelson join on a machine that has other data
	Return  Fate // a removed node joins again by itself

	Copy  Copying
	Guard Guard
}

// Tie says how an entry depends on the database.
type Tie int

// The ties.
const (
	Loose   Tie = iota // it does not depend on the database's file
	Main               // it is the database
	Sidecar            // it is opened with the database, and would damage another one
	Label              // it describes the database, and goes before an import touches that
	Member             // it makes the database that of a cluster node
)

// Meaning says what follows if an entry exists, but cannot be read.
type Meaning int

// The meanings.
const (
	NotRead  Meaning = iota // at most its existence counts
	Refused                 // a server that uses it does not start
	Reported                // the server starts, and the job that needs the entry fails
	Missing                 // it counts as missing
	Worst                   // the reader assumes the worst content: lost writes, or an abandoned request
)

// Fate is what an operation does to an entry.
type Fate int

// The fates.
const (
	Keep     Fate = iota // it is not touched
	Update               // it is written if there is something to record, and otherwise stays
	Replace              // it is removed, and written again if there is something to record
	Remove               // it is removed
	SetAside             // it is moved to BeforeRejoin
)

// Copying says whether the safety copy in BeforeRestore has an entry.
type Copying bool

// The values of Copying.
const (
	Omit Copying = false
	Copy Copying = true
)

// Guard says whether a command refuses to write a snapshot to an entry's path, or below it.
type Guard bool

// The values of Guard. Package savefile recognizes SQLite's and etcd's files by itself.
const (
	Open    Guard = false
	Guarded Guard = true
)

// Table has a row for everything that keelson creates in a data directory. Besides, durable.Write adds ".tmp" to a name.
//
// Invariant: a rejoin removes entries in this order. The database goes first, so a server refuses whatever an interruption leaves.
var Table = []Entry{
	// name, owner, tie, unreadable, restore, reset, rejoin, return, copy, guard
	{Database, "pkg/drivers/sqlite", Main, Refused, Replace, Replace, Remove, SetAside, Copy, Guarded},
	{Database + "-wal", "pkg/drivers/sqlite", Sidecar, Refused, Remove, Remove, Remove, SetAside, Copy, Open},
	{Database + "-shm", "pkg/drivers/sqlite", Sidecar, Refused, Remove, Remove, Remove, SetAside, Copy, Open},
	{Database + "-journal", "pkg/drivers/sqlite", Sidecar, Missing, Remove, Remove, Keep, Keep, Omit, Open},
	{Journal, "pkg/drivers/sqlite", Sidecar, Refused, Remove, Remove, Remove, SetAside, Copy, Guarded},
	{History, "internal/history/archive", Loose, Reported, Replace, Remove, Remove, Keep, Copy, Guarded},
	{BackupID, "internal/storage/datadir", Label, Reported, Replace, Replace, Remove, Keep, Copy, Guarded},
	{Lineage, "internal/backup/lineage", Loose, Missing, Update, Update, Remove, Keep, Copy, Guarded},
	{Recovery, "internal/cluster/memberfile", Loose, Missing, Update, Update, Remove, Keep, Copy, Guarded},
	{Raft, "pkg/raftlog", Member, Refused, Replace, Replace, Remove, Remove, Copy, Guarded},
	{NodeMarker, "internal/storage/layout", Member, Refused, Replace, Replace, Remove, Remove, Copy, Guarded},
	{Lock, "pkg/drivers/sqlite", Loose, Refused, Update, Update, Remove, Keep, Copy, Guarded},

	// The state of the server and its jobs.
	{Lazy, "pkg/drivers/sqlite", Loose, Worst, Keep, Keep, Keep, Keep, Omit, Guarded},
	{LessorTerm, "internal/storage/datadir", Loose, Missing, Keep, Keep, Keep, Keep, Omit, Open},
	{Crashes, "internal/base/startup", Label, Missing, Remove, Remove, Keep, Keep, Omit, Guarded},
	{LastDatastore, "pkg/embed", Label, Refused, Remove, Remove, Keep, Keep, Omit, Guarded},
	{Seat, "internal/cluster/memberfile", Loose, Missing, Update, Update, Keep, Update, Omit, Guarded},
	{Invited, "internal/cluster/memberfile", Loose, NotRead, Keep, Keep, Replace, Keep, Omit, Guarded},
	{Recovering, "internal/cluster/memberfile", Loose, Worst, Keep, Keep, Keep, Keep, Omit, Guarded},
	{Inherited, "internal/config/generated", Loose, Refused, Keep, Keep, Keep, Keep, Omit, Guarded}, // Missing without permission
	{Purges, "internal/purge/ledger", Loose, Reported, Replace, Remove, Keep, Keep, Omit, Guarded},
	{Purged, "internal/purge/purger", Loose, Missing, Keep, Keep, Keep, Keep, Omit, Guarded},
	{BackupLocation, "internal/backup/continuous", Loose, Missing, Keep, Keep, Keep, Keep, Omit, Guarded},
	{RestoredFrom, "internal/backup/continuous", Loose, Missing, Update, Update, Keep, Keep, Omit, Guarded},
	{SnapshotBaseline, "internal/backup/service", Loose, Missing, Keep, Keep, Keep, Keep, Omit, Guarded},
	{LogBaseline, "internal/backup/service", Loose, Missing, Keep, Keep, Keep, Keep, Omit, Guarded},
	{Rival, "internal/backup/service", Loose, Missing, Keep, Keep, Keep, Keep, Omit, Guarded},
	{PeerProtection, "internal/backup/protection", Loose, Reported, Keep, Keep, Keep, Keep, Omit, Guarded},
	{Retentions, "internal/backup/protection", Loose, Reported, Keep, Keep, Keep, Keep, Omit, Guarded},
	{Rehearsal, "internal/backup/restore", Loose, NotRead, Update, Keep, Keep, Keep, Omit, Guarded},
	{EtcdImport, "pkg/embed", Loose, NotRead, Keep, Keep, Keep, Keep, Omit, Guarded}, // the commands refuse such a directory
	{Certificates, "internal/net/listen", Loose, Missing, Keep, Keep, Keep, Keep, Omit, Open},
	{"keelson.sock", "internal/net/listen", Loose, NotRead, Keep, Keep, Keep, Keep, Omit, Open},
	{"keelson.reserve-[0-9]*", "internal/storage/space", Loose, NotRead, Keep, Keep, Keep, Keep, Omit, Open},
	{"member", "internal/storage/etcddir", Loose, Reported, Keep, Keep, Keep, Keep, Omit, Open},

	// The entries of Raft. They go wherever that directory goes.
	{Raft + "/" + Identity, "pkg/raftlog", Member, Refused, Replace, Replace, Remove, Remove, Copy, Guarded},
	{Raft + "/" + WAL, "pkg/raftlog", Member, Refused, Replace, Replace, Remove, Remove, Copy, Guarded},
	{Raft + "/" + WAL + ".*", "pkg/raftlog", Member, NotRead, Remove, Remove, Remove, Remove, Copy, Guarded},
	{Raft + "/members-*.json", "pkg/raftlog", Member, Refused, Replace, Replace, Remove, Remove, Copy, Guarded},
	{Raft + "/" + Pairing, "pkg/raftlog", Member, Refused, Replace, Replace, Remove, Remove, Copy, Guarded},
	{Raft + "/" + Origin, "pkg/raftlog", Member, Missing, Remove, Remove, Remove, Remove, Copy, Guarded},
	{Raft + "/" + Incarnation + "*", "pkg/raftlog", Member, Reported, Remove, Remove, Remove, Remove, Copy, Guarded}, // a peer's is Missing
	{Raft + "/" + Retired, "pkg/raftlog", Member, Refused, Remove, Remove, Remove, Remove, Copy, Guarded},
	{Raft + "/" + Forced, "pkg/raftlog", Member, Missing, Remove, Remove, Remove, Remove, Copy, Guarded},
	{Raft + "/" + Received, "pkg/raftlog", Member, Refused, Remove, Remove, Remove, Remove, Copy, Guarded},
	{Raft + "/receiving-*", "pkg/raftlog", Member, NotRead, Remove, Remove, Remove, Remove, Copy, Guarded},
	{Claimed, "internal/cluster", Member, Refused, Remove, Remove, Remove, Remove, Copy, Guarded},
	{Removed, "internal/cluster", Member, NotRead, Remove, Remove, Remove, Remove, Copy, Guarded},
	{ForceUsed, "internal/cluster", Member, NotRead, Replace, Replace, Remove, Remove, Copy, Guarded},
	{ForceConfirmed, "internal/cluster", Member, NotRead, Remove, Remove, Remove, Remove, Copy, Guarded},

	// Backups, and copies of earlier data.
	{Snapshots, "internal/backup/service", Loose, Reported, Keep, Keep, Keep, Keep, Omit, Open},
	{BeforeRestore + "*", "internal/backup/restore", Loose, Reported, Update, Update, Update, Keep, Omit, Open},
	{BeforeRepair + "*", "internal/storage/repair", Loose, NotRead, Keep, Keep, Keep, Keep, Omit, Guarded},
	{BeforeRejoin, "internal/cluster", Loose, NotRead, Keep, Keep, Keep, Replace, Omit, Open},
	{"member.before-keelson*", "internal/storage/etcddir", Loose, NotRead, Keep, Keep, Keep, Keep, Omit, Open},

	// Temporary entries, which a kill can leave behind.
	{NewRaft, "pkg/raftlog", Loose, NotRead, Update, Update, Keep, Keep, Omit, Guarded},
	{Repair, "internal/storage/repair", Loose, NotRead, Remove, Remove, Keep, Keep, Omit, Guarded},
	{Database + ".new", "pkg/drivers/sqlite", Loose, NotRead, Remove, Remove, Keep, Keep, Omit, Open},
	{Database + ".new-*", "pkg/drivers/sqlite", Loose, NotRead, Remove, Remove, Keep, Keep, Omit, Open},
	{Database + ".copy-*", "pkg/drivers/sqlite", Loose, NotRead, Keep, Keep, Keep, Keep, Omit, Open},
	{Inherited + ".new", "internal/config/generated", Loose, NotRead, Keep, Keep, Keep, Keep, Omit, Open},
	{"keelson.try", "internal/storage/space", Loose, NotRead, Keep, Keep, Keep, Keep, Omit, Open},
	{"keelson.reserve-try", "internal/storage/space", Loose, NotRead, Keep, Keep, Keep, Keep, Omit, Open},
	{".keelson-*.partial", "internal/base/durable", Loose, NotRead, Keep, Keep, Keep, Keep, Omit, Open},
	{".keelson-[0-9]*", "internal/snapshot", Loose, NotRead, Keep, Keep, Keep, Keep, Omit, Open},
	{".keelson-upload-*", "internal/storage/objstore", Loose, NotRead, Keep, Keep, Keep, Keep, Omit, Open},
	{".keelson-probe-*", "internal/health", Loose, NotRead, Keep, Keep, Keep, Keep, Omit, Open},
	{".probe-*", "internal/backup/restore", Loose, NotRead, Keep, Keep, Keep, Keep, Omit, Open},
}

// Find returns the row for a path in a data directory.
func Find(name string) (_ Entry, known bool) {
	for _, e := range Table {
		if matches, _ := path.Match(e.Name, name); matches { // the patterns are valid
			return e, true
		}
	}
	return Entry{}, false
}

// Unknown returns the names of the entries at the top level of the data directory dir that Table lacks.
func Unknown(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var unknown []string
	for _, e := range entries {
		if _, known := Find(strings.TrimSuffix(e.Name(), ".tmp")); !known {
			unknown = append(unknown, e.Name())
		}
	}
	return unknown, nil
}

// Restored reports whether a restore may create the entry with this name.
func Restored(name string) bool {
	e, _ := Find(name)
	return e.Restore == Update || e.Restore == Replace
}

// Protected reports whether no snapshot may be written to the entry with this name.
func Protected(name string) bool {
	e, _ := Find(name)
	return e.Guard == Guarded
}

// Copied returns the entries of a safety copy.
func Copied() []string { return names(func(e Entry) bool { return e.Copy == Copy }) }

// DatabaseFiles returns the database, and then the sidecars that a copy of it needs.
func DatabaseFiles() []string {
	return names(func(e Entry) bool { return e.Tie == Main || e.Tie == Sidecar && e.Copy == Copy })
}

// OutdatedInCopy returns the entries that a safety copy must lose before its database is replaced, in the order of removal.
func OutdatedInCopy() []string {
	tied := names(func(e Entry) bool { return e.Copy == Copy && (e.Tie == Sidecar || e.Tie == Member) })
	slices.Reverse(tied) // the database stays, and NodeMarker without Raft would keep it from being opened
	return tied
}

// Tied returns the entries with this tie.
func Tied(tie Tie) []string { return names(func(e Entry) bool { return e.Tie == tie }) }

// RemovedByRejoin returns the entries that a rejoin removes, in that order.
func RemovedByRejoin() []string { return names(func(e Entry) bool { return e.Rejoin == Remove }) }

// SetAsideByReturn returns the entries that go to BeforeRejoin.
func SetAsideByReturn() []string { return names(func(e Entry) bool { return e.Return == SetAside }) }

// names returns the selected entries of the top level, in the order of Table.
func names(selects func(Entry) bool) (selected []string) {
	for _, e := range Table {
		if selects(e) && !strings.Contains(e.Name, "/") {
			selected = append(selected, e.Name)
		}
	}
	return selected
}
