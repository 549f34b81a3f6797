package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// Forget makes data directory dir that of no node any more. Its database, which
// is not that of a node alone, must be gone, or be replaced before it is used.
func Forget(dir string) error {
	raft := filepath.Join(dir, layout.Raft)
	if err := removeWAL(raft); err != nil { // it is found by what is in raft
		return err
	}
	return os.RemoveAll(raft)
}

// CheckWALDir returns an error if walDir is occupied by something that Forget and Begin
// would not remove for data directory dir. It changes nothing.
func CheckWALDir(dir, walDir string) error {
	if walDir == "" {
		return nil
	}
	wanted := filepath.Join(walDir, layout.WAL)
	entries, err := os.ReadDir(wanted)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: %w", hints.WALFlag, err)
	}
	if len(entries) == 0 {
		return nil
	}
	for _, raft := range []string{layout.Raft, layout.NewRaft} {
		if at, own, err := ownWAL(filepath.Join(dir, raft)); err != nil || own && sameFile(at, wanted) {
			return err
		}
	}
	return fmt.Errorf("%s: %s is not empty, and is not the Raft log of this data directory: name another directory, or move it away if no node uses it", hints.WALFlag, wanted)
}

// Begin makes data directory dir, which has a database that ends at position
// and is no node's, that of node id of a new cluster with these members. Every
// one of them must have the same database: what id.Cluster is made of tells
// that, so that nodes with other data are strangers to each other. walDir is
// Options.WALDir.
func Begin(dir, walDir string, position eventlog.Position, id Identity, members Members) error {
	final := filepath.Join(dir, layout.Raft)
	part := filepath.Join(dir, layout.NewRaft)
	if err := removeWAL(part); err != nil {
		return err
	}
	if err := os.RemoveAll(part); err != nil {
		return err
	}
	if err := placeWAL(part, walDir, id); err != nil {
		return err
	}
	d, err := openDisk(part, id, members)
	if err != nil {
		return err
	}
	begin := markFile{Members: members, Position: &position}
	if err := errors.Join(begin.write(part, firstIndex), d.close()); err != nil {
		return err
	}
	return errors.Join(os.Rename(part, final), durable.Sync(dir))
}
