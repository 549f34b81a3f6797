package raftlog

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

// A snapshot is the database as of an entry, for a node that is so far behind
// that the entries it lacks are not in memory any more:
//
//	magic, frame (snapshotHeader as JSON), frame (pages) …, empty frame, frame (snapshotMeta as JSON)
//
// A frame is its length (uvarint), a CRC-32C of it and all before it (4 bytes,
// big-endian), and its content. Pages are the number of the first one (uvarint), and as
// many as there are of the database's file; a page that comes again takes the place of
// the one before, since the database goes on while it is sent. Only the end of a
// snapshot says to which entry it belongs: it is not known before.
//
// Whoever receives one verifies each record by its own checksums before it takes
// the database, and that no page in use is in SQLite's list of free ones: what is
// damaged at the sender's goes no further. (What refers to a page, in the
// pointer maps, is not verified: SQLite notices when it moves the page.)
//
// A node that has received one whole puts it where Open looks for it and ends
// with ErrReplaced: opened again, it has that database and a Raft log that
// begins there. Every step of that can be repeated after a crash.

// ErrReplaced ends the log of a node that has received a snapshot. Opened
// again it goes on from there.
var ErrReplaced = eventlog.Sentinel("raft: the data was replaced by a snapshot", eventlog.ErrReplaced)

const (
	snapshotMagic = "keelson snapshot 2\n"
	maxFrame      = 16 << 20

	// receivingPrefix begins the names of directories of snapshots that are
	// not there whole.
	receivingPrefix = "receiving-"

	progressEvery = 10 * time.Second
)

// snapshotHeader describes a snapshot at its beginning.
type snapshotHeader struct {
	Cluster uint64 `json:"cluster"`
	Bytes   int64  `json:"bytes"` // of the database, about
}

