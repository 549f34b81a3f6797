package pack

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"math"
	"slices"
	"sort"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Range is the keys from From up to End. An empty End means no upper bound.
type Range struct{ From, End string }

// Ranges are sorted, and do not overlap.
type Ranges []Range

// Everything has all keys.
var Everything = Ranges{{}}

// Union returns the keys of any ranges. It reorders them.
func Union(ranges []Range) (all Ranges) {
	slices.SortFunc(ranges, func(a, b Range) int { return cmp.Compare(a.From, b.From) })
	for _, r := range ranges {
		last := len(all) - 1
		switch {
		case r.End != "" && r.End <= r.From:
		case last < 0 || all[last].End != "" && all[last].End < r.From:
			all = append(all, r)
		case all[last].End != "" && (r.End == "" || all[last].End < r.End):
			all[last].End = r.End
		}
	}
	return all
}

// Has reports whether a range has the key.
func (all Ranges) Has(key string) bool {
	i := sort.Search(len(all), func(i int) bool { return all[i].End == "" || key < all[i].End })
	return i < len(all) && all[i].From <= key
}

// Keys yields keys in order, each with its versions in order. A slice is valid until the next one.
type Keys = iter.Seq2[string, []Version]

// History is all versions of a store at one moment, in packs and in its log. It is for one goroutine.
type History struct {
	Current, Compacted int64
	Oldest             int64 // the compact revision including the packs
	Gaps               []Gap // after Oldest, in order

	// Packs opens the packs that have versions which were replaced after a revision, the oldest first.
	Packs func(after int64) ([]*Pack, error)
	// Log lists the log's versions, with no writer or intent, and only the flags Created and Deleted.
	Log func(Ranges) Keys
	// Read returns the log's records with these ascending Refs.
	Read func(refs []int64) ([]eventlog.Record, error)
}

// cursor walks through the selected keys of a pack.
type cursor struct {
	pack   *Pack
	order  int
	ranges Ranges  // that remain
	blocks []block // that remain
	buffer []byte
	in     input
	end    int64 // of the current block

	key, table []byte
	ref, count int64
}

// next moves to the next key, and reports whether there is one.
func (c *cursor) next() (bool, error) {
	for len(c.ranges) > 0 {
		if len(c.in.data) == 0 {
			for len(c.blocks) > 0 && c.blocks[0].lastKey < c.ranges[0].From {
				c.blocks = c.blocks[1:]
			}
			if len(c.blocks) == 0 {
				break
			}
			var err error
			if c.buffer, err = c.pack.unseal(c.blocks[0], readAhead, c.buffer); err != nil {
				return false, err
			}
			c.in.data, c.ref, c.count, c.end = c.buffer, c.blocks[0].first, 0, c.blocks[0].end
			c.blocks = c.blocks[1:]
		}
		c.ref += c.count
		c.key, c.count, c.table = c.in.text(), c.in.count(), c.in.text()
		if c.in.err != nil || c.ref+c.count > c.end {
			return false, c.pack.file.Damaged(errMalformed)
		}
		for len(c.ranges) > 0 && c.ranges[0].End != "" && c.ranges[0].End <= string(c.key) {
			c.ranges = c.ranges[1:]
		}
		if len(c.ranges) > 0 && c.ranges[0].From <= string(c.key) {
			return true, nil
		}
	}
	return false, nil
}

func (c *cursor) appendVersions(versions []Version) ([]Version, error) {
	in, v := input{data: c.table}, Version{Pack: c.pack}
	versions = slices.Grow(versions, int(c.count))
	for i := range c.count {
		v.Ref = c.ref + i
		v.Revision += in.number()
		v.Time += in.number()
		v.Flags = Flags(in.number())
		v.Writer = c.pack.writers[in.upTo(int64(len(c.pack.writers)-1))]
		v.Size += int32(in.number())
		v.delta = int32(in.number())
		v.Intent += uint32(in.number())
		v.Thinned, v.Last = 0, v.Revision
		if v.Is(thinned) {
			v.Flags &^= thinned
			v.Thinned = int32(in.number())
			v.Last += in.number()
		}
		if v.Revision <= c.pack.file.Until {
			versions = append(versions, v)
			c.interpret(&versions[len(versions)-1])
		}
	}
	if in.err != nil {
		return nil, c.pack.file.Damaged(in.err)
	}
	return versions, nil
}

