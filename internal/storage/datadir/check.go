package datadir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/check"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// The kinds of findings that only a data directory has.
const (
	KindFile    check.Kind = "file"    // SQLite reports that the file is damaged
	KindWAL     check.Kind = "wal"     // SQLite's write-ahead log
	KindJournal check.Kind = "journal" // the newest batches of a server that was killed
	KindRaft    check.Kind = "raft"    // the Raft log of a cluster node

	kindRetired check.Kind = "retired" // a cluster node that has stopped for good
)

// Check implements driver.Offline. It checks the database and, for a cluster node, the
// Raft log.
func (p Place) Check(ctx context.Context, progress check.Progress) (*check.Report, error) {
	r, err := inspect(ctx, string(p), progress)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, noDatabase(string(p))
	case errors.Is(err, sqlite.ErrLocked):
		return nil, fmt.Errorf("%w: stop that process first", err)
	}
	return r, durable.Explain(err, string(p))
}

// noDatabase returns the error for a directory without a database.
func noDatabase(dir string) error {
	if served(dir) {
		return fmt.Errorf("%s is missing, but the other files show that the directory has had data: put the database back, or see docs/damage.md", filepath.Join(dir, layout.Database))
	}
	return fmt.Errorf("%s is not a data directory of keelson: it has no %s", dir, layout.Database)
}

func inspect(ctx context.Context, dir string, progress check.Progress) (*check.Report, error) {
	c := checker{Checker: check.New("sqlite", progress), path: filepath.Join(dir, layout.Database)}
	_, node, idErr := raftlog.Identify(dir)
	if denied(idErr) {
		return nil, idErr
	}
	c.node = node || idErr != nil
	c.Advice = c.advice
	if errors.Is(idErr, layout.ErrRestoring) {
		c.Advice = func(check.Kind) string { return "run the restore again" }
		c.Found(KindFile, layout.NodeMarker, "a restore into this directory was interrupted")
		return &c.Report, nil
	}
	defer c.distrustCounts()
	in, err := sqlite.Inspect(dir)
	if errors.Is(err, eventlog.ErrCorrupt) {
		c.Damaged(KindFile, layout.Database, err)
		c.withdrawRepair(false)
		return &c.Report, nil
	}
	if err != nil {
		return nil, err
	}
	position, err := c.database(ctx, in)
	if err == nil && c.node {
		c.Driver = "sqlite, a node of a cluster"
		err = c.raft(dir, position, in.ClusterID())
	}
	err = errors.Join(err, in.Close(), ctx.Err())
	c.withdrawRepair(true)
	for _, pattern := range []string{layout.Repair, layout.BeforeRepair + "*.partial"} {
		left, _ := durable.Match(dir, pattern) // the data does not depend on them
		for _, path := range left {
			c.Note("an interrupted repair has left %s, which may contain all Secrets; keelson does not need it, so you can delete it", path)
		}
	}
	return &c.Report, err
}

// denied reports whether err comes from a file's owner or mode, which says nothing about the data.
func denied(err error) bool { return errors.Is(err, fs.ErrPermission) }

// distrustCounts warns against comparing nodes by numbers that omit what could not be read.
func (c *checker) distrustCounts() {
	if c.node && slices.ContainsFunc(c.Findings, func(f check.Finding) bool {
		return f.Kind == KindFile || f.Kind == check.KindRead || f.Kind == check.KindHeader || f.Kind == check.KindMissing
	}) {
		c.Note("the counts and the revision may be too low because of the damage: do not compare them with another node's")
	}
}

// checker checks a data directory.
type checker struct {
	*check.Checker
	path string // of the database
	node bool   // of a cluster

	batch check.Row // the row that begins the newest batch, without its value
}

// advice returns what to do about a finding. It covers cluster nodes, whose data other
// nodes also have, and what keelson repair handles.
func (c *checker) advice(kind check.Kind) string {
	repair := hints.RepairCommand(c.path)
	switch {
	case kind == check.KindAlarm, c.node && kind == check.KindColumn:
		return ""
	case kind == kindRetired:
		return `keep this data directory, and follow "Conflicting Raft logs" in docs/cluster-recovery.md`
	case c.node:
		return "while a majority of the cluster is healthy, remove this node from the cluster and add it again with an empty data directory: it then gets the data of the other nodes; otherwise, or if it is the only node, keep its directory, and see the options that this prints: " + repair
	case kind == check.KindLease, kind == check.KindAuth:
		return ""
	case kind == check.KindValue:
		return "reading this version fails, and so do backups; a repair may restore the value, so preview it with --dry-run, and then run: " + repair +
			"; if it cannot restore the value, you can instead write or delete the key if it is the newest one, and then compact the current revision"
	case kind == check.KindHeader:
		return "if only one bit or a login is damaged, this recovers the data: " + repair + "; if it fails, restore a backup"
	case kind == KindWAL, kind == KindJournal:
		return hints.RepairAdvice(c.path)
	case kind == KindFile, kind == check.KindColumn, kind == check.KindBatch:
		return "to recover what is intact, run: " + repair
	}
	return ""
}

