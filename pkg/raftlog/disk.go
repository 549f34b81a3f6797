package raftlog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/space"
)

// The state of a new cluster, the same on all of its first nodes, is a mark at
// this index and term: the entries begin after it.
const firstIndex, firstTerm = 1, 1

// segmentBytes is the size of a file of the WAL, which is allocated whole, and
// written anew at each start: a few times what is kept of the Raft log.
const segmentBytes = 16 << 20

// useSegmentSize precedes each use of a WAL. The size is a global of etcd's package, so a program that
// only imports this one, or has chosen a size itself, keeps its own.
var useSegmentSize = sync.OnceFunc(func() {
	if wal.SegmentSizeBytes == etcdSegmentBytes {
		wal.SegmentSizeBytes = segmentBytes
	}
})

var etcdSegmentBytes = wal.SegmentSizeBytes

// disk is the Raft log. etcd's WAL makes it durable. Memory, where raft reads it, has
// the entries since the mark before last.
type disk struct {
	dir      string       // leads to the WAL, and holds the members as of the newest mark
	metadata []byte       // what the WAL says of this node
	space    *space.Watch // nil: nobody watches it
	mem      *raft.MemoryStorage

	walMu sync.Mutex
	wal   *wal.WAL // walMu, once it is open; nil: a write has closed it, and waits for space
	torn  bool     // walMu; the WAL was replaced, or a write has found no space and may have left a part
	from  uint64   // walMu; the mark from which the WAL was opened after that

	starved atomic.Bool           // a write waits for space
	relieve func(context.Context) // meanwhile removes files that are not needed
	missed  func()                // reports that a write found no space

	committed atomic.Uint64      // newest commit index in the WAL
	change    atomic.Uint64      // index of the newest membership change in the WAL; see commit.go
	synced    *progress          // a commit index that is durable, at least that of each committed change
	marked    uint64             // index of the newest mark; belongs to the holder of Log's applying
	applied   uint64             // an entry that the database had when it was opened; 0 if not known
	members   Members            // as of the newest mark when it was opened
	begun     *eventlog.Position // of a database with all up to that mark; nil if not known
	reached   *eventlog.Position // of one with all that the WAL had then; nil if not known
}

// walDir is where the WAL is found; it may be a link (waldir.go).
func (d *disk) walDir() string { return filepath.Join(d.dir, layout.WAL) }

// DiskBytes returns how much room the Raft log takes on the disk. What it will be
// written to next is counted: WAL files have their size from the beginning.
func (l *Log) DiskBytes() (bytes int64) {
	entries, _ := os.ReadDir(l.node.disk.walDir()) // as far as it can be read: this is for metrics
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			bytes += info.Size()
		}
	}
	return bytes
}

// openDisk opens the Raft log in dir. If there is none, it is made, with members
// as those of a new cluster.
func openDisk(dir string, id Identity, members Members) (*disk, error) {
	metadata, err := json.Marshal(id)
	if err != nil {
		return nil, err
	}
	d := &disk{dir: dir, metadata: metadata, relieve: func(context.Context) {}, mem: raft.NewMemoryStorage()}
	d.missed = func() { d.space.Missed() }
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	known, err := id.check(dir)
	if err != nil {
		return nil, fmt.Errorf("the Raft log %s: %w", dir, err)
	}
	if !wal.Exist(d.walDir()) {
		if known {
			at, _ := walOf(dir)
			return nil, lostWAL(at)
		}
		if err := makeWAL(dir, metadata); err != nil {
			return nil, fmt.Errorf("create the Raft log %s: %w", dir, err)
		}
	}
	if err := pair(dir); err != nil {
		return nil, err
	}
	if !known { // only now: a node that has an identity, and no WAL, has lost it
		if err := id.write(dir); err != nil {
			return nil, err
		}
	}
	if err := d.open(members); err != nil {
		err = errors.Join(err, d.closeWAL())
		return nil, fmt.Errorf("open the Raft log %s: %w", dir, err)
	}
	return d, nil
}

func (d *disk) open(members Members) (err error) {
	defer recovered(&err)
	mark, state, entries, err := d.openWAL()
	if err != nil {
		return err
	}
	// The log is new, or an earlier start was cut off while it made the log. A joining
	// node has nothing until it gets a snapshot.
	if mark.GetIndex() == 0 && len(members.Members) > 0 && state.GetTerm() <= firstTerm && len(entries) == 0 {
		if mark, state, err = d.bootstrap(members); err != nil {
			return err
		}
	}
	if repaired, changed := repairState(state, entries); changed {
		state = repaired
		if err := errors.Join(d.wal.Save(state, nil), d.wal.Sync()); err != nil {
			return err
		}
	}
	if mark.GetIndex() > 0 {
		file, err := readMark(d.dir, mark.GetIndex())
		if err != nil {
			return err
		}
		d.members, d.begun = file.Members, file.Position
		if d.reached, err = reach(file.Position, entries); err != nil {
			return err
		}
	}
	return d.fill(mark, state, entries)
}

