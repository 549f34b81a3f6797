// Package nodefile keeps a file beside a cluster node's database that says the database is
// not to be used without its Raft log. Without the file, a node that has lost the directory
// raft would look like a single server. Older versions ignore it.
package nodefile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/durable"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// Name is the file's name in the data directory.
const Name = "cluster-node"

// ForceUsed, in the data directory, says that --force-new-cluster has been in the settings ever
// since it was obeyed or refused. After a power cut no member answers, and nothing else tells a
// leftover flag from a lost majority.
const ForceUsed = "raft/force-new-cluster.used"

// Removed, in the data directory, says that the cluster has removed the node. The node's Raft log
// often ends before that entry. Only keelson check reads the file.
const Removed = "raft/removed"

// IsRemoved reports whether dir has the file Removed.
func IsRemoved(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, Removed))
	return err == nil
}

// The contents of the file.
const (
	shared    = "This database belongs to a cluster. keelson does not use it without the directory raft.\n"
	solo      = "This database may lack the newest writes. keelson does not use it without the directory raft.\n"
	restoring = "The restore of this cluster node has not finished. Run it again.\n"
)

// ErrRestoring means that the restore of a node was interrupted.
var ErrRestoring = fmt.Errorf("%w: a restore into this directory was interrupted: run it again", eventlog.ErrCorrupt)

// Check returns an eventlog.ErrCorrupt if the database in dir must not be used. hasRaft says
// whether dir has a node's identity.
func Check(dir string, hasRaft bool) error {
	text, err := os.ReadFile(filepath.Join(dir, Name))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case string(text) == restoring:
		return ErrRestoring
	case hasRaft || lacksDatabase(dir):
		return nil
	case string(text) == solo:
		return fmt.Errorf(`%w: the database in %s belongs to a cluster of one that did not stop normally, so its newest writes may be only in the Raft log, but %s is missing: put the directory raft back. If that is lost, keep this data directory, and follow "Rescue the only node" in docs/cluster.md`,
			eventlog.ErrCorrupt, dir, filepath.Join(dir, "raft", "node.json"))
	}
	return fmt.Errorf(`%w: the database in %s belongs to a cluster, but %s is missing, and on its own it would diverge from the other nodes: put the directory raft back. If that is lost, keep this data directory, and follow "A damaged node" in docs/cluster.md: replace the node if the others have a majority; if no other node has the data, rescue its database`,
		eventlog.ErrCorrupt, dir, filepath.Join(dir, "raft", "node.json"))
}

// Share records that the node in dir has, or has had, other members.
func Share(dir string) error {
	if IsShared(dir) {
		return nil
	}
	return durable.Write(filepath.Join(dir, Name), []byte(shared))
}

// IsShared reports whether Share was called. Older releases do not call it.
func IsShared(dir string) bool { return content(dir) == shared }

// Solo records that the only member of a cluster is running in dir, so that its database may lag
// behind its Raft log. The node removes the file when it stops with a complete database.
func Solo(dir string) error {
	if IsShared(dir) || IsSolo(dir) {
		return nil
	}
	return durable.Write(filepath.Join(dir, Name), []byte(solo))
}

// IsSolo reports whether the file is the one that Solo writes.
func IsSolo(dir string) bool { return content(dir) == solo }

func content(dir string) string {
	text, _ := os.ReadFile(filepath.Join(dir, Name)) // Check reports errors
	return string(text)
}

// BeginRestore makes Check fail until Share or Remove is called.
func BeginRestore(dir string) error {
	return durable.Write(filepath.Join(dir, Name), []byte(restoring))
}

// Remove removes the file, if there is one.
func Remove(dir string) error {
	err := os.Remove(filepath.Join(dir, Name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, durable.Sync(dir))
}

// RemoveStale removes a file that has outlived its database, before a new database is made.
func RemoveStale(dir string) error {
	if !IsShared(dir) && !IsSolo(dir) || !lacksDatabase(dir) {
		return nil
	}
	return Remove(dir)
}

func lacksDatabase(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, sqlite.FileName))
	return errors.Is(err, fs.ErrNotExist)
}
