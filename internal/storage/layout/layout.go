// Package layout names the files of a data directory, and reports which of them a directory has.
// Table says who writes each, and what a restore, a reset or a rejoin does to it.
//
// The marker files are separate on purpose: they have different lifetimes, some detect the loss of
// others, and operators are told to delete them by name. Each is written with durable.Write, unless
// its comment says otherwise. The packages space and etcddir name the reserve and etcd's files.
package layout

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// The data, and what describes it.
const (
	Database   = "keelson.db"
	Journal    = Database + "-batches" // synced batches that the database does not have yet
	History    = "history"             // the segments of package archive
	Raft       = "raft"                // see below
	NewRaft    = Raft + ".new"         // becomes Raft at the end of a restore
	NodeMarker = "cluster-node"        // see Marker
	BackupID   = "snapshot-id"         // tells this server's backups from those of others
	Lineage    = "lineage"             // where the data comes from: see package lineage
	Recovery   = "recovery"            // where a node's data has left its old cluster: see package memberfile
	Purges     = "purges"              // the purges of the data: see package ledger
	Repair     = "repair.partial"      // the copies of a running repair
	Crashes    = "crashes"             // counts short runs until a clean stop; overwritten in place: see startup.Run
)

// The other entries of a data directory.
const (
	Lock           = Database + ".lock"       // never synced; it also shows that a server has used the directory
	Lazy           = Database + "-lazy"       // exists while clients may see writes that are not durable
	LessorTerm     = Database + ".copy-term"  // no copy: older releases delete such names, which shows that one has run
	BackupLocation = "last-backup-location"   // where the continuous backup last shipped the data
	Rival          = "backup-in-use"          // the backup that this empty server would restore belongs to a running one
	PeerProtection = "peer-protection"        // the backup and history settings that other members have had
	Retentions     = "longer-retentions"      // the backups and the history that a single server has had, and its longer retentions
	LastDatastore  = "last-datastore"         // the shared database that the server has used, so that it refuses to start without that data
	Seat           = "seat"                   // a member's machine, and the addresses of the others
	Invited        = "invited"                // a person wants this empty node to join: see memberfile.Invitation
	Inherited      = "inherited-settings"     // those of the cluster that the node has joined: see package generated
	Recovering     = "recovering"             // keelson join --recover has not finished: see memberfile.Request
	Rehearsal      = "rehearsal"              // the data is from keelson restore --to, and must stay apart from production
	EtcdImport     = "import-etcd.unfinished" // exists while etcd's data is imported
	BeforeRestore  = "before-restore-"        // followed by a revision: the safety copy of replaced data
	BeforeRepair   = "before-repair-"         // followed by the time: the original files of a repair
	BeforeRejoin   = "before-rejoin"          // the database of a node that joins again by itself, until it has caught up
	Purged         = "purged"                 // the last purge whose values were erased from the database and the Raft log
	Certificates   = "fixtures"               // self-signed certificates, where etcd keeps them
	Snapshots      = "snapshots"              // the default location of scheduled backups
)

// These have the revision at which a single server has started, until it has compared that kind of backup with it.
const (
	SnapshotBaseline = "baseline-for-snapshots"
	LogBaseline      = "baseline-for-continuous-backup"
)

// RestoredFrom is written by a restore from a continuous backup, and removed by the next server that ships.
// It is not synced.
const RestoredFrom = "restored-from"

// The entries of Raft that belong to the replicated log.
const (
	WAL         = "wal"          // a directory, or a link to one on another disk
	Identity    = "node.json"    // the IDs of the node and its cluster
	Pairing     = "pairing.json" // also in WAL: shows that the two were last used together
	Origin      = "origin"       // tells apart clusters that were founded with the same IDs
	Incarnation = "incarnation-" // followed by a node's ID: shows that the node has lost its Raft log
	Retired     = "retired"      // why the node has stopped for good
	Forced      = "forced"       // the last entry that a forced node had from its old cluster
	Received    = "snapshot"     // a directory with the leader's snapshot, until it is installed
)

// The markers of a node, as paths in the data directory. A restore into a cluster keeps ForceUsed.
const (
	// Claimed says why the node gave way to another cluster. It keeps a supervisor from restarting the node.
	Claimed = Raft + "/claimed"

	// Removed says that the cluster has removed the node, whose Raft log often ends before that entry.
	// Such a node starts only if it is forced, or may join again. The file is empty, or has Unexplained.
	Removed = Raft + "/removed"

	// ForceUsed says that --force-new-cluster has been in the settings ever since it was obeyed or refused.
	// After a power cut no member answers, and nothing else tells a leftover flag from a lost majority.
	ForceUsed = Raft + "/force-new-cluster.used"

	// ForceConfirmed is created by the operator. It says that the members who accept connections without
	// answering are gone, and only their proxies are left. It counts for one start.
	ForceConfirmed = Raft + "/force-new-cluster.confirmed"
)

// Unexplained is the content of Removed until the node has asked its cluster for the reason.
const Unexplained = "the cluster has not told this node why\n"

// AwaitsReason reports whether the node in dir was removed, and finds out at its next start whether it may join again.
func AwaitsReason(dir string) bool {
	text, _ := os.ReadFile(filepath.Join(dir, Removed)) // a node without the file was not removed
	return string(text) == Unexplained
}

// State is what the files of a data directory say about it. Without the directory's lock it may be out of date.
type State struct {
	Marker Marker

	// Whether these entries exist.
	Database, EtcdImport, ForceUsed, Removed bool
}

// Inspect returns the state of dir, and changes nothing. An entry that cannot be read counts as
// missing: opening the data reports the error.
func Inspect(dir string) State {
	has := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	}
	marker, _ := readMarker(dir)
	return State{Marker: marker, Database: has(Database), EtcdImport: has(EtcdImport), ForceUsed: has(ForceUsed), Removed: has(Removed)}
}

// Lacks reports whether dir certainly has no such entry, not even a broken link.
func Lacks(dir, name string) bool {
	_, err := os.Lstat(filepath.Join(dir, name))
	return errors.Is(err, fs.ErrNotExist)
}
