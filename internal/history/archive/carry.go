package archive

import (
	"context"
	"io"
	"math"
	"os"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/pack"
	codec "github.com/keelson-io/keelson/internal/history/segment"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
)

// Data is the part of a snapshot.Source that Carry reads.
type Data interface {
	State() mvcc.State
	Records(ctx context.Context, fn func(*eventlog.Record) error) error
}

// Restore describes data that is about to replace the data of a history.
type Restore struct {
	Data   Data
	Taken  time.Time // when Data was current; zero if unknown
	Raised int64     // the revision that it gets; if that is not its own, it is compacted there

	// Recent returns the versions of the replaced data from a compact revision on, or nil if they are lost.
	Recent func(compacted int64) Data
	// TempFile returns an unlinked file with space for this many bytes.
	TempFile func(bytes int64) (*os.File, error)
}

// Carried is a history that waits in a temporary file while its data is replaced.
type Carried struct {
	fork     *fork
	from     contents
	segments []carriedSegment // in order
	gaps     []pack.Gap
	spool    spool
}

type carriedSegment struct {
	segment
	data *spooled
}

// Carry copies the part of a history that is also the past of restored data. It changes nothing, and
// returns nil if there is no such part. The caller calls Close.
func Carry(ctx context.Context, blobs Blobs, r Restore) (*Carried, error) {
	c, err := read(ctx, blobs)
	if err != nil || len(c.segments)+len(c.notes) == 0 {
		return nil, err
	}
	v := &View{blobs: blobs, segments: chain(c.segments), compacted: math.MaxInt64 - 1} // without the record of tallies
	f, err := findFork(ctx, c, v, r)
	if f == nil {
		return nil, err
	}
	h := &Carried{fork: f, from: c, gaps: f.gaps(r, time.Now().Unix())}
	h.spool.file, err = r.TempFile(sizeOf(v.segments) + r.Data.State().Bytes)
	if err == nil {
		err = h.cut(ctx, v)
	}
	if err == nil {
		err = h.bridge(ctx, r)
	}
	if err != nil {
		h.Close()
		return nil, err
	}
	return h, nil
}

// cut copies the segments without the discarded versions, and without those that the restored data has.
func (h *Carried) cut(ctx context.Context, v *View) error {
	r, f := v.newReader(ctx), h.fork
	for _, s := range v.segments {
		p, err := r.openOne(s)
		if err != nil {
			return err
		}
		data, err := h.spool.add(func(values io.Writer) ([]byte, error) {
			if s.packed && s.through < min(f.revision, f.restored.Compacted) { // nothing to cut
				whole, err := v.blobs.Get(ctx, s.name())
				if err == nil {
					_, err = values.Write(whole)
				}
				return nil, err
			}
			return pack.Cut(ctx, values, p, f.revision, f.lastKept)
		})
		if err != nil {
			return err
		}
		delete(r.indexed, s)
		s.packed, s.began = true, s.firstWritten()
		s.after, s.through = min(s.after, f.restored.Compacted), min(s.through, f.restored.Compacted)
		h.segments = append(h.segments, carriedSegment{s, data})
	}
	return nil
}

// bridge adds what compactions would have freed between the last segment and the restored data.
func (h *Carried) bridge(ctx context.Context, r Restore) error {
	f, raised := h.fork, r.Raised > h.fork.restored.Revision
	next := segment{after: min(f.through, f.restored.Compacted), through: f.restored.Compacted, written: time.Now().Unix()}
	if raised {
		next.through = r.Raised
	}
	var payload []byte
	flush := func() error {
		data, err := h.spool.add(func(w io.Writer) ([]byte, error) {
			_, err := w.Write(codec.Seal(payload))
			return nil, err
		})
		h.segments = append(h.segments, carriedSegment{next, data})
		next.after, payload = next.through, payload[:0]
		return err
	}
	heartbeats := noise{tallies: make(pack.Tallies)}
	err := f.freed(ctx, r.Data, raised, func(record *eventlog.Record) error {
		if f.keyOf(record).noise && !f.events {
			payload = heartbeats.count(payload, record)
			return nil
		}
		payload = codec.Append(payload, record)
		if len(payload) < segmentBytes {
			return nil
		}
		return flush()
	})
	if err != nil {
		return err
	}
	payload = codec.Append(payload, heartbeats.tallies.Record())
	return flush()
}

// TimeOf returns when a version of the restored data was written, or 0. Snapshots have no times.
func (h *Carried) TimeOf(revision eventlog.Revision) int64 { return h.fork.versions[revision].time }

// Install stores the history beside the restored data.
func (h *Carried) Install(ctx context.Context, blobs Blobs) error {
	defer blobs.Lock(ctx)()
	// In a shared database this is a first step, so that no later one reaches a host that lacks the data which is listed next.
	if err := blobs.Delete(ctx); err != nil {
		return err
	}
	c, err := read(ctx, blobs)
	if err != nil {
		return err
	}
	number := int64(spareNumbers)
	if len(c.segments) > 0 { // a running server has been faster
		first := c.segments[0]
		if first.after != h.segments[len(h.segments)-1].through || first.firstNumber() <= spareNumbers {
			return nil
		}
		number = first.firstNumber() - 1
	}
	names := h.from.lossNames()
	for _, n := range h.from.notes {
		n.finished = number
		names = append(names, n.name())
	}
	for _, name := range names {
		if err := blobs.Put(ctx, name, []byte("\n")); err != nil {
			return err
		}
	}
	for _, s := range slices.Backward(h.segments) {
		if err := prepend(ctx, blobs, s.segment, number, s.data, h.gaps); err != nil {
			return err
		}
		number--
	}
	return nil
}

// Close removes the temporary file.
func (h *Carried) Close() { h.spool.close() }

// Copy copies a history that no server uses.
func Copy(ctx context.Context, to, from Blobs) error {
	c, err := read(ctx, from)
	if err != nil {
		return err
	}
	names := c.markNames()
	for _, n := range c.notes {
		names = append(names, n.name())
	}
	for _, s := range c.segments {
		names = append(names, s.name())
	}
	for _, name := range names {
		data, err := from.Get(ctx, name)
		if err == nil {
			err = to.Put(ctx, name, data)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
