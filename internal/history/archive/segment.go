package archive

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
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
	gaps     []gapNote
	lacks    []int64
	notes    []note
	assumed  bool // notes has one that is not stored yet
}

func read(ctx context.Context, blobs Editor) (c contents, err error) {
	names, err := blobs.List(ctx)
	if err != nil {
		return c, err
	}
	return parseContents(names), nil
}

func parseContents(names map[string]int64) (c contents) {
	var all []segment
	for name, size := range names {
		if s, ok := parseSegment(name, size); ok {
			all = append(all, s)
		} else if n, ok := parseNote(name); ok {
			c.notes = append(c.notes, n)
		} else if l, ok := parseLoss(name); ok {
			c.losses = append(c.losses, l)
		} else if g, ok := parseGap(name); ok {
			c.gaps = append(c.gaps, g)
		} else if revision, ok := parseLack(name); ok {
			c.lacks = append(c.lacks, revision)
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
	return c
}

// with adds segments that are in memory.
func (c contents) with(more []unsaved) contents {
	for _, u := range more {
		if !slices.Contains(c.segments, u.segment) {
			c.segments = append(c.segments, u.segment)
			c.gaps = append(c.gaps, u.gaps...)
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
