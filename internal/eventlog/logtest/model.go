package logtest

import (
	"fmt"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// model is a log in its simplest form: all batches that were ever appended, and the
// seqs of the deleted records.
type model struct {
	batches []eventlog.Batch
	deleted map[int64]bool
}

func newModel() model { return model{deleted: make(map[int64]bool)} }

func (m *model) records() []eventlog.Record {
	var all []eventlog.Record
	for _, b := range m.batches {
		all = append(all, b.Records...)
	}
	return all
}

// left returns the records that were not deleted.
func (m *model) left() []eventlog.Record {
	var left []eventlog.Record
	for _, r := range m.records() {
		if !m.deleted[r.Seq] {
			left = append(left, r)
		}
	}
	return left
}

func (m *model) head() eventlog.Head {
	head := eventlog.Head{Position: eventlog.Position(len(m.batches))}
	for _, r := range m.records() {
		head.Seq = r.Seq
		if r.Kind == eventlog.KindPut || r.Kind == eventlog.KindDelete {
			head.Revision = r.Revision.Main
		}
	}
	return head
}

// compaction returns the seq of the newest compaction's record, or 0 if there is none.
func (m *model) compaction() int64 {
	compaction := int64(0)
	for _, r := range m.records() {
		if r.Kind == eventlog.KindCompact {
			compaction = r.Seq
		}
	}
	return compaction
}

// next makes a batch of these records that continues the log. It fills in seqs and
// positions, and gives puts and deletes the next main revision.
func (m *model) next(records ...eventlog.Record) eventlog.Batch {
	head := m.head()
	b := eventlog.Batch{ID: eventlog.NewBatchID(), Base: head.Position, Records: records}
	sub := int64(0)
	for i := range records {
		r := &records[i]
		r.Seq = head.Seq + 1 + int64(i)
		r.Position = b.Position()
		if r.Kind == eventlog.KindPut || r.Kind == eventlog.KindDelete {
			r.Revision = eventlog.Revision{Main: head.Revision + 1, Sub: sub}
			sub++
		}
	}
	return b
}

func (m *model) append(b eventlog.Batch) { m.batches = append(m.batches, b) }

func (m *model) compact(seqs ...int64) {
	newest := m.head().Seq
	for _, seq := range seqs {
		if seq >= 1 && seq <= newest {
			m.deleted[seq] = true
		}
	}
}

// tail returns what Tail should return. gone is true if a later batch has lost a
// record: then a driver may return ErrCompacted at once.
func (m *model) tail(after eventlog.Position, limit int) (tail []eventlog.Batch, gone bool, err error) {
	count := 0
	for _, b := range m.batches {
		if b.Base < after {
			continue
		}
		within := len(tail) == 0 || count < limit
		for _, r := range b.Records {
			gone = gone || m.deleted[r.Seq]
		}
		if gone && within {
			return nil, true, eventlog.ErrCompacted
		}
		if within {
			tail = append(tail, b)
			count += len(b.Records)
		}
	}
	return tail, gone, nil
}

// values returns what Values should return. gone is true if one of the records was
// deleted: then a driver may return ErrCompacted instead.
func (m *model) values(seqs []int64) (values [][]byte, gone bool, err error) {
	all := m.records()
	for _, seq := range seqs {
		if seq < 1 || seq > int64(len(all)) {
			return nil, true, eventlog.ErrCompacted
		}
		gone = gone || m.deleted[seq]
		values = append(values, all[seq-1].Value)
	}
	return values, gone, nil
}

// The functions below make the records for the scripts.

func put(key, value string) eventlog.Record {
	return eventlog.Record{Kind: eventlog.KindPut, Key: []byte(key), Value: []byte(value), CreateRevision: 1, Version: 1, Time: 1_800_000_000}
}

func del(key string) eventlog.Record {
	return eventlog.Record{Kind: eventlog.KindDelete, Key: []byte(key), Time: 1_800_000_001}
}

func grant(id int64) eventlog.Record {
	return eventlog.Record{Kind: eventlog.KindLeaseGrant, Lease: id, TTL: 60}
}

func compaction(revision int64) eventlog.Record {
	return eventlog.Record{Kind: eventlog.KindCompact, Revision: eventlog.Revision{Main: revision}}
}

// puts returns n puts of different keys, whose values have size bytes.
func puts(n, size int) []eventlog.Record {
	records := make([]eventlog.Record, n)
	for i := range records {
		records[i] = put(fmt.Sprintf("/registry/pods/%06d", i), string(pattern(i, size)))
	}
	return records
}

// pattern returns bytes that differ between values, and between places in one value.
func pattern(seed, size int) []byte {
	b := make([]byte, size)
	x := uint32(seed)*2654435761 + 1
	for i := range b {
		x = x*1664525 + 1013904223
		b[i] = byte(x >> 24)
	}
	return b
}
