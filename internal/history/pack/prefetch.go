package pack

import "slices"

// Extent is a part of a stored file.
type Extent struct {
	Name           string
	Offset, Length int64
}

// Fetch reads extents of several files in one round trip. An extent that it cannot read is nil.
type Fetch func([]Extent) [][]byte

// prefetchBytes is about how much one Fetch reads.
const prefetchBytes = 8 << 20

// Head returns the extent for File.Head, for one of n packs.
func Head(name string, size int64, n int) Extent {
	return Extent{name, 0, min(size, readAhead, prefetchBytes/int64(n))}
}

// PrefetchIndexes reads the rest of the indexes of newly opened packs, as far as the budget allows.
func PrefetchIndexes(packs []*Pack) {
	var short []*Pack
	var extents []Extent
	for _, p := range packs {
		from, end := p.windowAt+int64(len(p.window)), min(p.tallies.offset+p.tallies.size, prefetchBytes/int64(len(packs)))
		if p.file.Fetch != nil && from < end {
			short = append(short, p)
			extents = append(extents, Extent{p.file.Name, from, end - from})
		}
	}
	if len(short) == 0 {
		return
	}
	for i, data := range short[0].file.Fetch(extents) {
		short[i].window = slices.Concat(short[i].window, data)
	}
}

// Expect announces the versions that Read gets next, in order, so that it can fetch their blocks together.
func (r *Values) Expect(versions []*Version) { r.expected = versions }

// prefetch fetches the block of v with those that are expected after it, unless an earlier call has.
func (r *Values) prefetch(v *Version) {
	if _, ok := r.fetched[v.block()]; ok || v.Pack.file.Fetch == nil {
		return
	}
	at := slices.Index(r.expected, v)
	if at < 0 {
		return
	}
	var blocks []*block
	var extents []Extent
	fetched, bytes := make(map[*block][]byte), int64(0)
	for _, next := range r.expected[at:] {
		b := next.block()
		if _, ok := fetched[b]; ok || next.Pack.file.Fetch == nil || bytes >= prefetchBytes {
			continue
		}
		bytes += b.size
		fetched[b] = r.fetched[b]
		if fetched[b] == nil {
			blocks = append(blocks, b)
			extents = append(extents, Extent{next.Pack.file.Name, b.offset, b.size})
		}
	}
	r.fetched = fetched
	for i, data := range v.Pack.file.Fetch(extents) {
		fetched[blocks[i]] = data
	}
}
