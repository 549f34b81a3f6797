package past

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/keelson-io/keelson/internal/snapshot"
)

// indexedReader is an indexed copy of other Readers. It finds a key without a scan, and is
// safe for concurrent use.
type indexedReader struct {
	newest, compacted int64
	keys              []string // in order
	versions          map[string][]storedVersion
	values            *valueStore
	seed              maphash.Seed
	gaps              []gap  // in order
	jumps             jumps  // of the first Reader
	marks             []mark // in order
	unkept            []unkept
	parts             int // number of calls of extend
}

// storedVersion is a version without its key.
type storedVersion struct {
	revision, created, lease int64
	time                     int64  // in nanoseconds since 1970; 0 is not known
	sum                      uint64 // of the value
	thinned, thinnedUntil    int64
	deleted, purged          bool
	part                     int // the last call of extend that found this version again
	valueRef
}

// gap is a range of revisions between two parts: later than after, up to until. Only the last
// version of each key in it is known.
type gap struct{ after, until int64 }

// mark says that a revision existed at a time. If exact is set, no later one did.
type mark struct {
	revision int64
	at       time.Time
	exact    bool
}

// Copy reads all of r and closes it. Values that do not fit in memory spill to a temporary
// file. The result is indexed and safe for concurrent use.
func Copy(ctx context.Context, r Reader, aside snapshot.Aside) (Reader, error) {
	c := newIndexedReader(aside)
	if err := errors.Join(c.load(ctx, r), r.Close()); err != nil {
		return nil, c.values.close(err)
	}
	return c.finish(), nil
}

func newIndexedReader(aside snapshot.Aside) *indexedReader {
	return &indexedReader{versions: make(map[string][]storedVersion), values: &valueStore{tempDir: aside, budget: memoryBudget}, seed: maphash.MakeSeed()}
}

// load copies the first Reader.
func (c *indexedReader) load(ctx context.Context, r Reader) error {
	c.newest, c.compacted = r.Revisions()
	all := everything(r, &c.unkept)
	all.Gap = func(g Gap) { c.jumps = append(c.jumps, g) }
	return r.Versions(ctx, all, c.add)
}

// add appends a version to its key.
func (c *indexedReader) add(v *Version) error {
	s, err := c.store(v, maphash.Bytes(c.seed, v.Value))
	c.versions[string(v.Key)] = append(c.versions[string(v.Key)], s)
	return err
}

func (c *indexedReader) store(v *Version, sum uint64) (s storedVersion, err error) {
	s = storedVersion{revision: v.Revision, created: v.Created, lease: v.Lease, sum: sum, deleted: v.Deleted, thinned: v.Thinned, thinnedUntil: v.ThinnedUntil}
	s.purged = v.Purged
	if !v.Time.IsZero() {
		s.time = v.Time.UnixNano()
	}
	s.valueRef, err = c.values.put(v.Value)
	return s, err
}

// finish builds the index once all versions are loaded.
func (c *indexedReader) finish() *indexedReader {
	c.keys = slices.Sorted(maps.Keys(c.versions))
	return c
}

// Revisions implements Reader.
func (c *indexedReader) Revisions() (newest, compacted int64) { return c.newest, c.compacted }

// Close implements Reader.
func (c *indexedReader) Close() error { return c.values.close(nil) }

// each calls fn with the selected keys: range by range, and in order.
func (c *indexedReader) each(sel Selection, fn func(key string) error) error {
	for i, r := range sel.Ranges {
		from, _ := slices.BinarySearch(c.keys, r.From)
		for _, key := range c.keys[from:] {
			if !r.Has([]byte(key)) {
				break
			}
			if first, ok := sel.find([]byte(key)); !ok || first != i {
				continue
			}
			if err := fn(key); err != nil {
				return err
			}
		}
	}
	return nil
}

