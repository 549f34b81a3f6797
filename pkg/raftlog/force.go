package raftlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sirupsen/logrus"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/writebehind"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

// forcedFormat stores the index and term of the last entry that a forced node had from its old cluster.
// Its later terms say nothing about the writes of that cluster.
const forcedFormat = "%d/%d"

// readForced fills in what dir, that of the Raft log, knows about forcing.
func (in *Inspection) readForced(dir string) {
	if _, err := fmt.Sscanf(readValue(filepath.Join(dir, layout.Forced)), forcedFormat, &in.ForcedEntry, &in.ForcedTerm); err != nil {
		in.ForcedEntry, in.ForcedTerm = 0, 0
	}
	in.Forced = in.ForcedEntry > 0 || strings.Contains(readOrigin(dir), forkMark)
}

// ForceNewCluster makes self, the node of opt, which nobody has open, the only member
// of its cluster, with everything that its Raft log has: the way out if a majority is
// lost for good, as etcd's --force-new-cluster. What the others had committed without
// this node's knowledge is lost. They must not be started again with their data. If the
// cluster had removed the node, its name and URLs are those in self.
//
// etcd keeps only entries that the node knows to be committed. keelson keeps all: the
// node does not sync that knowledge, so its disk may not say of an acknowledged write
// that it was committed. A write that was not acknowledged may stay, too, since its
// outcome is unknown.
func ForceNewCluster(ctx context.Context, opt Options, self clusterspec.Member) error {
	if err := opt.complete(); err != nil {
		return err
	}
	s, err := readStored(opt)
	if err != nil {
		return err
	}
	head, err := applyAlone(ctx, opt, s.disk, s.entries)
	if err != nil {
		return err
	}
	if r := findRagged(filepath.Join(s.disk.dir, layout.WAL)); r.truncated { // renewWAL removes the evidence
		opt.Logger.Warnf("%v. If other nodes have them, keep those nodes' data directories", r)
	}
	id, members, last := s.id, s.members, s.last
	if known, ok := members.Member(id.Node); ok { // else it was removed
		self = known
	}
	self.ID, self.Learner, self.Nonvoter = id.Node, false, false
	alone := Members{Members: []clusterspec.Member{self}, Removed: slices.DeleteFunc(slices.Clone(members.Removed), func(other uint64) bool { return other == id.Node })}
	alone.Roster = members.Roster
	var left []string // behind
	for _, m := range members.Members {
		if m.ID != id.Node {
			alone.Removed = append(alone.Removed, m.ID)
			left = append(left, formatID(m.ID))
		}
	}
	term, err := s.disk.mem.Term(last)
	if err != nil {
		return err
	}
	opt.Logger.WithFields(logrus.Fields{"entry": last, "term": term, "removed": left}).
		Warn("this node is now the only member of its cluster", hints.Forced)
	var raise []*raftpb.Entry // in the new log, so that no crash leaves the node alone at its old revision
	if len(left) > 0 && opt.ForcedBump > 0 {
		raise = append(raise, &raftpb.Entry{Index: new(last + 1), Term: &term, Data: eventlog.AppendBatch(nil, jump(head, opt.ForcedBump))})
	}
	s.fenceWitness(ctx, opt)
	err = renewWAL(s.disk.dir, id, s.state, snapshotMeta{
		Index: last, Term: term, Members: alone, Head: head,
		Conf: raftpb.EnsureConfState(&raftpb.ConfState{Voters: []uint64{id.Node}}),
	}, raise...)
	if err != nil {
		return err
	}
	if len(left) > 0 { // forcing the only member again must not hide where it left the old cluster
		if err := durable.Write(filepath.Join(s.disk.dir, layout.Forced), []byte(valueLine(fmt.Sprintf(forcedFormat, last, term)))); err != nil {
			return err
		}
	}
	// Not earlier: after a crash the node would shut out a cluster that it still belongs to.
	if err := forkOrigin(s.disk.dir); err != nil {
		return err
	}
	// No member is left that it could conflict with.
	return errors.Join(os.RemoveAll(filepath.Join(s.disk.dir, layout.Retired)), durable.Sync(s.disk.dir))
}

// jump returns the batch that raises the revision and compacts, as store.Raise does.
func jump(head eventlog.Head, by int64) *eventlog.Batch {
	raised, key, now := max(head.Revision, 1)+by, []byte(bump.Key), time.Now().Unix()
	records := []eventlog.Record{
		{Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: raised}, Key: key, Time: now, CreateRevision: raised, Version: 1},
		{Kind: eventlog.KindDelete, Revision: eventlog.Revision{Main: raised + 1}, Key: key, Time: now},
		{Kind: eventlog.KindCompact, Revision: eventlog.Revision{Main: raised + 1}},
	}
	for i := range records {
		records[i].Seq, records[i].Position = head.Seq+1+int64(i), head.Position+1
	}
	return &eventlog.Batch{ID: eventlog.NewBatchID(), Base: head.Position, Records: records}
}

