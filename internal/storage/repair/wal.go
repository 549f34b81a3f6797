package repair

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/keelson-io/keelson/internal/base/paced"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

const (
	pageSize    = sqlitefile.PageSize
	frameHeader = sqlitefile.FrameHeader
)

// frame is a frame of the WAL. Only a good one may be replayed.
type frame struct {
	page, commit int64
	good         bool
	ours         bool   // it has the WAL's salts
	fixed        []byte // the content, if that in the file is damaged
	newest       int64  // the highest seq on the page, if it is a leaf of the log
}

// wal is a WAL that is read past its damage.
type wal struct {
	sqlitefile.Summer
	file, db *os.File
	salts    [8]byte
	frames   []frame
	mended   bool // a frame or the header was damaged, and is good again
}

// read returns frame i as it is stored.
func (w *wal) read(i int) ([]byte, error) {
	raw := make([]byte, sqlitefile.FrameSize)
	_, err := w.file.ReadAt(raw, sqlitefile.WALHeader+int64(i)*sqlitefile.FrameSize)
	return raw, err
}

// content returns the page in frame i.
func (w *wal) content(i int) ([]byte, error) {
	if fixed := w.frames[i].fixed; fixed != nil {
		return fixed, nil
	}
	raw, err := w.read(i)
	return raw[frameHeader:], err
}

func (w *wal) follows(prev sqlitefile.Sum, raw []byte) bool {
	return w.AddFrame(prev, raw) == sqlitefile.StoredSum(raw[16:])
}

// header finds the salts and the byte order, and returns the checksum that the first of n
// frames continues. If the header is damaged, the first valid frame decides.
func (w *wal) header(n int) (prev sqlitefile.Sum, err error) {
	var h [sqlitefile.WALHeader]byte
	if _, err := w.file.ReadAt(h[:], 0); err != nil {
		return prev, err
	}
	w.BigEndian, w.salts, prev = h[3]&1 != 0, [8]byte(h[16:]), sqlitefile.StoredSum(h[24:])
	if w.ValidHeader(h[:]) {
		return prev, nil
	}
	before := prev
	for i := range n {
		raw, err := w.read(i)
		if err != nil {
			return prev, err
		}
		for _, w.BigEndian = range []bool{false, true} {
			if computed := w.Add(sqlitefile.Sum{}, h[:24]); i == 0 && w.follows(computed, raw) {
				prev, before = computed, computed
			}
			if binary.BigEndian.Uint32(raw) != 0 && w.follows(before, raw) {
				w.salts, w.mended = [8]byte(raw[8:]), true
				return prev, nil
			}
		}
		before = sqlitefile.StoredSum(raw[16:])
	}
	return prev, nil
}

// scan classifies all frames. With mend it recovers the damaged ones that it can.
func (w *wal) scan(mend bool) error {
	info, err := w.file.Stat()
	if err != nil || info.Size() < sqlitefile.WALHeader {
		return err
	}
	n := int((info.Size() - sqlitefile.WALHeader) / sqlitefile.FrameSize)
	prev, err := w.header(n)
	if err != nil {
		return err
	}
	for i := range n {
		raw, err := w.read(i)
		if err != nil {
			return err
		}
		f := frame{ours: [8]byte(raw[8:]) == w.salts}
		// Frames of an earlier use follow each other, but never one of ours.
		f.good = binary.BigEndian.Uint32(raw) != 0 && w.follows(prev, raw) && (f.ours || mend && (i == 0 || w.frames[i-1].good))
		if !f.good && !mend {
			return nil // where SQLite stops
		}
		if !f.good && f.ours {
			if f.good, err = w.mend(i, prev, raw); err != nil {
				return err
			}
			if f.good {
				f.fixed = raw[frameHeader:]
			}
		}
		w.mended = w.mended || f.fixed != nil || f.good && !f.ours
		f.page, f.commit = int64(binary.BigEndian.Uint32(raw)), int64(binary.BigEndian.Uint32(raw[4:]))
		w.frames, prev = append(w.frames, f), sqlitefile.StoredSum(raw[16:])
	}
	return nil
}

