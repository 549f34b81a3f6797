package archive

import (
	"context"

	"github.com/keelson-io/keelson/internal/history/pack"
)

// fetcher is implemented by Blobs whose round trips are slow.
type fetcher interface {
	// Fetch reads parts of blobs in one round trip. A part that it cannot read is nil.
	Fetch(ctx context.Context, extents []pack.Extent) [][]byte
}

// fetchOf returns nil unless blobs is a fetcher.
func fetchOf(ctx context.Context, blobs Blobs) pack.Fetch {
	f, ok := blobs.(fetcher)
	if !ok {
		return nil
	}
	return func(extents []pack.Extent) [][]byte {
		ctx, cancel := context.WithTimeout(ctx, readTime)
		defer cancel()
		return f.Fetch(ctx, extents)
	}
}

// openTogether is open in two round trips.
func (r *reader) openTogether(segments []segment) ([]*pack.Pack, error) {
	var unopened []segment
	var extents []pack.Extent
	for _, s := range segments {
		if r.opened[s] == nil {
			unopened = append(unopened, s)
			extents = append(extents, pack.Head(s.name(), s.bytes, len(segments)))
		}
	}
	if r.fetch != nil && len(unopened) > 0 {
		r.heads = make(map[segment][]byte)
		for i, head := range r.fetch(extents) {
			r.heads[unopened[i]] = head
		}
		packs, err := r.open(unopened)
		if err != nil {
			return nil, err
		}
		pack.PrefetchIndexes(packs)
	}
	return r.open(segments)
}
