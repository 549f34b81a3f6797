package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/pack"
	codec "github.com/keelson-io/keelson/internal/history/segment"
)

// reader opens the segments of a View as packs, for one goroutine.
type reader struct {
	*View
	slice   func(s segment, offset, length int64) ([]byte, error)
	opened  map[segment]*pack.Pack
	decoder codec.Decoder
	sealed  []byte
	payload []byte
	spool   spool

	// Only for a query of a database.
	fetch pack.Fetch
	heads map[segment][]byte
}

func (v *View) newReader(ctx context.Context) *reader {
	r := &reader{View: v, opened: make(map[segment]*pack.Pack)}
	var whole unsaved // the last segment that could not be read in parts
	r.slice = func(s segment, offset, length int64) ([]byte, error) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(v.unsaved, func(u unsaved) bool { return u.segment == s }); i >= 0 {
			return sliceOf(v.unsaved[i].data, offset, length), nil
		}
		if head := r.heads[s]; int64(len(head)) == s.bytes {
			return sliceOf(head, offset, length), nil
		}
		ctx, cancel := context.WithTimeout(ctx, readTime)
		defer cancel()
		if whole.segment != s {
			data, err := v.blobs.Slice(ctx, s.name(), offset, length)
			if err == nil {
				return data, nil
			}
			if data, err = v.blobs.Get(ctx, s.name()); err != nil { // it may be on a standby, or split into rows
				return nil, err
			}
			whole = unsaved{segment: s, data: data}
		}
		return sliceOf(whole.data, offset, length), nil
	}
	return r
}

// readTime limits the reading of one segment.
const readTime = time.Minute

func sliceOf(data []byte, offset, length int64) []byte {
	size := int64(len(data))
	return data[min(offset, size):min(offset+length, size)]
}

// blame names the segment if err means damage.
func (r *reader) blame(s segment, err error) error {
	if errors.Is(err, eventlog.ErrCorrupt) {
		err = &DamagedError{s, err}
	}
	return fmt.Errorf("the history: %w", err)
}

// unseal returns the payload of a plain segment. It is valid until the next call.
func (r *reader) unseal(s segment) ([]byte, error) {
	data, err := r.readPlain(s)
	if err != nil {
		return nil, err
	}
	if r.payload, err = r.decoder.Unseal(data, withRoom(r.payload, s.bytes)); err != nil {
		return nil, r.blame(s, err)
	}
	return r.payload, nil
}

// readPlain returns a whole segment. A merge reads many, so it reuses the memory.
func (r *reader) readPlain(s segment) ([]byte, error) {
	if r.spool.dir == nil {
		return r.slice(s, 0, s.bytes)
	}
	r.sealed = withRoom(r.sealed, s.bytes)[:s.bytes]
	return r.sealed, r.spool.dir.readAt(s.name(), r.sealed, 0)
}

// withRoom empties a buffer. A new one also fits slightly larger contents.
func withRoom(buffer []byte, size int64) []byte {
	if int64(cap(buffer)) < size {
		return make([]byte, 0, size+size/8)
	}
	return buffer[:0]
}

func (r *reader) open(segments []segment) (packs []*pack.Pack, err error) {
	for _, s := range segments {
		if r.opened[s] == nil {
			if r.opened[s], err = r.openOne(s); err != nil {
				return nil, err
			}
		}
		packs = append(packs, r.opened[s])
	}
	r.sealed, r.payload = nil, nil
	return packs, nil
}

// openOne indexes a plain segment in the spool.
func (r *reader) openOne(s segment) (*pack.Pack, error) {
	file := pack.File{
		Size: s.bytes, Decoder: &r.decoder, Until: r.compacted, Purged: r.purged,
		ReadAt:  func(offset, length int64) ([]byte, error) { return r.slice(s, offset, length) },
		Damaged: func(err error) error { return r.blame(s, err) },
	}
	if s.packed {
		file.Name, file.Fetch, file.Head = s.name(), r.fetch, r.heads[s]
		return pack.Open(file)
	}
	p := r.indexed[s]
	if p == nil {
		payload, err := r.unseal(s)
		if err != nil {
			return nil, err
		}
		p, err = r.spool.add(func(values io.Writer) ([]byte, error) { return pack.FromSegment(values, payload) })
		if err != nil {
			return nil, r.blame(s, err)
		}
		if r.indexed == nil {
			r.indexed = make(map[segment]*spooled)
		}
		r.indexed[s] = p
	}
	file.Size, file.ReadAt, file.Head = p.size(), p.slice, p.head
	return pack.Open(file)
}

// OpenPacks is for keelson's own queries, one at a time. open returns the packs with versions that were
// replaced after a revision.
func (v *View) OpenPacks(ctx context.Context) (open func(after int64) ([]*pack.Pack, error)) {
	r := v.newReader(ctx)
	r.fetch = fetchOf(ctx, v.blobs)
	return func(after int64) ([]*pack.Pack, error) {
		return r.openTogether(slices.DeleteFunc(slices.Clone(v.segments), func(s segment) bool { return s.through <= after }))
	}
}

// Records calls fn with all records, in no order. Some may come twice. They are valid until fn
// returns. An error of fn ends it and is returned.
func (v *View) Records(ctx context.Context, fn func(*eventlog.Record) error) error {
	r := v.newReader(ctx)
	for _, s := range v.segments {
		var err error
		if s.packed {
			err = r.packedRecords(ctx, s, fn)
		} else {
			err = r.plainRecords(s, fn)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) plainRecords(s segment, fn func(*eventlog.Record) error) error {
	payload, err := r.unseal(s)
	for err == nil && len(payload) > 0 {
		var record eventlog.Record
		if record, payload, err = codec.Next(payload); err != nil {
			return &DamagedError{s, err}
		}
		if record.Kind == eventlog.KindPut && r.purged(record.Key, record.Revision.Main) {
			record.Value = []byte(pack.PurgedValue)
		}
		if record.Revision.Main <= r.compacted { // otherwise the log has the record, or will have it
			err = fn(&record)
		}
	}
	return err
}

func (r *reader) packedRecords(ctx context.Context, s segment, fn func(*eventlog.Record) error) error {
	p, err := r.openOne(s)
	if err == nil {
		err = p.Tallies(func(pack.Tally) {}) // so that a check covers every byte
	}
	if err != nil {
		return err
	}
	var values pack.Values
	return pack.Scan(ctx, []*pack.Pack{p}, pack.Everything, nil, func(key string, versions []pack.Version) error {
		for i := range versions {
			record, err := values.Read(&versions[i])
			if err != nil {
				return err
			}
			record.Key = []byte(key)
			if err := fn(&record); err != nil {
				return err
			}
		}
		return nil
	})
}
