package archive

import (
	"context"

	"github.com/keelson-io/keelson/internal/history/pack"
)

// fetchOf returns nil unless blobs are in a database. A server without a history has no blobs.
func fetchOf(ctx context.Context, blobs Blobs) pack.Fetch {
	if blobs == nil || blobs.Database() == nil {
		return nil
	}
	return func(extents []pack.Extent) [][]byte {
		ctx, cancel := context.WithTimeout(ctx, readTime)
		defer cancel()
		return blobs.Database().Fetch(ctx, extents)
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
