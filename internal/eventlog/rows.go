package eventlog

import (
	"bytes"
	"fmt"
)

// This file is for drivers that keep the log in a table, with a row for each record.

// Row is the row of a record. A column that is NULL is nil.
type Row struct {
	Seq    int64
	Header []byte // see AppendHeader
	Key    []byte // nil if there is none
	Value  []byte // nil unless it is a put
	Batch  []byte // see EncodeBatchID; nil unless it is the first record of a batch
}

// AppendRow returns the row of r. id is the id of the batch if r is its first record,
// and otherwise nil. The header is appended to buf, which is returned too. The key and
// the value are shared with r.
func AppendRow(buf []byte, r *Record, id *BatchID) (Row, []byte) {
	start := len(buf)
	buf = AppendHeader(buf, r)
	row := Row{Seq: r.Seq, Header: buf[start:len(buf):len(buf)]}
	if len(r.Key) > 0 {
		row.Key = r.Key
	}
	if r.Kind == KindPut {
		if row.Value = r.Value; row.Value == nil {
			row.Value = []byte{}
		}
	}
	if id != nil {
		row.Batch = EncodeBatchID(r.Seq, *id)
	}
	return row, buf
}

// Bytes returns how many bytes of the record are in the row.
func (w *Row) Bytes() int64 { return int64(len(w.Header) + len(w.Key) + len(w.Value)) }

// Record returns the record with its value. It verifies everything except the batch's
// id.
func (w *Row) Record() (Record, error) {
	r, h, err := w.decode()
	if err != nil {
		return r, err
	}
	if err := checkValue(&r, h, w.Value); err != nil {
		intact := r
		intact.Key = bytes.Clone(r.Key)
		r.Value = w.Value
		return r, &ValueError{intact, err}
	}
	r.Value = w.Value
	return r, nil
}

// ValueError is the ErrCorrupt of a row in which only the value is damaged.
type ValueError struct {
	Record Record // without its value
	cause  error
}

func (e *ValueError) Error() string { return e.cause.Error() }
func (e *ValueError) Unwrap() error { return e.cause }

// Loaded returns the record as Log.Load shows it: without the value, which may be
// missing in the row.
func (w *Row) Loaded() (Record, error) {
	r, h, err := w.decode()
	r.ValueBytes = h.ValueBytes()
	return r, err
}

func (w *Row) decode() (Record, Header, error) {
	r := Record{Seq: w.Seq}
	if len(w.Key) > 0 {
		r.Key = w.Key
	}
	h, err := DecodeHeader(w.Header, &r)
	return r, h, err
}

// BatchID returns the id of the batch that begins with the row.
func (w *Row) BatchID() (BatchID, error) {
	var id BatchID
	copy(id[:], w.Batch)
	if !bytes.Equal(w.Batch, EncodeBatchID(w.Seq, id)) {
		return id, fmt.Errorf("%w: checksum of the batch id of record %d does not match", ErrCorrupt, w.Seq)
	}
	return id, nil
}

// checkValue verifies the value in the row of r.
func checkValue(r *Record, h Header, value []byte) error {
	if (value != nil) != (r.Kind == KindPut) {
		return fmt.Errorf("%w: the %v record %d lacks its value, or has one although it is not a put", ErrCorrupt, r.Kind, r.Seq)
	}
	if err := h.VerifyValue(value); err != nil {
		return fmt.Errorf("record %d: %w", r.Seq, err)
	}
	return nil
}

// Loading checks the records that Log.Load shows: they must be in order, and only those
// that compaction has deleted may be missing.
type Loading struct {
	Floor      int64 // the highest deleted seq
	Deleted    int64 // the number of deleted records
	Newest     Head  // of the records so far
	Compaction int64 // seq of the newest KindCompact record so far

	count int64
}