const restoreAdvice = "there is nothing to repair from: restore a backup (docs/restore.md)"

// emptied reports whether the database at path is an empty file, and no WAL has pages of it.
func emptied(path string) bool {
	db, err := os.Stat(path)
	if err != nil || db.Size() > 0 {
		return false
	}
	wal, err := os.Stat(path + "-wal")
	return errors.Is(err, fs.ErrNotExist) || err == nil && wal.Size() == 0
}

// withdrawRepair replaces the advice to repair if a repair is certain to fail: the header or
// records are lost, and no WAL has other versions of their pages. opened says whether SQLite
// could open the database.
func (c *checker) withdrawRepair(opened bool) {
	if wal, err := os.Stat(c.path + "-wal"); c.node || err == nil && wal.Size() > 0 {
		return
	}
	f, err := os.Open(c.path)
	if err != nil {
		return
	}
	defer f.Close()
	var start [100]byte
	n, _ := f.ReadAt(start[:], 0) // n says enough
	sound := sqlitefile.SoundHeader([72]byte(start[:]))
	wrong := sqlitefile.Differ(sound[:], start[:]) // a repair corrects one byte
	lost := !opened && (n < len(start) || wrong > 1) || wrong != 1 && slices.ContainsFunc(c.Findings, func(f check.Finding) bool {
		return f.Kind == check.KindRead || f.Kind == check.KindMissing || f.Kind == check.KindCounters
	})
	if !lost || strings.HasPrefix(string(start[:]), sqlitefile.Repairing) {
		return
	}
	for i, f := range c.Findings {
		if c.advice(f.Kind) != "" { // for a single server, that is always a repair
			c.Findings[i].Advice = restoreAdvice
		}
	}
}

// database returns the position of the newest record.
func (c *checker) database(ctx context.Context, in *sqlite.Inspector) (eventlog.Position, error) {
	if !c.node { // a node's may be torn: the Raft log has what is missing
		err := in.CheckWAL()
		if errors.Is(err, eventlog.ErrCorrupt) {
			// SQLite would show old pages of the WAL over newer ones of the database.
			c.Damaged(KindWAL, layout.Database+"-wal", err)
			c.Note("the records were not read, because they depend on the write-ahead log; repair with --dry-run shows what can be recovered. Do not open the database with sqlite3 first: it can discard the frames that repair needs")
			return 0, nil
		}
		if err != nil {
			return 0, err
		}
	} else if err := in.CheckWAL(); denied(err) {
		return 0, err
	} else if errors.Is(err, eventlog.ErrCorrupt) {
		c.Note("%s-wal is incomplete, as after a power cut: the counts and the revision omit writes that a start takes from the Raft log", layout.Database)
	}
	if err := in.CheckVacuum(); errors.Is(err, sqlite.ErrForeign) { // Integrity reports other errors
		c.Damaged(KindFile, layout.Database, err)
	}
	err := in.Integrity(ctx, check.MaxFindings+1, func(text string) { c.Found(KindFile, layout.Database, "%s", text) })
	if ctx.Err() != nil {
		return 0, ctx.Err()
	}
	if err != nil && c.Count() == 0 {
		c.Damaged(KindFile, layout.Database, err)
	}
	var k check.Counters
	if k.Floor, k.Deleted, k.Revision, err = in.Kept(); err != nil {
		c.Damaged(check.KindCounters, "kept", err)
	}
	newest, err := in.Newest()
	if err != nil {
		newest = check.Unknown
	}
	rows, err := c.Check(ctx, database{in, &c.batch}, newest, k)
	if err != nil {
		return 0, err
	}
	if k.Deleted > 0 && rows.Compaction <= k.Floor && rows.Unread == 0 {
		c.Found(check.KindCompact, "kept", "records are deleted up to %d, but the newest compaction is record %d", k.Floor, rows.Compaction)
	}
	if rows.Unread == 0 { // else it is not known where the database ends
		err = c.journal(in, rows.Position)
	}
	return rows.Position, err
}

// journal checks the batches that the database does not have yet. The next start checks
// their content.
func (c *checker) journal(in *sqlite.Inspector, position eventlog.Position) error {
	if _, err := os.Stat(filepath.Join(filepath.Dir(c.path), layout.Lazy)); err == nil {
		c.Note("the server ran with --lazy-sync and did not stop normally: the next start recovers the unsynced writes, or else raises the revision")
	}
	batches, err := in.Journal(position)
	if c.node && errors.Is(err, sqlitefile.ErrMissing) { // its Raft log takes the journal's place
		return nil
	}
	if errors.Is(err, eventlog.ErrCorrupt) {
		c.Damaged(KindJournal, layout.Journal, err)
		return nil
	}
	if batches > 0 {
		c.Note("%s has the newest %d batches: the next start brings them to the database; the counts of records and keys omit them", layout.Journal, batches)
	}
	file, readErr := os.ReadFile(filepath.Join(filepath.Dir(c.path), layout.Journal))
	if err != nil || readErr != nil { // without err, there is no journal
		return err
	}
	j := sqlitefile.ParseJournal(file, position)
	for _, b := range j.Batches {
		for _, r := range b.Records {
			c.Revision = max(c.Revision, r.Revision.Main)
		}
	}
	if j.Torn {
		c.Note("the newest entry of %s is incomplete, and the next start drops it. After a crash or a power cut it was never acknowledged. Otherwise a write may be lost; so that its revision is not used again, run: %s",
			layout.Journal, hints.BumpCommand(c.path))
	}
	return nil
}

