package archive

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/format/purge"
)

// segmentBytes is about how much a plain segment has before it is compressed. Package segment has the
// format of its content; everything else is in the name.
const segmentBytes = 1 << 20

// segment is what the name of a segment says.
type segment struct {
	number  int64 // follows on the segment before by one; by more if something is missing between
	after   int64 // what compactions at or before this revision have freed is in the segments before
	through int64 // the compact revision when it was written
	written int64 // in Unix seconds
	bytes   int64

	// A pack has the contents of the plain segments from first to number. Older releases ignore its name.
	packed    bool
	first     int64
	began     int64 // when the first was written
	thinnings int64 // how often it was thinned out
}

const packFormat = "pack-%012x-%x-%x-%x-%x-%x-%x"

func parseSegment(name string, size int64) (s segment, ok bool) {
	s = segment{bytes: size, packed: strings.HasPrefix(name, "pack-")}
	var err error
	if s.packed {
		_, err = fmt.Sscanf(name, packFormat, &s.number, &s.after, &s.through, &s.written, &s.first, &s.began, &s.thinnings)
	} else {
		_, err = fmt.Sscanf(name, "%x-%x-%x-%x", &s.number, &s.after, &s.through, &s.written)
	}
	return s, err == nil && s.name() == name
}

func (s segment) firstNumber() int64 { return cmp.Or(s.first, s.number) }

func (s segment) firstWritten() int64 { return cmp.Or(s.began, s.written) }

// replaces reports whether s is a later form of other. A pack is stored before its sources are deleted.
func (s segment) replaces(other segment) bool {
	if !s.packed || other.firstNumber() < s.first || other.number > s.number || other.through > s.through {
		return false
	}
	return !other.packed || other.first > s.first || other.number < s.number || other.thinnings < s.thinnings
}

func sizeOf(segments []segment) (bytes int64) {
	for _, s := range segments {
		bytes += s.bytes
	}
	return bytes
}

func (s segment) name() string {
	if s.packed {
		return fmt.Sprintf(packFormat, s.number, s.after, s.through, s.written, s.first, s.began, s.thinnings)
	}
	return fmt.Sprintf("%012x-%x-%x-%x", s.number, s.after, s.through, s.written)
}

// contents is a listing of blobs.
type contents struct {
	segments []segment // in order
	replaced []segment // by a pack among segments; in order
	losses   []loss
	notes    []note
	assumed  bool // notes has one that is not stored yet
}

func read(ctx context.Context, blobs Blobs) (c contents, err error) {
	names, err := blobs.List(ctx)
	if err != nil {
		return c, err
	}
	var all []segment
	for name, size := range names {
		if s, ok := parseSegment(name, size); ok {
			all = append(all, s)
		} else if n, ok := parseNote(name); ok {
			c.notes = append(c.notes, n)
		} else if l, ok := parseLoss(name); ok {
			c.losses = append(c.losses, l)
		}
	}
	sortSegments(all)
	packs := slices.DeleteFunc(slices.Clone(all), func(s segment) bool { return !s.packed })
	for _, s := range all {
		if slices.ContainsFunc(packs, func(p segment) bool { return p.replaces(s) }) {
			c.replaced = append(c.replaced, s)
		} else {
			c.segments = append(c.segments, s)
		}
	}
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
	for first > 0 && segments[first-1].number >= segments[first].firstNumber()-1 {
		first--
	}
	return segments[first:]
}

// View is what an archive has at one moment.
type View struct {
	blobs     Blobs
	segments  []segment
	unsaved   []unsaved
	oldest    int64
	compacted int64
	gap       bool
	indexed   map[segment]*spooled // plain segments as packs
	purges    purge.List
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