// snapshotMeta describes it at its end.
type snapshotMeta struct {
	Pages   int64             `json:"pages"` // of the database
	Cluster uint64            `json:"cluster"`
	Index   uint64            `json:"index"`
	Term    uint64            `json:"term"`
	Conf    *raftpb.ConfState `json:"conf"`
	Members Members           `json:"members"`
	Head    eventlog.Head     `json:"head"`
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// frames writes frames.
type frames struct {
	w   io.Writer
	crc uint32
}

// write writes a frame whose content is in parts.
func (f *frames) write(parts ...[]byte) error {
	length := 0
	for _, part := range parts {
		f.crc = crc32.Update(f.crc, castagnoli, part)
		length += len(part)
	}
	head := binary.AppendUvarint(nil, uint64(length))
	head = binary.BigEndian.AppendUint32(head, f.crc)
	for _, part := range append([][]byte{head}, parts...) {
		if _, err := f.w.Write(part); err != nil {
			return err
		}
	}
	return nil
}

func (f *frames) writeJSON(v any) error {
	content, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return f.write(content)
}

// frameReader reads what frames wrote.
type frameReader struct {
	r   *bufio.Reader
	crc uint32
	buf []byte
}

// read returns the content of the next frame, until it is called again.
func (f *frameReader) read() ([]byte, error) {
	n, err := binary.ReadUvarint(f.r)
	if err != nil {
		return nil, cutOff(err)
	}
	var sum [4]byte
	if _, err := io.ReadFull(f.r, sum[:]); err != nil {
		return nil, cutOff(err)
	}
	if n > maxFrame {
		return nil, fmt.Errorf("%w: a part of the snapshot has an invalid size, %d bytes", eventlog.ErrCorrupt, n)
	}
	f.buf = slices.Grow(f.buf[:0], int(n))[:n]
	if _, err := io.ReadFull(f.r, f.buf); err != nil {
		return nil, cutOff(err)
	}
	f.crc = crc32.Update(f.crc, castagnoli, f.buf)
	if f.crc != binary.BigEndian.Uint32(sum[:]) {
		return nil, fmt.Errorf("%w: a checksum of the snapshot does not match", eventlog.ErrCorrupt)
	}
	return f.buf, nil
}

func cutOff(err error) error {
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("the snapshot was cut off: %w", err)
}

// snapshots are those that this node sends, any number, or receives, one at a time.
type snapshots struct {
	sending   atomic.Int32              // how many are under way
	sent      atomic.Pointer[time.Time] // when the last one was; nil: never
	receiving sync.Mutex                // held while one is received

	received, expected atomic.Int64 // bytes of that one; 0 if there is none
}

// WriteSnapshot writes the log as it is now, while it goes on.
func (l *Log) WriteSnapshot(ctx context.Context, w io.Writer) error {
	if err := l.check(); err != nil {
		return err
	}
	l.snapshots.sending.Add(1)
	defer func() {
		now := time.Now()
		l.snapshots.sent.Store(&now)
		l.snapshots.sending.Add(-1)
	}()
	c, err := l.local.Copy(ctx)
	if err != nil {
		return err
	}
	return errors.Join(l.writeSnapshot(ctx, c, w), c.Close())
}

func (l *Log) writeSnapshot(ctx context.Context, c *sqlite.Copy, w io.Writer) error {
	magic := l.Members().magic()
	if _, err := io.WriteString(w, magic); err != nil {
		return err
	}
	f := &frames{w: w}
	if err := f.writeJSON(snapshotHeader{Cluster: l.cluster, Bytes: c.Bytes()}); err != nil {
		return err
	}
	pages := func(first int64, content []byte) error {
		return f.write(binary.AppendUvarint(nil, uint64(first)), content)
	}
	if err := c.All(ctx, pages); err != nil {
		return err
	}
	meta, err := l.capture(ctx, c)
	if err != nil {
		return err
	}
	if meta.Members.magic() != magic {
		return errors.New("a witness was added or removed while the snapshot was sent")
	}
	if meta.Pages, err = c.Rest(ctx, pages); err != nil {
		return err
	}
	if err := f.write(); err != nil {
		return err
	}
	return f.writeJSON(meta)
}

// afterSnapshot is how long a node has to come back with a snapshot before the
// entries after it may go.
const afterSnapshot = 5 * time.Minute

// needEntries reports whether a node may need the entries of a while ago.
func (s *snapshots) needEntries() bool {
	sent := s.sent.Load()
	return s.sending.Load() > 0 || sent != nil && time.Since(*sent) < afterSnapshot
}

// capture makes c one of the database after the newest entry applied, and says
// what it is.
func (l *Log) capture(ctx context.Context, c *sqlite.Copy) (snapshotMeta, error) {
	if err := l.flush(ctx); err != nil { // so that little is left for which entries wait
		return snapshotMeta{}, err
	}
	l.applied.mu.Lock()
	defer l.applied.mu.Unlock()
	if err := l.flush(ctx); err != nil {
		return snapshotMeta{}, err
	}
	head, err := c.Freeze(ctx)
	if err != nil {
		return snapshotMeta{}, err
	}
	index, _ := l.applied.index.now()
	return snapshotMeta{Cluster: l.cluster, Index: index, Term: l.applied.term, Conf: l.applied.conf, Members: l.Members(), Head: head}, nil
}

// ReadSnapshot receives what another node's WriteSnapshot writes. When the snapshot is
// complete, and newer than what this node has, the log ends with ErrReplaced. A snapshot
// that the node does not need is discarded, and counts as received. An error leaves
// everything as it was.
func (l *Log) ReadSnapshot(ctx context.Context, r io.Reader) error {
	if err := l.check(); err != nil {
		return err
	}
	if !l.snapshots.receiving.TryLock() {
		return errors.New("another snapshot is being received")
	}
	defer l.snapshots.receiving.Unlock()
	defer l.snapshots.received.Store(0)
	defer l.snapshots.expected.Store(0)
	// A directory of its own: the call may outlive the log.
	dir, err := os.MkdirTemp(l.node.disk.dir, receivingPrefix)
	if err != nil {
		return err
	}
	meta, err := l.receive(ctx, dir, r)
	if err == nil {
		err = l.check()
	}
	if err != nil {
		return errors.Join(fmt.Errorf("receive a snapshot: %w", err), os.RemoveAll(dir))
	}
	final := filepath.Join(l.node.disk.dir, layout.Received)
	if err := discard(final); err != nil {
		return err
	}
	if err := errors.Join(os.Rename(dir, final), durable.Sync(l.node.disk.dir)); err != nil {
		return err
	}
	l.logger.WithField("entry", meta.Index).Info("received a snapshot")
	return l.replace(ctx, meta)
}

// receive makes a database of a snapshot in dir, durable, with what it says.
func (l *Log) receive(ctx context.Context, dir string, r io.Reader) (meta snapshotMeta, err error) {
	f := &frameReader{r: bufio.NewReader(r)}
	header, err := l.readHeader(f)
	if err != nil {
		return meta, err
	}
	if err := l.hasRoom(header.Bytes); err != nil {
		return meta, err
	}
	l.snapshots.expected.Store(header.Bytes)
	l.logger.WithField("bytes", header.Bytes).Info("receiving a snapshot")
	database, err := sqlite.NewReceiver(dir)
	if err != nil {
		return meta, err
	}
	if err := l.receivePages(ctx, database, f, header.Bytes); err != nil {
		return meta, errors.Join(err, database.Close())
	}
	content, err := f.read()
	if err == nil {
		err = decodeJSON(content, &meta)
	}
	if err != nil {
		return meta, errors.Join(err, database.Close())
	}
	if err := database.Finish(ctx, meta.Pages, meta.Head, l.logger); err != nil {
		return meta, err
	}
	return meta, durable.Write(filepath.Join(dir, "snapshot.json"), content)
}

// hasRoom makes sure that the disk has room for a snapshot of about so many bytes
// beside the present database, which stays until the snapshot is complete.
func (l *Log) hasRoom(bytes int64) error {
	if l.stuck() {
		return errStuck
	}
	return durable.CheckRoom(l.node.disk.dir, bytes, segmentBytes)
}

// readHeader reads what is before the pages.
func (l *Log) readHeader(f *frameReader) (header snapshotHeader, err error) {
	magic := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(f.r, magic); err != nil {
		return header, cutOff(err)
	}
	if !slices.Contains([]string{snapshotMagic, witnessMagic, nonvoterMagic, rosterMagic}, string(magic)) {
		return header, fmt.Errorf("it begins with %q, and this keelson expects %q: the other node may run another version", magic, snapshotMagic)
	}
	content, err := f.read()
	if err == nil {
		err = decodeJSON(content, &header)
	}
	if err == nil && header.Cluster != l.cluster {
		err = fmt.Errorf("it is a snapshot of cluster %x; this node belongs to %x", header.Cluster, l.cluster)
	}
	return header, err
}

func decodeJSON(content []byte, v any) error {
	if err := json.Unmarshal(content, v); err != nil {
		return fmt.Errorf("%w: %w", eventlog.ErrCorrupt, err)
	}
	return nil
}

// receivePages takes the pages of f, of about so many bytes in all, and says now
// and then how far it is.
func (l *Log) receivePages(ctx context.Context, database *sqlite.Receiver, f *frameReader, total int64) error {
	for said := time.Now(); ; {
		if err := ctx.Err(); err != nil {
			return err
		}
		frame, err := f.read()
		if err != nil || len(frame) == 0 {
			return err
		}
		first, n := binary.Uvarint(frame)
		if n <= 0 {
			return fmt.Errorf("%w: pages of the snapshot have no page number", eventlog.ErrCorrupt)
		}
		if err := database.Write(int64(first), frame[n:]); err != nil {
			return err
		}
		received := l.snapshots.received.Add(int64(len(frame) - n))
		if time.Since(said) > progressEvery {
			said = time.Now()
			l.logger.WithFields(logrus.Fields{"bytes": received, "of": total}).Info("receiving a snapshot")
		}
	}
}

// replace ends the log, so that the snapshot of meta takes its place, unless this node
// has as much. The node must not give up entries that it may have promised to keep;
// raft's own restore decides in the same way.
//
// A snapshot that is not needed is no error: after a failure the leader would send it
// again forever, and after a success it continues with the entries that follow.
func (l *Log) replace(ctx context.Context, meta snapshotMeta) error {
	needed := make(chan bool, 1)
	l.node.inputs.put(func(raw *raft.RawNode) {
		if l.node.disk.conflicts(meta.Index, meta.Term) {
			l.node.haltOnConflict(meta.Index, meta.Term)
			needed <- false
			return
		}
		term, err := l.node.disk.mem.Term(meta.Index)
		has := meta.Index <= raw.BasicStatus().GetCommit() || err == nil && term == meta.Term
		if !has {
			l.node.halted = ErrReplaced
		}
		needed <- !has
	})
	select {
	case replaced := <-needed:
		if replaced {
			return nil
		}
		l.logger.WithField("entry", meta.Index).Info("the snapshot is not needed: this node already has its entries")
		return discard(filepath.Join(l.node.disk.dir, layout.Received))
	case <-ctx.Done():
		return ctx.Err()
	case <-l.ended:
		return nil
	}
}

// installSnapshot puts the database of a snapshot that was received in place
// of the one in dir, and begins the Raft log anew after it. The state of the
// disk says after a crash how far that had come.
func installSnapshot(dir string, id Identity) error {
	raftDir := filepath.Join(dir, layout.Raft)
	parts, err := durable.Match(raftDir, receivingPrefix+"*")
	for _, part := range parts {
		err = errors.Join(err, os.RemoveAll(part))
	}
	if err != nil {
		return err
	}
	from := filepath.Join(raftDir, layout.Received)
	data, err := os.ReadFile(filepath.Join(from, "snapshot.json"))
	if errors.Is(err, fs.ErrNotExist) {
		return os.RemoveAll(from)
	}
	if err != nil {
		return err
	}
	var meta snapshotMeta
	if err := json.Unmarshal(data, &meta); err != nil {
		return fmt.Errorf("%w: %s: %w", eventlog.ErrCorrupt, from, err)
	}
	state, wanted, err := wantsSnapshot(raftDir, id, meta)
	if err == nil && wanted {
		if err = moveDatabase(from, dir); err == nil {
			err = checkDatabase(dir, meta.Head.Position)
		}
		if err == nil {
			err = renewWAL(raftDir, id, state, meta)
		}
	}
	if err != nil {
		return fmt.Errorf("install the snapshot %s: %w", from, err)
	}
	return discard(from)
}

// discard removes a snapshot, what says that it is whole first.
func discard(dir string) error {
	if err := os.Remove(filepath.Join(dir, "snapshot.json")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := durable.Sync(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(os.RemoveAll(dir), durable.Sync(filepath.Dir(dir)))
}

// wantsSnapshot reports whether the Raft log lacks what a snapshot has, as
// replace does, and returns its term and vote.
func wantsSnapshot(raftDir string, id Identity, meta snapshotMeta) (*raftpb.HardState, bool, error) {
	d, err := openDisk(raftDir, id, Members{})
	if err != nil {
		return nil, false, err
	}
	state, _, err := d.mem.InitialState()
	if err = errors.Join(err, d.close()); err != nil {
		return nil, false, err
	}
	term, err := d.mem.Term(meta.Index)
	return state, state.GetCommit() < meta.Index && (err != nil || term != meta.Term), nil
}

// moveDatabase puts the database of from into dir, unless that is done.
func moveDatabase(from, dir string) error {
	database := filepath.Join(from, layout.Database)
	if _, err := os.Stat(database); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := os.RemoveAll(filepath.Join(dir, layout.Purged)); err != nil { // the leader may not have erased its pages
		return err
	}
	for _, suffix := range []string{"-wal", "-shm", "-journal"} {
		if err := os.Remove(filepath.Join(dir, layout.Database+suffix)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := durable.Sync(dir); err != nil { // else the old -wal might come back beside the new database
		return err
	}
	if err := os.Rename(database, filepath.Join(dir, layout.Database)); err != nil {
		return err
	}
	return errors.Join(durable.Sync(dir), durable.Sync(from))
}

// checkDatabase makes sure that the database in dir is at position: the Raft log
// that it is to go with has nothing before it.
func checkDatabase(dir string, position eventlog.Position) error {
	ctx := context.Background()
	local, err := sqlite.Open(ctx, sqlite.Options{Dir: dir, Synchronous: sqlite.UnsafeLosesAcknowledgedWritesOnPowerCut})
	if err != nil {
		return err
	}
	head, err := local.Head(ctx)
	if err == nil && head != position {
		err = fmt.Errorf("%w: the database is at position %d, the snapshot at %d", eventlog.ErrCorrupt, head, position)
	}
	return errors.Join(err, local.Close())
}

// renewWAL makes a WAL that begins after a snapshot the node's, with the term
// and the vote of the one before.
func renewWAL(raftDir string, id Identity, state *raftpb.HardState, meta snapshotMeta, committed ...*raftpb.Entry) error {
	metadata, err := json.Marshal(id)
	if err != nil {
		return err
	}
	renewed := &raftpb.HardState{Term: new(state.GetTerm()), Vote: new(state.GetVote()), Commit: new(meta.Index + uint64(len(committed)))}
	if meta.Term > state.GetTerm() {
		renewed.Term, renewed.Vote = &meta.Term, new(uint64(0))
	}
	mark := markFile{Members: meta.Members}
	if meta.Head.Position > 0 { // else nothing is known of it
		mark.Position = &meta.Head.Position
	}
	if err := mark.write(raftDir, meta.Index); err != nil {
		return err
	}
	return replaceWAL(raftDir, metadata, &walpb.Snapshot{Index: &meta.Index, Term: &meta.Term, ConfState: meta.Conf}, renewed, committed)
}

// replaceWAL replaces a closed WAL with one that begins at mark. After eventlog.ErrFailed, only finishWAL
// makes one of them usable.
func replaceWAL(raftDir string, metadata []byte, mark *walpb.Snapshot, state *raftpb.HardState, entries []*raftpb.Entry) error {
	at, _ := walOf(raftDir)
	next := at + ".next"
	if err := os.RemoveAll(next); err != nil {
		return err
	}
	w, err := createWAL(next, metadata)
	if err != nil {
		return err
	}
	err = w.Save(state, nil)
	if err == nil {
		err = w.SaveSnapshot(mark)
	}
	if err == nil && len(entries) > 0 {
		err = w.Save(state, entries)
	}
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	if now, err := readPairing(at); err != nil {
		return err
	} else if now.Number != "" {
		if err := now.write(next); err != nil {
			return err
		}
	}
	if err := os.Rename(at, at+".old"); err != nil {
		return err
	}
	if err := finishWAL(raftDir); err != nil {
		return fmt.Errorf("%w: %w", eventlog.ErrFailed, err)
	}
	return nil
}

// finishWAL takes the new WAL into use once the old one is put aside.
func finishWAL(raftDir string) error {
	at, _ := walOf(raftDir)
	old := at + ".old"
	if _, err := os.Stat(old); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if !wal.Exist(at) {
		if err := os.Rename(at+".next", at); err != nil {
			return err
		}
	}
	if err := durable.Sync(filepath.Dir(at)); err != nil {
		return err
	}
	return os.RemoveAll(old)
}
