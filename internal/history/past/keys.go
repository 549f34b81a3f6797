package past

import (
	"cmp"
	"context"
	"slices"
)

const (
	maxRuns       = 1000 // keeps a request far below the size limit
	maxCachedKeys = 250_000
)

// run is a range of neighboring keys that a selection matches. The values of the keys between runs are not read.
type run struct {
	Range
	keys    int // in the range; 0 if they were not listed
	skipped int // keys between it and the previous run of its listing; 0 for the first
}

// listing identifies a list of keys: the state at a revision, or those written after one revision and up to another.
type listing struct {
	Range
	after, revision int64
	state           bool
}

// keyCache has the listings of a Reader, since one command asks several questions about the same keys.
type keyCache map[listing][][]byte

// runs returns the runs of the matching keys. It calls list unless it has the keys.
func (c keyCache) runs(ctx context.Context, id listing, match func([]byte) bool, list func(add func([]byte) error) error) ([]run, error) {
	var all []run
	skipped := 0
	visit := func(key []byte) error {
		switch last := len(all) - 1; {
		case !match(key):
			if last >= 0 {
				skipped++
			}
		case last >= 0 && skipped == 0:
			all[last].End = Key(string(key)).End
			all[last].keys++
		default:
			all = append(all, run{Key(string(key)), 1, skipped})
			skipped = 0
		}
		return ctx.Err()
	}
	keys, cached := c[id]
	if cached {
		for _, key := range keys {
			if err := visit(key); err != nil {
				return nil, err
			}
		}
		return all, nil
	}
	room := maxCachedKeys
	for _, other := range c {
		room -= len(other)
	}
	err := list(func(key []byte) error {
		if len(keys) < room {
			keys = append(keys, key)
		}
		return visit(key)
	})
	if err == nil && len(keys) < room {
		c[id] = keys
	}
	return all, err
}

// rangesOf returns the ranges of runs for one request. If there are too many, it joins those with the fewest keys between them.
func rangesOf(runs []run) (ranges []Range) {
	var gaps []int // the indexes of the runs that can be joined to the previous one
	for i := 1; i < len(runs); i++ {
		if runs[i].skipped > 0 {
			gaps = append(gaps, i)
		}
	}
	slices.SortStableFunc(gaps, func(a, b int) int { return cmp.Compare(runs[a].skipped, runs[b].skipped) })
	gaps = gaps[:min(max(len(runs)-maxRuns, 0), len(gaps))]
	slices.Sort(gaps)
	for i, r := range runs {
		if _, closed := slices.BinarySearch(gaps, i); closed {
			ranges[len(ranges)-1].End = r.End
		} else {
			ranges = append(ranges, r.Range)
		}
	}
	return ranges
}
