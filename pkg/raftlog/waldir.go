package raftlog

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/space"
)

// The WAL may be on another disk than the database, in Options.WALDir:
//
//	data directory/raft/wal ── symbolic link ──▶ WALDir/wal
//
// Everybody who has the data directory finds the WAL by this link. A new WAL is made
// beside the old one, so that nothing is renamed from one disk to the other.
//
// Two directories can come apart. A copy of the WAL from before the last start
// looks like the right one, and has forgotten votes and entries that the node has
// promised to keep. So each start gives both directories a number (pairing).

// pairing tells that a WAL on another disk and a data directory were last used
// together. The WAL gets it first.
type pairing struct {
	Number string `json:"number"`
	Before string `json:"before,omitempty"` // which the data directory still has after a crash between the two
	Data   string `json:"data"`             // the data directory
}

func readPairing(dir string) (p pairing, err error) {
	path := filepath.Join(dir, layout.Pairing)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	if err != nil {
		return p, err
	}
	if err := json.Unmarshal(data, &p); err != nil {
		return p, fmt.Errorf("%w: %s: %w", eventlog.ErrCorrupt, path, err)
	}
	return p, nil
}

func (p pairing) write(dir string) error {
	data, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return durable.Write(filepath.Join(dir, layout.Pairing), append(data, '\n'))
}

// nextPairing is the one after that of number before.
func nextPairing(dir, before string) (pairing, error) {
	data, err := filepath.Abs(filepath.Dir(dir))
	return pairing{Number: rand.Text(), Before: before, Data: data}, err
}

// walOf returns where the WAL is that belongs to dir, the directory "raft", and
// whether that is elsewhere.
func walOf(dir string) (at string, elsewhere bool) {
	at = filepath.Join(dir, layout.WAL)
	target, err := os.Readlink(at)
	if err != nil { // it is no link, or not there
		return at, false
	}
	if !filepath.IsAbs(target) {
		target = filepath.Join(dir, target)
	}
	return target, true
}

// findWAL makes sure where the WAL is, before it is opened.
func findWAL(opt Options, id Identity) error {
	dir := filepath.Join(opt.Dir, layout.Raft)
	if err := finishWAL(dir); err != nil {
		return err
	}
	if err := placeWAL(dir, opt.WALDir, id); err != nil {
		return err
	}
	// Moving raft/wal a second time moves only the link, and the old disk then seems unused.
	at, _ := walOf(dir)
	if info, err := os.Lstat(at); err == nil && info.Mode()&fs.ModeSymlink != 0 {
		if target, err := filepath.EvalSymlinks(at); err == nil {
			opt.Logger.Warnf("%s is only a link: the Raft log is in %s, so keep that disk%s", at, target, hints.LinkedWAL(at, target))
		}
	}
	return nil
}

// placeWAL makes the WAL of node id, whose data directory has "raft" at dir, the one
// in walDir. An empty walDir leaves it where it is.
func placeWAL(dir, walDir string, id Identity) error {
	_, known, err := identifyIn(dir)
	if err != nil {
		return err
	}
	at, elsewhere := walOf(dir)
	if walDir == "" {
		if elsewhere && !known { // the first start was cut off, and this one has no --wal-dir
			if err := os.Remove(filepath.Join(dir, layout.Pairing)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			return os.Remove(filepath.Join(dir, layout.WAL))
		}
		return checkNotCopy(dir, at)
	}
	wanted, err := filepath.Abs(filepath.Join(walDir, layout.WAL))
	if err != nil || elsewhere && sameFile(at, wanted) {
		return err
	}
	switch {
	case wal.Exist(at) && (known || !elsewhere):
		return hints.MoveWAL(at, wanted).Errorf("%s: this node's Raft log is in %s", hints.WALFlag, at)
	case known && !wal.Exist(wanted):
		return lostWAL(wanted)
	case known:
		err = belongs(dir, wanted, id)
	default:
		err = makeWALDir(dir, wanted)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", hints.WALFlag, err)
	}
	// After a crash between these two it is found again as one that was moved.
	link := filepath.Join(dir, layout.WAL)
	if err := os.Remove(link); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(os.Symlink(wanted, link), durable.Sync(dir))
}

// checkNotCopy refuses a copy of a data directory that still links to the original's WAL. Starting
// it would pair the WAL with the copy, and the original could never start again.
func checkNotCopy(dir, at string) error {
	inLog, err := readPairing(at)
	if err != nil || inLog.Data == "" {
		return err
	}
	original := filepath.Join(inLog.Data, layout.Raft)
	if its, elsewhere := walOf(original); !elsewhere || !sameFile(its, at) || sameFile(original, dir) {
		return nil
	}
	if err := unused(at); err != nil {
		return err
	}
	hint := hints.SharedWAL(filepath.Join(dir, layout.WAL), at)
	return hint.Errorf("%s is a copy of %s, and links to the same Raft log, %s", filepath.Dir(dir), inLog.Data, at)
}

func sameFile(a, b string) bool {
	if a == b {
		return true
	}
	left, err := os.Stat(a)
	if err != nil {
		return false
	}
	right, err := os.Stat(b)
	return err == nil && os.SameFile(left, right)
}

// lostWAL is the error of a node whose WAL is not where it should be. A new WAL would
// not know what the node has promised.
func lostWAL(at string) error {
	if _, err := os.ReadDir(at); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("this node's Raft log: %w", err)
	}
	return hints.LostWAL.Errorf("this node's Raft log is not in %s", at)
}