// database is a check.Source.
type database struct {
	*sqlite.Inspector
	batch *check.Row // see checker
}

// Rows implements check.Source.
func (d database) Rows(ctx context.Context, from int64, limit int, fn func(*check.Row)) error {
	return d.Inspector.Rows(ctx, from, limit, func(s *sqlite.Stored) error {
		if b := d.batch; s.Batch != nil {
			b.Seq, b.Header, b.Batch = s.Seq, append(b.Header[:0], s.Header...), append(b.Batch[:0], s.Batch...)
			b.Key = append(b.Key[:0], s.Key...)
		}
		fn(&check.Row{Row: s.Row, Revision: s.Revision})
		return nil
	})
}

// Damage implements check.Source.
func (database) Damage(err error) bool { return sqlite.Damage(err) }

// raft checks the Raft log in dir. position is that of the newest record in the database, and
// stored is its cluster ID, which clients and status see in place of the Raft log's.
func (c *checker) raft(dir string, position eventlog.Position, stored uint64) error {
	if c.Removed = layout.Inspect(dir).Removed; c.Removed {
		c.Note("the cluster has removed this node: do not start it again with this data directory. It lacks the cluster's later writes. If --force-new-cluster removed it, it may also have the only copy of earlier ones: keep the directory, and compare its last entry as in %q in docs/cluster-recovery.md", "When the majority is lost for good")
	}
	in, err := raftlog.Inspect(dir)
	if denied(err) {
		return err
	}
	if err != nil {
		c.Damaged(KindRaft, "raft", err)
		return nil
	}
	if in.Retired != nil {
		c.Found(kindRetired, "raft/retired", "%v", in.Retired)
	}
	c.ends(in, position)
	first := eventlog.Record{Seq: c.batch.Seq, Key: c.batch.Key}
	if _, err := eventlog.DecodeHeader(c.batch.Header, &first); err == nil && in.Contradicts(first.Position, c.batch.Batch) {
		c.Found(KindRaft, "raft", "the database and the Raft log have different writes at position %d: one of them comes from another cluster", first.Position)
	}
	if in.Truncated {
		c.Found(KindRaft, "raft", "%s", in.End)
	} else if in.End != "" {
		c.Note("%s", in.End)
	}
	if !in.HasOrigin && in.LastMembers > 1 {
		c.Note(`this node has no raft/origin, so it cannot tell its cluster from one that empty nodes have founded with the same IDs: see "Nodes that started empty" in docs/cluster-recovery.md`)
	}
	if in.Incarnation != nil {
		c.Note(`%v, so the other nodes may not notice if this node loses its data. No data is affected. `+
			`To get a new incarnation, follow "Replace the damaged node" in docs/cluster-recovery.md `+
			`while the others have a majority`, in.Incarnation)
	}
	if in.Forced {
		c.Note("%s", forcedNote(in))
	}
	c.Note("node %x of cluster %x, %d members, entries %d to %d, the last of term %d, committed up to %d",
		in.Node.Node, cmp.Or(stored, in.Node.Cluster), in.LastMembers, in.Mark, in.Last, in.LastTerm, in.Commit)
	return nil
}

// forcedNote says how a node of a forced cluster compares with the nodes that were left behind.
func forcedNote(in *raftlog.Inspection) string {
	if in.ForcedEntry == 0 {
		return "this node belongs to a cluster that was forced: compare its last entry only with nodes of that cluster, not with nodes that were left behind"
	}
	return fmt.Sprintf("this node was forced at entry %d of term %d: use these numbers, not its last entry, to compare it with nodes that were left behind; they have none of its later writes", in.ForcedEntry, in.ForcedTerm)
}

// ends compares the end of the database with the end of the Raft log.
func (c *checker) ends(in *raftlog.Inspection, position eventlog.Position) {
	to, err := in.LeadsTo(position)
	c.Incomplete = err != nil || to > position
	if in.Durable != nil && position < *in.Durable {
		c.Found(KindRaft, "raft", "the database ends at position %d, but the Raft log continues from position %d: this node has lost the records between them", position, *in.Durable)
	}
	if in.Reached != nil && position > *in.Reached {
		c.Found(KindRaft, "raft", "the end of the Raft log is lost: the log ends at position %d, but the database is at %d", *in.Reached, position)
	}
}