// openWAL opens the WAL, to be written, and reads it from the newest mark on.
//
// A power cut may leave a torn record at the end. It was not acknowledged, and is cut
// off. Damage elsewhere stops the start: see checkEnd.
func (d *disk) openWAL() (mark *walpb.Snapshot, state *raftpb.HardState, entries []*raftpb.Entry, err error) {
	if err := d.rewrite(); err != nil {
		return nil, nil, nil, err
	}
	if err := checkEnd(d.walDir()); err != nil {
		return nil, nil, nil, corrupt(err)
	}
	useSegmentSize()
	for cut := false; ; cut = true {
		if mark, err = d.newestMark(); err == nil {
			d.wal, err = wal.Open(zap.NewNop(), d.walDir(), mark)
		}
		var metadata []byte
		if err == nil {
			metadata, state, entries, err = d.wal.ReadAll()
		}
		switch {
		case err == nil && string(metadata) != string(d.metadata):
			return nil, nil, nil, fmt.Errorf("it belongs to another node, %s, and this is %s", metadata, d.metadata)
		case err == nil:
			return mark, state, dropOverwritten(mark, state, entries), nil
		case !errors.Is(err, io.ErrUnexpectedEOF) || cut:
			return nil, nil, nil, corrupt(err)
		}
		if err := d.closeWAL(); err != nil {
			return nil, nil, nil, err
		}
		if err := d.cutTorn(); err != nil {
			return nil, nil, nil, fmt.Errorf("its damaged end could not be cut off: %w", corrupt(err))
		}
	}
}

// dropOverwritten returns the entries that really follow mark. An entry replaces all from
// its index on, but ReadAll skips entries up to the mark, and so returns what they have
// replaced if the log ends at the mark. The node would then vote with too old a last term.
// Terms never fall along a log, which gives such entries away. (Replaced entries with a
// higher term do no harm: a majority has a still higher one, or the mark could not be
// committed.)
func dropOverwritten(mark *walpb.Snapshot, state *raftpb.HardState, entries []*raftpb.Entry) []*raftpb.Entry {
	if len(entries) > 0 && entries[0].GetTerm() < mark.GetTerm() && state.GetCommit() <= mark.GetIndex() {
		return nil
	}
	return entries
}

// closeWAL closes the WAL if it is open.
func (d *disk) closeWAL() error {
	if d.wal == nil {
		return nil
	}
	if err := d.wal.Close(); err != nil {
		return err
	}
	d.wal = nil
	return nil
}

// cutTorn writes zeros over everything after the last whole record of the newest file.
// The file keeps its size, and so its space on the disk. (etcd's Repair copies the
// file, and then truncates it. A full disk has no room for the copy, nor for the file
// to grow again.)
func (d *disk) cutTorn() error {
	files, err := durable.Match(d.walDir(), "*.wal") // in order of their age
	if err != nil || len(files) == 0 {
		return errors.Join(err, errors.New("it has no file"))
	}
	f, err := os.OpenFile(files[len(files)-1], os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	decoder, record := wal.NewDecoder(fileutil.NewFileReader(f)), new(walpb.Record)
	for whole := int64(0); ; whole = decoder.LastOffset() {
		err := decoder.Decode(record)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, io.ErrUnexpectedEOF):
			return errors.Join(clearFrom(f, whole), f.Sync())
		case err != nil:
			return err
		case record.GetType() == wal.CrcType:
			if crc := decoder.LastCRC(); crc != 0 && record.Validate(crc) != nil {
				return wal.ErrCRCMismatch
			}
			decoder.UpdateCRC(record.GetCrc())
		}
	}
}

// clearFrom writes zeros from offset to the end of f.
func clearFrom(f *os.File, offset int64) error {
	info, err := f.Stat()
	zeros := make([]byte, 1<<20)
	for err == nil && offset < info.Size() {
		var n int
		n, err = f.WriteAt(zeros[:min(int64(len(zeros)), info.Size()-offset)], offset)
		offset += int64(n)
	}
	return err
}

// rewrite writes the WAL anew before the node trusts it. If an fsync has failed, or the
// process was killed before it, the node may read what is not on the disk, and would
// take it for durable.
func (d *disk) rewrite() error {
	files, err := durable.Match(d.walDir(), "*.wal")
	for _, file := range files {
		err = errors.Join(err, durable.Rewrite(file))
	}
	if at, elsewhere := walOf(d.dir); elsewhere {
		err = errors.Join(err, durable.Sync(filepath.Dir(at)))
	}
	return errors.Join(err, durable.Sync(d.walDir()), durable.Sync(d.dir))
}

// newestMark returns where to read from.
func (d *disk) newestMark() (*walpb.Snapshot, error) {
	marks, err := wal.ValidSnapshotEntries(zap.NewNop(), d.walDir())
	if err != nil {
		return nil, err
	}
	if len(marks) == 0 {
		return nil, errors.New("it has no mark to begin from")
	}
	return marks[len(marks)-1], nil
}