// fenceTimeout limits how long forcing waits for the witness.
const fenceTimeout = 15 * time.Second

// fenceWitness keeps the other node from forming a majority with the witness. Forcing continues
// without that, because the witness may be lost as well.
func (s stored) fenceWitness(ctx context.Context, opt Options) {
	w := s.members.Witness
	if w == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	if err := witness.NewStore(opt.OpenWitness(w.Location), s.id.Cluster, w.ID).Fence(ctx, s.id.Node, s.state.GetTerm()); err != nil {
		opt.Logger.WithError(err).WithField("witness", w.Location).
			Warn("cannot revoke the witness's vote: make sure that the other node stays off, or it may accept writes that are lost later")
		return
	}
	opt.Logger.WithField("witness", w.Location).Info("revoked the witness's vote", hints.WitnessRevoked)
}

// StoredMembers returns the members that ForceNewCluster would find in the Raft log of the
// node of opt, which nobody has open.
func StoredMembers(opt Options) (Members, error) {
	s, err := readStored(opt)
	return s.members, err
}

// stored is the content of a closed Raft log.
type stored struct {
	id      Identity
	disk    *disk
	state   *raftpb.HardState
	entries []*raftpb.Entry // after the newest mark
	last    uint64          // index of the last entry
	members Members         // after all entries
}

func readStored(opt Options) (s stored, err error) {
	var known bool
	if s.id, known, err = Identify(opt.Dir); err != nil {
		return s, err
	}
	if !known {
		return s, fmt.Errorf("%s is not the data directory of a node of a cluster", opt.Dir)
	}
	if err := findWAL(opt, s.id); err != nil {
		return s, err
	}
	if err := installSnapshot(opt.Dir, s.id); err != nil {
		return s, err
	}
	if s.disk, err = openDisk(filepath.Join(opt.Dir, layout.Raft), s.id, Members{}); err != nil {
		return s, err
	}
	s.state, s.entries, s.last, err = s.disk.everything()
	if err == nil && s.last == 0 {
		err = errors.New("this node has joined and has no data yet")
	}
	if err = errors.Join(err, s.disk.close()); err != nil {
		return s, err
	}
	s.members, err = membersAfter(s.disk.members, s.entries)
	return s, err
}

// membersAfter applies the membership changes among entries to members.
func membersAfter(members Members, entries []*raftpb.Entry) (Members, error) {
	for _, e := range entries {
		if !isChange(e) {
			continue
		}
		cc, c, err := decodeChange(e)
		if err != nil {
			return members, fmt.Errorf("entry %d of the Raft log: %w", e.GetIndex(), err)
		}
		members, _ = members.after(cc.GetType(), c) // refused then as now
	}
	return members, nil
}

// everything returns the entries after the newest mark, the index of the last
// one, and the state they go to.
func (d *disk) everything() (state *raftpb.HardState, entries []*raftpb.Entry, last uint64, err error) {
	if state, _, err = d.mem.InitialState(); err != nil {
		return nil, nil, 0, err
	}
	if last, err = d.mem.LastIndex(); err != nil {
		return nil, nil, 0, err
	}
	first, err := d.mem.FirstIndex()
	if err != nil || first > last {
		return state, nil, last, err
	}
	entries, err = d.mem.Entries(first, last+1, 1<<62)
	return state, entries, last, err
}

// applyAlone writes entries, those of d, to the database, durably, and returns its head.
func applyAlone(ctx context.Context, opt Options, d *disk, entries []*raftpb.Entry) (eventlog.Head, error) {
	if err := cmp.Or(checkLostDatabase(opt.Dir), CheckDatabaseWAL(ctx, opt.Dir)); err != nil {
		return eventlog.Head{}, err
	}
	local, err := sqlite.Open(ctx, sqlite.Options{Dir: opt.Dir, Synchronous: sqlite.UnsafeLosesAcknowledgedWritesOnPowerCut, Logger: opt.Logger})
	if err != nil {
		return eventlog.Head{}, err
	}
	behind := writebehind.New(local, eventlog.Head{})
	head, err := behind.Load(ctx, func(*eventlog.Record) error { return nil })
	if err == nil {
		err = d.leadsTo(head.Position)
	}
	for _, e := range entries {
		if err != nil {
			break
		}
		if !isChange(e) && len(e.Data) > 0 {
			var batch *eventlog.Batch
			if batch, err = eventlog.DecodeBatch(e.Data); err == nil {
				_, err = behind.Add(e.Data, batch, false) // stale then as now
			}
		}
		if err != nil {
			err = fmt.Errorf("apply entry %d of the Raft log: %w", e.GetIndex(), err)
		}
	}
	if err == nil {
		err = behind.FlushPatiently(ctx)
	}
	if err == nil { // the only other copy goes
		err = local.Checkpoint(ctx)
	}
	return behind.Now(), errors.Join(err, local.Close())
}
