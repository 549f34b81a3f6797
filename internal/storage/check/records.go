package check

import (
	"bytes"
	"fmt"
	"regexp"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// maxRevision is the largest revision that an import makes. No server gets that far.
const maxRevision = 1 << 62

// records receives the rows in order of seq.
type records struct {
	*Checker
	counted Counters
	of      int64 // number of rows to come; 0: unknown

	n      int64 // rows
	bytes  int64 // bytes of headers, keys and values
	unread int   // ranges that could not be read
	prev   int64 // seq of the previous row
	at     int64 // seq of the last row that could be decoded
	pos    eventlog.Position
	floors bool // a row has the seq of the floor

	last   eventlog.Revision // of the last put or delete
	broken bool              // something between last and this row is missing or unknown

	compaction int64 // seq of the newest compaction
	compacted  int64

	index   *index
	newest  eventlog.Record // without key and value
	batchID []byte          // of the newest batch, or nil
}

func newRecords(c *Checker, k Counters) *records {
	r := &records{Checker: c, counted: k}
	r.index = newIndex(c, r)
	return r
}

func where(seq int64) string { return fmt.Sprintf("record %d", seq) }

func span(from, to int64) string {
	switch to {
	case from:
		return where(from)
	case Unknown:
		return fmt.Sprintf("records from %d on", from)
	}
	return fmt.Sprintf("records %d to %d", from, to)
}

// add checks the next row.
func (rs *records) add(r *Row) {
	rs.n++
	rs.bytes += r.Bytes()
	if rs.n%pageRows == 0 {
		rs.progress(rs.n, rs.of)
	}
	if r.Seq != rs.prev+1 {
		rs.broken = true
		if from := max(rs.prev, rs.counted.Floor) + 1; from < r.Seq {
			rs.missing(from, r.Seq-1)
		}
	}
	rs.prev = r.Seq
	rs.floors = rs.floors || r.Seq == rs.counted.Floor
	rec := eventlog.Record{Seq: r.Seq, Key: r.Key}
	h, err := eventlog.DecodeHeader(r.Header, &rec)
	if err != nil {
		rs.Found(KindHeader, where(r.Seq), "%s%s", problem(err), ofKey(r))
		rs.index.lost(r.Key)
		rs.broken = true
		return
	}
	rs.value(r, &rec, h)
	rs.columns(r, &rec)
	rs.position(r, &rec)
	rs.at, rs.pos = rec.Seq, rec.Position
	rs.newest = eventlog.Record{Seq: rec.Seq, Position: rec.Position}
	if rec.Kind == eventlog.KindPut || rec.Kind == eventlog.KindDelete {
		rs.order(&rec)
	}
	if rec.Kind == eventlog.KindCompact {
		rs.compaction = rec.Seq
		rs.compacted = max(rs.compacted, rec.Revision.Main)
	}
	rs.index.add(&rec)
}

// skip notes a range of rows that cannot be read.
func (rs *records) skip(from, to int64) {
	rs.Found(KindRead, span(from, to), "they cannot be read")
	rs.unread++
	rs.prev, rs.broken = to, true
}

// problem returns the text of an error without its sentinel.
func problem(err error) string {
	return advice.Detail(err, eventlog.ErrCorrupt)
}

var passwordHash = regexp.MustCompile(`\$2[a-z]?\$`) // bcrypt

// ofKey says to which key a record with a damaged header seems to belong. The key of a
// user's record contains stored password data, so it is not shown.
func ofKey(r *Row) string {
	switch {
	case len(r.Key) == 0:
		return ""
	case len(r.Header) > 1 && eventlog.Kind(r.Header[1]).IsAuth(), passwordHash.Match(r.Key): // the kind may be damaged
		return "; it seems to belong to a user or role"
	}
	return fmt.Sprintf("; it seems to belong to key %q", r.Key)
}

// missing notes that rows do not exist.
func (rs *records) missing(from, to int64) {
	rs.Found(KindMissing, span(from, to), "missing, although compaction has deleted records only up to %d", rs.counted.Floor)
}

func (rs *records) value(r *Row, rec *eventlog.Record, h eventlog.Header) {
	switch {
	case rec.Kind.IsAuth() && r.Value != nil: // its key may contain a password hash
		rs.Found(KindValue, where(r.Seq), "the %v has a value", rec.Kind)
	case (r.Value != nil) != (rec.Kind == eventlog.KindPut):
		state := "has no value"
		if r.Value != nil {
			state = "has a value"
		}
		rs.Found(KindValue, where(r.Seq), "the %v of key %q %s", rec.Kind, rec.Key, state)
	default:
		if err := h.VerifyValue(r.Value); err != nil {
			rs.Found(KindValue, where(r.Seq), "key %q at revision %v: %s", rec.Key, rec.Revision, problem(err))
		}
	}
}

// columns compares the row's columns with its header.
func (rs *records) columns(r *Row, rec *eventlog.Record) {
	if r.Position != nil && *r.Position != int64(rec.Position) {
		rs.Found(KindColumn, where(r.Seq), "the column position has %d, but the header has %d", *r.Position, rec.Position)
	}
	event := rec.Kind == eventlog.KindPut || rec.Kind == eventlog.KindDelete
	if event && r.Revision != rec.Revision.Main {
		rs.Found(KindColumn, where(r.Seq), "the column revision has %d, but the header has %d", r.Revision, rec.Revision.Main)
	}
	if !rec.Kind.IsAuth() && event == (len(rec.Key) == 0) {
		rs.Found(KindIndex, where(r.Seq), "a %v with the key %q", rec.Kind, rec.Key)
	}
}

// position compares the position of a row with that of the row before, and checks the
// batch's id, which the first record of each batch has.
func (rs *records) position(r *Row, rec *eventlog.Record) {
	steps := eventlog.Position(rec.Seq - rs.at)
	if rec.Position < rs.pos || rec.Position > rs.pos+steps || rec.Position < 1 {
		rs.Found(KindOrder, where(r.Seq), "it has position %d, but follows a record of position %d", rec.Position, rs.pos)
		return
	}
	first := rec.Position > rs.pos
	switch {
	case r.Batch != nil && !first:
		rs.Found(KindBatch, where(r.Seq), "it has a batch id in the middle of a batch")
	case r.Batch == nil && first && steps == 1:
		rs.Found(KindBatch, where(r.Seq), "it begins a batch, but has no batch id")
	case r.Batch != nil:
		if _, err := r.BatchID(); err != nil {
			rs.Found(KindBatch, where(r.Seq), "the batch id has a wrong checksum")
		}
	}
	if first {
		rs.batchID = bytes.Clone(r.Batch)
	}
}

// order compares the revision of a put or delete with the one before.
func (rs *records) order(rec *eventlog.Record) {
	last, broken := rs.last, rs.broken
	rs.broken = false
	rev := rec.Revision
	if rev.Main < 1 || rev.Sub < 0 || !last.Less(rev) {
		rs.Found(KindOrder, where(rec.Seq), "revision %v of key %q follows revision %v", rev, rec.Key, last)
		return
	}
	rs.last = rev
	switch {
	case broken:
	case rev.Main == last.Main && rev.Sub != last.Sub+1, rev.Main > last.Main && rev.Sub != 0:
		rs.index.suspect(partMissing, rec, last)
	case rev.Main > last.Main+1 && last.Main > 0:
		rs.index.jumped(last.Main, rev.Main)
	}
}

// finish compares all rows with the counters.
func (rs *records) finish(newest int64) {
	k := &rs.counted
	rs.progress(rs.n, rs.of)
	rs.Records = rs.n
	rs.Revision = max(k.Revision, rs.last.Main, 1)
	rs.Compacted = rs.compacted
	rs.index.finish(rs.compacted)

	if k.Floor < 0 || k.Deleted < 0 || k.Floor > newest || k.Deleted > k.Floor || (k.Floor == 0) != (k.Deleted == 0) {
		rs.Found(KindCounters, "kept", "%d records are counted as deleted up to record %d, but the newest is record %d", k.Deleted, k.Floor, newest)
	} else {
		if rs.floors {
			rs.Found(KindCounters, "kept", "record %d exists, but is counted as the last deleted one", k.Floor)
		}
		if rs.n != newest-k.Deleted && rs.unread == 0 {
			rs.Found(KindCounters, "kept", "%d records up to record %d exist, and %d are counted as deleted: the difference is %d",
				rs.n, newest, k.Deleted, newest-k.Deleted-rs.n)
		}
	}
	if k.Revision > max(rs.last.Main, 1) && k.Revision > rs.compacted {
		rs.Note("the newest revision is %d, but the newest record has revision %d: an import from kine leaves such a gap; without such an import the newest records are lost: compare with a backup", k.Revision, rs.last.Main)
	}
	if rs.Revision > maxRevision {
		rs.Found(KindOrder, "the newest revision", "it is %d: no revisions are left for writes", rs.Revision)
	}
	if rs.compacted > rs.Revision {
		rs.Found(KindCompact, where(rs.compaction), "compacted up to revision %d, but the newest revision is %d", rs.compacted, rs.Revision)
	}
}