// interpret turns the stored form of a version into the one that readers see.
func (c *cursor) interpret(v *Version) {
	if v.Thinned > 0 {
		if v.Size != v.Thinned {
			v.Intent = 0
		}
		v.Size = 0
	}
	if purged := c.pack.file.Purged; purged != nil && !v.Is(Deleted) && purged(c.key, v.Last) {
		v.Flags |= Purged
		v.Thinned, v.Size, v.Intent, v.Writer = max(v.Thinned, 1), 0, 0, ""
	}
}

// scanner merges cursors.
type scanner struct {
	cursors  []*cursor // by key and order, descending
	versions []Version
	fn       func(string, []Version) error
}

func (s *scanner) advance(c *cursor) error {
	ok, err := c.next()
	if ok {
		at, _ := slices.BinarySearchFunc(s.cursors, c, func(a, b *cursor) int { return cmp.Or(bytes.Compare(b.key, a.key), b.order-a.order) })
		s.cursors = slices.Insert(s.cursors, at, c)
	}
	return err
}

func (s *scanner) first() *cursor { return s.cursors[len(s.cursors)-1] }

func (s *scanner) emit(ctx context.Context, key string, recent []Version) (err error) {
	s.versions = s.versions[:0]
	for len(s.cursors) > 0 && string(s.first().key) == key {
		c := s.first()
		s.cursors = s.cursors[:len(s.cursors)-1]
		if s.versions, err = c.appendVersions(s.versions); err != nil {
			return err
		}
		if err := s.advance(c); err != nil {
			return err
		}
	}
	s.versions = append(s.versions, recent...)
	if err := ctx.Err(); err != nil || len(s.versions) == 0 {
		return err
	}
	return s.fn(key, normalize(s.versions))
}

// Scan calls fn for each key in the ranges, in order, with its versions in the packs and in log,
// which may be nil. fn may change the slice, but not keep it. Scan reads no values.
func Scan(ctx context.Context, packs []*Pack, ranges Ranges, log Keys, fn func(key string, versions []Version) error) error {
	s := scanner{fn: fn}
	for i, p := range packs {
		if err := s.advance(&cursor{pack: p, order: i, ranges: ranges, blocks: p.index}); err != nil {
			return err
		}
	}
	upTo := func(end string) (err error) {
		for err == nil && len(s.cursors) > 0 && (end == "" || string(s.first().key) < end) {
			err = s.emit(ctx, string(s.first().key), nil)
		}
		return err
	}
	if log != nil {
		for key, recent := range log {
			if err := upTo(key); err != nil {
				return err
			}
			if err := s.emit(ctx, key, recent); err != nil {
				return err
			}
		}
	}
	return upTo("")
}

// normalize sorts versions, joins adjacent runs, and removes the duplicates that a crash leaves.
func normalize(versions []Version) []Version {
	for i := 1; i < len(versions); i++ {
		if versions[i].Revision < versions[i-1].Revision {
			slices.SortStableFunc(versions, func(a, b Version) int { return cmp.Compare(a.Revision, b.Revision) })
			break
		}
	}
	n := 1
	for i := 1; i < len(versions); i++ {
		switch last, v := &versions[n-1], &versions[i]; {
		case last.absorb(v):
		case v.Revision <= last.Last && last.Thinned > 0: // alone, it would seem to last until the end of the run
		case v.Revision == last.Revision && v.Is(Deleted) == last.Is(Deleted):
			if v.Pack == nil || v.Thinned > 0 {
				*last = *v
			}
		case n == i:
			n++
		default:
			versions[n] = *v
			n++
		}
	}
	return versions[:n]
}

// absorb extends v by next if both are runs, of the same kind unless they overlap.
func (v *Version) absorb(next *Version) bool {
	if v.Thinned == 0 || next.Thinned == 0 {
		return false
	}
	if v.Is(Purged) != next.Is(Purged) && next.Revision > v.Last {
		return false
	}
	if v.Intent != next.Intent {
		v.Intent = 0
	}
	if next.Last > v.Last { // otherwise it was saved twice
		v.Thinned = int32(min(int64(v.Thinned)+int64(next.Thinned), math.MaxInt32))
	}
	v.Last = max(v.Last, next.Last)
	return true
}