// read returns a version of a key with its value.
func (c *indexedReader) read(key string, s storedVersion) (v Version, err error) {
	v = Version{Key: []byte(key), Revision: s.revision, Created: s.created, Lease: s.lease, Deleted: s.deleted, Thinned: s.thinned, ThinnedUntil: s.thinnedUntil}
	v.Purged = s.purged
	if i := c.gapOf(s.revision); i >= 0 {
		v.Unseen = c.gaps[i].after
	}
	if s.time != 0 {
		v.Time = time.Unix(0, s.time)
	} else {
		v.After, v.Until = c.between(s.revision)
	}
	c.jumps.mark(&v)
	if !v.Deleted {
		v.Value, err = c.value(s.valueRef)
	}
	return v, err
}

// value returns a copy, because the stored value is shared.
func (c *indexedReader) value(k valueRef) ([]byte, error) {
	value, err := c.values.get(k)
	return bytes.Clone(value), err
}

// gapOf returns the gap that has a revision, or -1.
func (c *indexedReader) gapOf(revision int64) int {
	return slices.IndexFunc(c.gaps, func(g gap) bool { return revision > g.after && revision <= g.until })
}

// between returns the earliest and the latest time at which a revision can have been written,
// as far as the marks tell.
func (c *indexedReader) between(revision int64) (after, until time.Time) {
	for _, m := range c.marks {
		if m.revision >= revision {
			until = m.at
			break
		}
		if m.exact {
			after = m.at
		}
	}
	if after.After(until) { // clocks were set
		return time.Time{}, until
	}
	return after, until
}

// Live implements Reader.
func (c *indexedReader) Live(_ context.Context, sel Selection, revision int64, fn func(*Version) error) error {
	revision = cmp.Or(revision, c.newest)
	if err := checkRevision(revision, c.newest, c.compacted); err != nil {
		return err
	}
	if err := cmp.Or(c.jumps.check(revision), c.checkGap(sel, revision)); err != nil {
		return err
	}
	c.reportUnkept(sel, revision, revision)
	return c.each(sel, func(key string) error {
		versions := c.versions[key]
		next := firstAfter(versions, revision)
		if next == 0 || versions[next-1].deleted {
			return nil
		}
		v, err := c.read(key, versions[next-1])
		if err = cmp.Or(err, sel.checkThinned(&v, revision)); err != nil {
			return err
		}
		return fn(&v)
	})
}

// firstAfter returns the index of the first version after a revision.
func firstAfter(versions []storedVersion, revision int64) int {
	return sort.Search(len(versions), func(i int) bool { return versions[i].revision > revision })
}

// checkGap refuses a revision in a gap if a selected key was written later in the same gap. The
// key may have had unseen versions before that.
func (c *indexedReader) checkGap(sel Selection, revision int64) error {
	i := c.gapOf(revision)
	if i < 0 {
		return nil
	}
	g := c.gaps[i]
	return c.each(sel, func(key string) error {
		versions := c.versions[key]
		if next := firstAfter(versions, revision); next < len(versions) && versions[next].revision <= g.until {
			return fmt.Errorf("revision %d: %w: no backup has it; the nearest ones that are known are %d and %d", revision, ErrCompacted, g.after, g.until)
		}
		return nil
	})
}

// Versions implements Reader.
func (c *indexedReader) Versions(ctx context.Context, sel Selection, fn func(*Version) error) error {
	c.reportUnkept(sel, sel.After, c.newest)
	type one struct {
		key string
		n   int // of its versions
	}
	c.jumps.report(sel)
	var all []one
	if err := c.each(sel, func(key string) error {
		for n := range c.versions[key] {
			all = append(all, one{key, n})
		}
		return nil
	}); err != nil {
		return err
	}
	slices.SortStableFunc(all, func(a, b one) int {
		return cmp.Compare(c.versions[a.key][a.n].revision, c.versions[b.key][b.n].revision)
	})
	for _, o := range all {
		versions := c.versions[o.key]
		v, err := c.read(o.key, versions[o.n])
		if err == nil && sel.Before && o.n > 0 && !versions[o.n-1].deleted {
			v.Before, err = c.value(versions[o.n-1].valueRef)
			v.Before = nonNil(v.Before)
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if err := fn(&v); err != nil {
			return err
		}
	}
	return nil
}
