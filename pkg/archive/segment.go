package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	codec "github.com/keelson-io/keelson/internal/format/segment"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// segmentBytes is about how much a segment has before it is compressed. Package segment has the
// format of its content; everything else is in the name.
const segmentBytes = 4 << 20

// segment is what the name of a segment says.
type segment struct {
	number  int64 // follows on the segment before by one; by more if something is missing between
	after   int64 // what compactions at or before this revision have freed is in the segments before
	through int64 // the compact revision when it was written
	written int64 // in Unix seconds
	bytes   int64
}

func (s segment) name() string {
	return fmt.Sprintf("%012x-%x-%x-%x", s.number, s.after, s.through, s.written)
}

// contents is a listing of blobs.
type contents struct {
	segments []segment // in order
	notes    []note
	assumed  bool // notes has one that is not stored yet
}

func read(ctx context.Context, blobs Blobs) (c contents, err error) {
	names, err := blobs.List(ctx)
	if err != nil {
		return c, err
	}
	for name, size := range names {
		s := segment{bytes: size}
		if _, err := fmt.Sscanf(name, "%x-%x-%x-%x", &s.number, &s.after, &s.through, &s.written); err == nil && s.name() == name {
			c.segments = append(c.segments, s)
		} else if n, ok := parseNote(name); ok {
			c.notes = append(c.notes, n)
		}
	}
	sortSegments(c.segments)
	return c, nil
}

// with adds segments that are in memory.
func (c contents) with(more []unsaved) contents {
	for _, u := range more {
		if !slices.Contains(c.segments, u.segment) {
			c.segments = append(c.segments, u.segment)
		}
	}
	sortSegments(c.segments)
	return c
}

// newest returns the last segment, or the zero value.
func (c contents) newest() segment {
	if len(c.segments) == 0 {
		return segment{}
	}
	return c.segments[len(c.segments)-1]
}

func sortSegments(segments []segment) {
	slices.SortFunc(segments, func(a, b segment) int {
		return cmp.Or(cmp.Compare(a.number, b.number), cmp.Compare(a.through, b.through), cmp.Compare(a.written, b.written))
	})
}

// chain returns the newest segments, between which nothing is missing.
func chain(segments []segment) []segment {
	first := max(len(segments)-1, 0)
	for first > 0 && segments[first-1].number >= segments[first].number-1 {
		first--
	}
	return segments[first:]
}

// noise are the keys of Kubernetes that change most, and are hardly asked for later.
var noise = [][]byte{[]byte("/registry/events/"), []byte("/registry/leases/"), []byte("/registry/masterleases/")}

// IsNoise reports whether versions of a key are left out unless Options.Events is set.
func IsNoise(key []byte) bool {
	return slices.ContainsFunc(noise, func(prefix []byte) bool { return bytes.HasPrefix(key, prefix) })
}

// wanted reports whether r is to be kept.
func wanted(r *eventlog.Record, events bool) bool {
	if r.Kind != eventlog.KindPut && r.Kind != eventlog.KindDelete {
		return false
	}
	return events || !IsNoise(r.Key)
}

// View is what an archive has at one moment.
type View struct {
	blobs     Blobs
	segments  []segment
	unsaved   []unsaved
	oldest    int64
	compacted int64
	gap       bool
}

// NewView returns what blobs has for data with this compact revision. It changes nothing.
func NewView(ctx context.Context, blobs Blobs, compacted int64) (*View, error) {
	c, err := read(ctx, blobs)
	if err != nil {
		return nil, err
	}
	return c.view(blobs, compacted), nil
}

func (c contents) view(blobs Blobs, compacted int64) *View {
	if newest := c.newest(); len(c.segments) == 0 || newest.through < compacted || newest.number < c.finished() {
		return &View{oldest: compacted, gap: len(c.segments) > 0}
	}
	segments := chain(c.segments)
	gap := len(segments) < len(c.segments)
	if segments[0].after > compacted { // the data is older than all of them
		return &View{oldest: compacted, gap: gap}
	}
	return &View{blobs: blobs, segments: segments, oldest: segments[0].after, compacted: compacted, gap: gap}
}

func (v *View) get(ctx context.Context, s segment) ([]byte, error) {
	if i := slices.IndexFunc(v.unsaved, func(u unsaved) bool { return u.segment == s }); i >= 0 {
		return v.unsaved[i].data, nil
	}
	return v.blobs.Get(ctx, s.name())
}

// Oldest is the compact revision that the data has together with the view.
func (v *View) Oldest() int64 { return v.oldest }

// AfterGap reports whether NewView has left out segments because later versions are missing.
func (v *View) AfterGap() bool { return v.gap }

// Records calls fn with all records, in no order. Some may come twice. They are valid until fn
// returns. An error of fn ends it and is returned.
func (v *View) Records(ctx context.Context, fn func(*eventlog.Record) error) error {
	if len(v.segments) == 0 {
		return nil
	}
	var payload []byte
	var decoder codec.Decoder
	for _, s := range v.segments {
		data, err := v.get(ctx, s)
		if err != nil {
			return err
		}
		payload, err = decoder.Unseal(data, payload[:0])
		if errors.Is(err, eventlog.ErrCorrupt) {
			err = &DamagedError{s, err}
		}
		if err != nil {
			return fmt.Errorf("the history: %w", err)
		}
		for rest := payload; len(rest) > 0; {
			r, after, err := codec.Next(rest)
			if err != nil {
				return &DamagedError{s, err}
			}
			if rest = after; r.Revision.Main > v.compacted {
				continue // the data is behind its history: the log has the record, or will have it
			}
			if err := fn(&r); err != nil {
				return err
			}
		}
	}
	return nil
}