// bootstrap writes the state of a new cluster.
func (d *disk) bootstrap(members Members) (*walpb.Snapshot, *raftpb.HardState, error) {
	begin := markFile{Members: members}
	if len(members.Members) > 1 {
		begin.Position = new(eventlog.Position(0)) // a node alone may have data
	}
	if err := begin.write(d.dir, firstIndex); err != nil {
		return nil, nil, err
	}
	state := &raftpb.HardState{Term: new(uint64(firstTerm)), Vote: new(uint64(0)), Commit: new(uint64(firstIndex))}
	if err := d.wal.Save(state, nil); err != nil {
		return nil, nil, err
	}
	mark := &walpb.Snapshot{
		Index:     new(uint64(firstIndex)),
		Term:      new(uint64(firstTerm)),
		ConfState: raftpb.EnsureConfState(&raftpb.ConfState{Voters: members.ids(false), Learners: members.ids(true)}),
	}
	return mark, state, d.wal.SaveSnapshot(mark)
}

// fill makes what the WAL holds known to raft.
func (d *disk) fill(mark *walpb.Snapshot, state *raftpb.HardState, entries []*raftpb.Entry) error {
	if err := d.mem.ApplySnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: mark.Index, Term: mark.Term, ConfState: mark.ConfState,
	}}); err != nil {
		return err
	}
	if err := d.mem.SetHardState(state); err != nil {
		return err
	}
	d.committed.Store(state.GetCommit())
	d.synced = newProgress(state.GetCommit())
	d.noteChanges(entries)
	d.marked = mark.GetIndex()
	return d.mem.Append(entries)
}

// save makes the term, the vote and the entries in m durable. While there is no space
// it waits, until ctx ends. After any other error nobody knows what is durable.
func (d *disk) save(ctx context.Context, m *raftpb.Message) error {
	if !raft.IsEmptySnap(m.Snapshot) {
		return errors.New("a Raft message has a snapshot, which no node sends that way")
	}
	state := &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
	d.noteChanges(m.Entries)
	sync := d.commitsChange(state)
	if err := d.write(ctx, state, m.Entries, sync); err != nil {
		return err
	}
	if err := d.mem.Append(m.Entries); err != nil { // before the commit index: see lastCommitted
		return err
	}
	if !raft.IsEmptyHardState(state) {
		if err := d.mem.SetHardState(state); err != nil {
			return err
		}
		d.committed.Store(state.GetCommit())
	}
	if sync {
		d.synced.advance(state.GetCommit())
	}
	return nil
}

// mark notes that a restart of this node needs nothing up to m, and removes the files
// before it. It returns false, to be called again later, if there is no space, or if
// the WAL does not know yet that m is committed: a restart would not find such a mark.
func (d *disk) mark(m mark) (bool, error) {
	if m.index > d.committed.Load() {
		return false, nil
	}
	d.walMu.Lock()
	defer d.walMu.Unlock()
	if d.torn {
		return false, nil
	}
	if m.index < d.from { // the WAL does not hold the files before that one any more
		return true, nil
	}
	err := (markFile{Members: m.members, Position: &m.position}).write(d.dir, m.index)
	for space.IsFull(err) && d.space.GiveUp() { // it is little, and files of the WAL go for it
		err = (markFile{Members: m.members, Position: &m.position}).write(d.dir, m.index)
	}
	if err == nil {
		err = d.wal.SaveSnapshot(&walpb.Snapshot{Index: &m.index, Term: &m.term, ConfState: m.conf})
		d.torn = space.IsFull(err)
	}
	if space.IsFull(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if err := removeMarks(d.dir, m.index); err != nil {
		return false, err
	}
	if _, err := d.mem.CreateSnapshot(m.index, m.conf, nil); err != nil && !errors.Is(err, raft.ErrSnapOutOfDate) { // forgetKnown was further
		return false, err
	}
	d.marked = m.index
	if err := d.wal.ReleaseLockTo(m.index); err != nil {
		return false, err
	}
	return true, d.removeReleased()
}

// removeReleased removes the files of the WAL that it has given up.
func (d *disk) removeReleased() error {
	names, err := fileutil.ReadDir(d.walDir()) // in order of their age
	if err != nil {
		return err
	}
	for _, name := range names {
		if !strings.HasSuffix(name, ".wal") {
			continue
		}
		path := filepath.Join(d.walDir(), name)
		lock, err := fileutil.TryLockFile(path, os.O_WRONLY, fileutil.PrivateFileMode)
		if errors.Is(err, fileutil.ErrLocked) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := errors.Join(os.Remove(path), lock.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (d *disk) close() error {
	d.walMu.Lock()
	defer d.walMu.Unlock()
	return d.closeWAL()
}

// corrupt reports every error of reading the WAL as damage, except those of the
// operating system.
func corrupt(err error) error {
	if _, ok := errors.AsType[syscall.Errno](err); ok || errors.Is(err, fileutil.ErrLocked) {
		return err
	}
	return fmt.Errorf("%w: %w", eventlog.ErrCorrupt, err)
}

// recovered turns a panic of the WAL's package into an error. It panics if the kind of
// a record is damaged, which no checksum covers.
func recovered(err *error) {
	switch p := recover().(type) {
	case nil:
	case string:
		*err = fmt.Errorf("%w: %s", eventlog.ErrCorrupt, p)
	default:
		panic(p)
	}
}
