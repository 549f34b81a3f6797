package raftlog

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/lazy"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// Inspection describes the Raft log of a node.
type Inspection struct {
	Node     Identity
	Mark     uint64 // index of the newest mark: where a restart reads from
	Last     uint64 // index of the last entry
	LastTerm uint64 // and its term
	Commit   uint64 // of what the node knows to be committed
	Members  int    // as of the mark

	// Revision is the newest in the entries after the mark, which the database may not have yet; 0 if they have none.
	Revision int64
	Written  time.Time // when that was written

	LastMembers int                  // as of the last entry
	LastPeers   []clusterspec.Member // those members

	// The database has everything up to Durable, and nothing after Reached,
	// which is where the log leads to; nil is not known.
	Durable, Reached *eventlog.Position

	// End describes an incomplete end of the newest file, or is empty. That is damage if
	// Truncated is set, and otherwise what a power cut leaves.
	End       string
	Truncated bool

	// HasOrigin says that the node can tell its cluster from another with the same IDs, or
	// will once it has applied its log.
	HasOrigin bool
	DataID    uint64 // see Log.DataID; 0 unless it is certain

	// Retired says why the node has stopped for good; nil if it has not.
	Retired error

	// Forced says that the node's cluster was forced. If this node was the forced one, ForcedEntry
	// and ForcedTerm are those of its last entry at that time; otherwise they are 0.
	Forced                  bool
	ForcedEntry, ForcedTerm uint64

	// Incarnation says why the node has no incarnation and will not get one; else it is nil.
	Incarnation error

	entries []*raftpb.Entry // after the mark
}

// Contradicts reports whether the database's batch id, at position at, cannot come from this
// Raft log: the log has batches for that position, and id is none of them.
func (in *Inspection) Contradicts(at eventlog.Position, id []byte) (others bool) {
	if in.Durable != nil && at <= *in.Durable { // its entry is before the mark
		return false
	}
	for _, e := range in.entries {
		if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
			continue
		}
		if batch, err := eventlog.DecodeBatch(e.Data); err == nil && batch.Position() == at {
			if bytes.HasPrefix(id, batch.ID[:]) {
				return false
			}
			others = true
		}
	}
	return others
}

// LeadsTo returns the position that a database at position from reaches once it has
// applied the Raft log.
func (in *Inspection) LeadsTo(from eventlog.Position) (eventlog.Position, error) {
	to, err := reach(&from, in.entries)
	if err != nil {
		return from, err
	}
	return *to, nil
}

// OnlyLazyAfter reports whether a database at position from lacks nothing but lease renewals,
// Events and the like.
func (in *Inspection) OnlyLazyAfter(from eventlog.Position) bool {
	for _, e := range in.entries {
		if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
			continue
		}
		if b, err := eventlog.DecodeBatch(e.Data); err != nil || b.Position() > from && !lazy.All(b.Records) {
			return false
		}
	}
	return true
}

// Inspect reads the Raft log in data directory dir, which no server has open;
// it changes nothing, not even a torn end. An eventlog.ErrCorrupt says what is
// damaged.
func Inspect(dir string) (_ *Inspection, err error) {
	defer recovered(&err)
	id, known, err := Identify(dir)
	if err != nil {
		return nil, err
	}
	if !known {
		return nil, fmt.Errorf("%s is not the data directory of a node of a cluster", dir)
	}
	in := &Inspection{Node: id}
	d := disk{dir: filepath.Join(dir, layout.Raft)}
	at, _ := walOf(d.dir)
	if !wal.Exist(at) {
		return nil, damaged(lostWAL(at))
	}
	if _, err := paired(d.dir, at); err != nil {
		return nil, damaged(err)
	}
	if err := checkEnd(d.walDir()); err != nil {
		return nil, damaged(err)
	}
	end := findRagged(d.walDir())
	in.End, in.Truncated = end.String(), end.truncated
	mark, err := d.newestMark()
	if err != nil {
		return nil, damaged(err)
	}
	in.HasOrigin, in.Retired = readOrigin(d.dir) != "" || mark.GetIndex() == firstIndex, checkRetired(dir)
	in.readForced(d.dir)
	if data, certain := dataID(id.Cluster, readOrigin(d.dir)); certain {
		in.DataID = data
	}
	_, in.Incarnation = needsIncarnation(d.dir, id.Node)
	w, err := wal.OpenForRead(zap.NewNop(), d.walDir(), mark)
	if err != nil {
		return nil, damaged(err)
	}
	metadata, state, entries, err := w.ReadAll()
	_ = w.Close() // opened for reading it has nothing to close, and says so
	if err != nil {
		return nil, damaged(err)
	}
	var found Identity
	if err := json.Unmarshal(metadata, &found); err != nil || found != id {
		return nil, fmt.Errorf("%w: it belongs to another node, %s, and this is node %x of cluster %x", eventlog.ErrCorrupt, metadata, id.Node, id.Cluster)
	}
	entries = dropOverwritten(mark, state, entries)
	in.Mark, in.LastTerm, in.Commit, in.entries = mark.GetIndex(), mark.GetTerm(), state.GetCommit(), entries
	return in, errors.Join(in.readMark(d.dir, mark, entries), in.checkEntries(entries))
}

// damaged reports every error of reading the WAL as damage: no process writes to it
// meanwhile.
func damaged(err error) error { return fmt.Errorf("%w: the Raft log: %w", eventlog.ErrCorrupt, err) }

func (in *Inspection) readMark(dir string, mark *walpb.Snapshot, entries []*raftpb.Entry) error {
	if mark.GetIndex() == 0 {
		return nil // it has joined, and has no data yet
	}
	file, err := loadMark(dir, mark.GetIndex())
	if err != nil {
		return err
	}
	in.Members, in.Durable = len(file.Members.Members), file.Position
	for _, voter := range mark.GetConfState().GetVoters() {
		if _, known := file.Member(voter); !known && (file.Witness == nil || file.Witness.ID != voter) {
			return fmt.Errorf("%w: node %x votes as of entry %d, but is not in the member list", eventlog.ErrCorrupt, voter, mark.GetIndex())
		}
	}
	members, err := membersAfter(file.Members, entries)
	if err != nil {
		return err
	}
	in.LastMembers, in.LastPeers = len(members.Members), members.Members
	in.Reached, err = reach(file.Position, entries)
	return err
}

// checkEntries looks whether the entries after the mark are all there, and
// their batches whole.
func (in *Inspection) checkEntries(entries []*raftpb.Entry) error {
	in.Last = in.Mark
	for _, e := range entries {
		if e.GetIndex() != in.Last+1 {
			return fmt.Errorf("%w: entry %d of the Raft log follows entry %d", eventlog.ErrCorrupt, e.GetIndex(), in.Last)
		}
		in.Last, in.LastTerm = e.GetIndex(), e.GetTerm()
		if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
			continue
		}
		batch, err := eventlog.DecodeBatch(e.Data)
		if err != nil {
			return fmt.Errorf("entry %d of the Raft log: %w", e.GetIndex(), err)
		}
		for i := range batch.Records {
			in.Revision = max(in.Revision, batch.Records[i].Revision.Main)
			if at := batch.Records[i].Time; at != 0 {
				in.Written = time.Unix(at, 0)
			}
		}
	}
	if in.Commit > in.Last {
		return fmt.Errorf("%w: the Raft log has committed entries up to %d, but ends with entry %d", eventlog.ErrCorrupt, in.Commit, in.Last)
	}
	return nil
}
