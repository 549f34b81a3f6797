package store

import "context"

// When a get misses the cache, the store prefetches the values of the following keys. A
// client that reads one object of a resource usually reads others, and a batched read takes
// a third of the time per value. Prefetching only fills the first half of the cache, which
// would otherwise be empty.

const (
	prefetchKeys  = 64        // the number of keys read at once
	prefetchBytes = 128 << 10 // about the size of the values read at once

	// If more than prefetchMaxOutliers values are over prefetchWindow records away in the
	// log, the keys were not written in order, and reading them together saves nothing.
	prefetchWindow      = 4096
	prefetchMaxOutliers = 8

	// After a prefetch of fewer than prefetchMinValues values, the next prefetchBackoff
	// misses start none: each attempt costs an index search.
	prefetchMinValues = 4
	prefetchBackoff   = 64
)

// requestPrefetch asks prefetchLoop for the values from e on, unless it is busy or backing
// off, or the cache is half full. It does not block.
func (s *Store) requestPrefetch(e *entry) {
	if s.values.cache.size() >= s.opt.CacheBytes/2 || s.prefetchSkips.Add(-1) >= 0 {
		return
	}
	select {
	case s.prefetchKey <- e.key:
	default:
	}
}

// prefetchLoop prefetches values until ctx ends. It remembers and skips damaged records,
// which would otherwise keep their neighbours from ever being prefetched.
func (s *Store) prefetchLoop(ctx context.Context) {
	damaged := make(map[int64]bool)
	skip := func(seq int64) bool { return damaged[seq] || s.values.cache.has(seq) }
	for {
		select {
		case <-ctx.Done():
			return
		case key := <-s.prefetchKey:
			seqs := s.current().valuesFrom(key, skip)
			if len(seqs) < prefetchMinValues {
				s.prefetchSkips.Store(prefetchBackoff)
			}
			if _, err := s.values.read(ctx, seqs); !isDamage(err) {
				continue // requests for these values report any other error
			}
			for _, seq := range seqs {
				if _, err := s.values.read(ctx, []int64{seq}); isDamage(err) {
					damaged[seq] = true
				}
			}
		}
	}
}

// valuesFrom returns the records with the values of the keys from key on, without those
// for which skip returns true.
func (st *state) valuesFrom(key string, skip func(seq int64) bool) (seqs []int64) {
	seen, far, room, first := 0, 0, prefetchBytes, int64(0)
	st.ascend(span{from: key, unbounded: true}, 0, func(e *entry) bool {
		v := &e.last
		if seen++; seen == 1 {
			first = v.seq
		}
		switch {
		case v.seq < first-prefetchWindow || v.seq > first+prefetchWindow:
			far++
		case !v.tombstone() && !skip(v.seq):
			seqs = append(seqs, v.seq)
			room -= int(v.size)
		}
		return len(seqs) < prefetchKeys && room > 0 && seen < 4*prefetchKeys && far <= prefetchMaxOutliers
	})
	return seqs
}
