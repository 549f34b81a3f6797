package etcdfile

import (
	"context"
	"fmt"
	"io"
	"iter"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
)

// Sized is a source that knows the sizes of its records in advance.
type Sized interface {
	snapshot.Source

	// Sizes returns the main revision of the newest record, and, for every record in
	// order, how many bytes AppendRevision and AppendKeyValue append for it.
	Sizes() (newest int64, each iter.Seq2[int, int])
}

// errLayout: the records differ from their announced sizes.
var errLayout = fmt.Errorf("%w: the records differ from their announced sizes", eventlog.ErrCorrupt)

// Stream is the database of a source. It can be written from the first byte to the last,
// without a temporary file.
type Stream struct {
	src    Sized
	opt    Options
	layout layout
}

// NewStream calculates the place of every page.
func NewStream(src Sized, opt Options) (*Stream, error) {
	opt.setDefaults()
	d := newDatabase(nil, src.State(), opt)
	var each iter.Seq2[int, int]
	d.last, each = src.Sizes()
	for name, value := range each {
		if err := d.keys.count(name, value); err != nil {
			return nil, err
		}
	}
	l, err := d.finish()
	return &Stream{src: src, opt: opt, layout: l}, err
}

// Size returns how many bytes Write writes. In a snapshot, their SHA-256 follows.
func (s *Stream) Size() int64 { return s.layout.size() }

// Write writes the database to w.
func (s *Stream) Write(ctx context.Context, w io.Writer) error {
	if _, err := w.Write(s.layout.meta()); err != nil {
		return err
	}
	d := newDatabase(w, s.src.State(), s.opt)
	if err := s.src.Records(ctx, func(r *eventlog.Record) error {
		if d.next >= s.layout.pages {
			return errLayout
		}
		return d.add(r)
	}); err != nil {
		return err
	}
	l, err := d.finish()
	if err == nil && l != s.layout {
		err = errLayout
	}
	return err
}