// Add checks the next record. It keeps no reference to it.
func (l *Loading) Add(r *Record) error {
	last := l.Newest
	hole := r.Seq != last.Seq+1
	switch {
	case hole && r.Seq > l.Floor+1:
		return fmt.Errorf("%w: record %d is missing", ErrCorrupt, max(last.Seq, l.Floor)+1)
	case r.Position < last.Position || !hole && r.Position > last.Position+1:
		return fmt.Errorf("%w: record %d of position %d follows one of position %d", ErrCorrupt, r.Seq, r.Position, last.Position)
	}
	l.count++
	l.Newest.Seq, l.Newest.Position = r.Seq, r.Position
	switch r.Kind {
	case KindCompact:
		l.Compaction = r.Seq
	case KindPut, KindDelete:
		l.Newest.Revision = max(l.Newest.Revision, r.Revision.Main)
	}
	return nil
}

// Finish checks that no record is missing at the end. seq and position are those of the
// newest record that was ever appended.
func (l *Loading) Finish(seq int64, position Position) error {
	last := l.Newest
	switch {
	case l.count != seq-l.Deleted || l.Floor > seq || last.Seq > seq:
		return fmt.Errorf("%w: the number of records is wrong: there are %d up to %d, and %d of %d were deleted, up to %d",
			ErrCorrupt, l.count, last.Seq, l.Deleted, seq, l.Floor)
	case seq > l.Floor && (last.Seq != seq || last.Position != position):
		return fmt.Errorf("%w: the newest record is %d of position %d, but should be %d of position %d",
			ErrCorrupt, last.Seq, last.Position, seq, position)
	}
	return nil
}

// ReadBytes is how much a driver reads at one time, unless a single value is larger.
// Log.Tail ends with the batch that reaches it.
const ReadBytes = 16 << 20

// Batcher makes the batches that Log.Tail returns.
type Batcher struct {
	Limit    int      // after so many records no further batch begins
	Floor    int64    // the highest deleted seq
	Position Position // of the newest batch; at first, the position after which to begin
	Next     int64    // seq of the next row; 0 before the first one
	Batches  []Batch

	count, bytes int // of the records
}

// Add takes the next row, and keeps its key and value. If there are enough batches
// already, it returns false and leaves the row out.
func (b *Batcher) Add(row *Row) (bool, error) {
	begins, starts := len(b.Batches) == 0, row.Batch != nil
	if starts && !begins && (b.count >= b.Limit || b.bytes >= ReadBytes) {
		return false, nil
	}
	r, h, err := row.decode()
	if err != nil {
		return false, err
	}
	if b.Next == 0 {
		b.Next = r.Seq
	}
	position := b.Position
	if starts {
		position++
	}
	if r.Seq != b.Next || r.Position != position || r.Seq <= b.Floor || begins && !starts {
		if b.Next <= b.Floor || begins && b.Next == b.Floor+1 {
			return false, b.Compacted()
		}
		return false, fmt.Errorf("%w: found record %d of position %d instead of %d of position %d", ErrCorrupt, r.Seq, r.Position, b.Next, position)
	}
	if err := checkValue(&r, h, row.Value); err != nil {
		return false, err
	}
	r.Value = row.Value
	if starts {
		id, err := row.BatchID()
		if err != nil {
			return false, err
		}
		b.Batches = append(b.Batches, Batch{ID: id, Base: b.Position})
	}
	newest := &b.Batches[len(b.Batches)-1]
	newest.Records = append(newest.Records, r)
	b.Position = position
	b.Next++
	b.count++
	b.bytes += len(r.Key) + len(r.Value)
	return true, nil
}

// Compacted returns the error of a Log.Tail that needs deleted records.
func (b *Batcher) Compacted() error {
	return fmt.Errorf("%w: records up to %d are deleted, so that position %d is incomplete", ErrCompacted, b.Floor, b.Position+1)
}

// Missing returns the error of Log.Values if it does not find record seq. Nothing above
// the floor is ever deleted, so there the reason must be damage.
func Missing(seq, floor, newest int64) error {
	if seq > floor && seq <= newest {
		return fmt.Errorf("%w: record %d is missing, although it was not deleted", ErrCorrupt, seq)
	}
	return fmt.Errorf("%w: record %d does not exist", ErrCompacted, seq)
}
