package archive

import (
	"context"
	"slices"

	"github.com/keelson-io/keelson/internal/history/pack"
)

// spareNumbers are skipped at the start of a chain, so that older segments can be put before it.
const spareNumbers = 1 << 24

// prepend stores a segment from elsewhere under a number, with the notes of the gaps that it crosses.
// Callers go from the newest segment to the oldest, so an interruption leaves a valid chain.
func prepend(ctx context.Context, blobs Blobs, s segment, number int64, data *spooled, gaps []pack.Gap) error {
	s.number = number
	if s.packed {
		s.first = number
	}
	ctx, cancel := context.WithTimeout(ctx, readTime)
	defer cancel()
	for _, g := range s.crosses(gaps) {
		if err := blobs.Put(ctx, g.name(), []byte("\n")); err != nil {
			return err
		}
	}
	return data.store(ctx, blobs, s.name())
}

// complete returns the start of a chain, up to the end of the last finished compaction.
func (c contents) complete(chain []segment) []segment {
	if len(c.notes) == 0 { // older releases write none
		return chain
	}
	return slices.DeleteFunc(slices.Clone(chain), func(s segment) bool { return s.number > c.finished() })
}