// mend changes raw, which is frame i, to what was written, if its checksum can confirm that.
func (w *wal) mend(i int, prev sqlitefile.Sum, raw []byte) (bool, error) {
	// A checkpoint may have copied the page before it was damaged.
	copied := bytes.Clone(raw)
	if page := int64(binary.BigEndian.Uint32(raw)); page > 0 {
		if _, err := w.db.ReadAt(copied[frameHeader:], (page-1)*pageSize); err != nil && !errors.Is(err, io.EOF) {
			return false, err
		}
		if w.follows(prev, copied) {
			copy(raw, copied)
			return true, nil
		}
	}
	sum, stored := w.AddFrame(prev, raw), sqlitefile.StoredSum(raw[16:])
	next, err := w.read(i + 1)
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	fixes := w.Fixes(raw, sum)
	maybeSum := sqlitefile.Differ(sum.Bytes(), stored.Bytes()) == 1
	switch {
	case w.follows(sum, next), maybeSum && (len(fixes) == 0 || bytes.Equal(raw, copied)):
		copy(raw[16:], sum.Bytes())
		return true, nil
	case len(fixes) == 1 && (!maybeSum || w.follows(stored, next)):
		copy(raw[fixes[0].At:], fixes[0].Word[:])
		return true, nil
	}
	return false, nil
}

// committed returns the number of frames up to the last good commit before frame end.
func (w *wal) committed(end int) int {
	for end > 0 && (!w.frames[end-1].good || w.frames[end-1].commit == 0) {
		end--
	}
	return end
}

// span is the frames [from, to). It is empty or ends with a commit.
type span struct{ from, to int }

// spans returns the ways to replay the WAL, the most complete first. Which one is right
// depends on how far checkpoints have come, which no durable file records.
func (w *wal) spans() []span {
	end := w.committed(len(w.frames))
	all := []span{{0, end}} // right if later frames replace the bad ones
	for to := end; to > 0; {
		from := to
		for from > 0 && w.frames[from-1].good {
			from--
		}
		// Right if the database has the frames before from, and none after to.
		if s := (span{from, to}); !slices.Contains(all, s) && (len(all) < 4 || from == 0) {
			all = append(all, s)
		}
		to = w.committed(from)
	}
	if end > 0 {
		all = append(all, span{}) // right if the last checkpoint has finished
	}
	return all
}

// apply writes the good frames of s to a copy of the database.
func (w *wal) apply(s span, db *os.File) error {
	out := paced.NewWriter(db)
	for i := s.from; i < s.to; i++ {
		if !w.frames[i].good {
			continue
		}
		content, err := w.content(i)
		if err != nil {
			return err
		}
		if _, err := out.WriteAt(content, (w.frames[i].page-1)*pageSize); err != nil {
			return err
		}
	}
	if s.to == 0 {
		return nil
	}
	return db.Truncate(w.frames[s.to-1].commit * pageSize)
}

// records calls fn with the records in the first n frames whose headers are intact, even in
// bad frames.
func (w *wal) records(n int, fn func(eventlog.Record)) error {
	for i := range w.frames[:n] {
		if f := &w.frames[i]; f.ours || f.good {
			content, err := w.content(i)
			if err != nil {
				return err
			}
			sqlitefile.SalvageRecords(content, func(r eventlog.Record) {
				f.newest = max(f.newest, r.Seq)
				fn(r)
			})
		}
	}
	return nil
}

// hides reports whether one of the first n frames is bad, and may have had records after
// head. It has not if a later frame shows the newest records.
func (w *wal) hides(n int, head int64) bool {
	for i := n - 1; i >= 0; i-- {
		if f := w.frames[i]; !f.good || f.newest >= head {
			return !f.good
		}
	}
	return false
}