// makeWALDir makes the directory at for the WAL of a new node. It must not have the WAL
// of another one.
func makeWALDir(dir, at string) error {
	parent, data := filepath.Dir(at), filepath.Dir(dir)
	if wal.Exist(at) {
		return fmt.Errorf("%s has the Raft log of a node, but the data directory %s has no node: name that node's data directory, or, for a new node, another directory for the log", at, data)
	}
	if _, err := os.Stat(filepath.Join(data, layout.Database)); errors.Is(err, fs.ErrNotExist) && wal.Exist(parent) {
		return hints.EtcdWAL.Errorf("%s has the write-ahead log of an etcd whose data is not in %s", parent, data)
	}
	if err := os.Remove(at); err != nil && !errors.Is(err, fs.ErrNotExist) { // it must be empty: etcd's WAL takes its place
		return err
	}
	for _, made := range []string{parent, dir} {
		if err := os.MkdirAll(made, 0o700); err != nil {
			return err
		}
		if err := durable.Sync(filepath.Dir(made)); err != nil && !errors.Is(err, fs.ErrPermission) { // then it was there before
			return err
		}
	}
	return nil
}

// belongs makes sure that a WAL which was moved to at belongs to node id, and was the
// last one used with dir.
func belongs(dir, at string, id Identity) error {
	files, err := durable.Match(at, "*.wal")
	if err != nil {
		return err
	}
	f, err := os.Open(files[0])
	if err != nil {
		return err
	}
	defer f.Close()
	decoder, record := wal.NewDecoder(fileutil.NewFileReader(f)), new(walpb.Record)
	for record.GetType() != wal.MetadataType {
		if err := decoder.Decode(record); err != nil {
			return corrupt(err)
		}
		if record.GetType() == wal.CrcType {
			decoder.UpdateCRC(record.GetCrc())
		}
	}
	var found Identity
	if err := json.Unmarshal(record.Data, &found); err != nil || found != id {
		return fmt.Errorf("%s belongs to another node, %s, and this is node %x of cluster %x", at, record.Data, id.Node, id.Cluster)
	}
	_, err = paired(dir, at)
	return err
}

// paired makes sure that the WAL at a place was last used with dir, and returns the
// pairing that dir has.
func paired(dir, at string) (pairing, error) {
	inLog, err := readPairing(at)
	if err != nil {
		return inLog, err
	}
	inData, err := readPairing(dir)
	if err == nil && inLog.Number != inData.Number && inLog.Before != inData.Number {
		err = hints.WrongCopy.Errorf("the Raft log %s and the data directory %s do not belong together: one of them is an older copy",
			at, filepath.Dir(dir))
	}
	return inData, err
}

// pair makes sure that the WAL, if it is or was elsewhere, belongs to dir. It gives
// both a new number, so that earlier copies of either no longer fit.
func pair(dir string) error {
	at, elsewhere := walOf(dir)
	now, err := paired(dir, at)
	if err != nil || !elsewhere && now.Number == "" {
		return err
	}
	if err := unused(at); err != nil {
		return err
	}
	next, err := nextPairing(dir, now.Number)
	if err == nil {
		err = next.write(at)
	}
	if err == nil {
		err = next.write(dir)
	}
	if space.IsFull(err) { // they go together as they are, and a start may be what makes room
		return nil
	}
	return err
}

// unused makes sure that no other process has the WAL open: a copy of the data directory
// leads to the same one.
func unused(at string) error {
	files, err := durable.Match(at, "*.wal")
	if err != nil || len(files) == 0 {
		return err
	}
	lock, err := fileutil.TryLockFile(files[len(files)-1], os.O_WRONLY, fileutil.PrivateFileMode)
	if errors.Is(err, fileutil.ErrLocked) {
		return fmt.Errorf("the Raft log %s is in use by another process: %w", at, err)
	}
	if err != nil {
		return err
	}
	return lock.Close()
}

// makeWAL makes the WAL of a new node.
func makeWAL(dir string, metadata []byte) error {
	at, elsewhere := walOf(dir)
	if !elsewhere {
		w, err := createWAL(at, metadata)
		if err != nil {
			return err
		}
		return w.Close()
	}
	first, err := nextPairing(dir, "")
	if err != nil {
		return err
	}
	next := at + ".next"
	if err := first.write(dir); err != nil {
		return err
	}
	if err := os.RemoveAll(next); err != nil {
		return err
	}
	w, err := createWAL(next, metadata)
	if err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	if err := first.write(next); err != nil {
		return err
	}
	return errors.Join(os.Rename(next, at), durable.Sync(filepath.Dir(at)))
}

// ownWAL returns where the WAL of dir is, and whether it is elsewhere and belongs to dir,
// not to the data directory of which this one is a copy.
func ownWAL(dir string) (at string, own bool, err error) {
	at, elsewhere := walOf(dir)
	if !elsewhere || !wal.Exist(at) {
		return at, false, nil
	}
	self, err := nextPairing(dir, "")
	if err != nil {
		return at, false, err
	}
	inLog, unreadable := readPairing(at)
	_, other := paired(dir, at)
	return at, unreadable == nil && other == nil && inLog.Data == self.Data, nil
}

// removeWAL removes the WAL of dir if it is elsewhere and its own.
func removeWAL(dir string) error {
	at, own, err := ownWAL(dir)
	if !own {
		return err
	}
	if err := unused(at); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(at), os.RemoveAll(at+".next"), os.RemoveAll(at+".old"), durable.Sync(filepath.Dir(at)))
}
