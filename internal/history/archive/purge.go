package archive

import (
	"context"
	"errors"
	"math"
	"math/big"
	"slices"

	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
)

// Mask hides the values that purges cover, even if Archive.Purge has not removed them yet.
func (v *View) Mask(purges purge.List) { v.purges = purges }

// Purge removes the values that purges cover from all segments, whether or not a View reaches them.
// The log must have deleted these versions.
func (a *Archive) Purge(ctx context.Context, purges purge.List) error {
	defer a.blobs.Lock(ctx)()
	a.mu.Lock()
	defer a.unlock()
	a.purges = purges
	return a.scrub(ctx)
}

// scrub rewrites the segments that have purged values. A damaged one does not hold up the others.
func (a *Archive) scrub(ctx context.Context) error {
	if len(a.purges) == 0 {
		return nil
	}
	if err := a.flush(ctx); err != nil {
		return err
	}
	c, err := read(ctx, a.editor)
	if err != nil {
		return err
	}
	var errs []error
	for _, s := range c.segments {
		errs = append(errs, a.scrubSegment(ctx, s))
	}
	// Delete also removes unfinished files, and the history of replaced data.
	return errors.Join(append(errs, remove(ctx, a.editor, c.replaced, nil), a.editor.Delete(ctx))...)
}

func (a *Archive) scrubSegment(ctx context.Context, s segment) error {
	v := &View{blobs: a.blobs, segments: []segment{s}, compacted: math.MaxInt64}
	found, err := v.hasPurged(ctx, a.purges)
	if err != nil || !found {
		return err
	}
	v.Mask(a.purges)
	r := v.newReader(ctx)
	r.spool.dir, _ = a.blobs.(*directory)
	defer r.spool.close()
	if _, err := a.rewrite(ctx, r, v.segments, new(big.Int)); err != nil {
		return err
	}
	return a.editor.Delete(ctx, s.name())
}

func (v *View) hasPurged(ctx context.Context, purges purge.List) (found bool, err error) {
	r := v.newReader(ctx)
	packs, err := r.open(v.segments)
	if err != nil {
		return false, err
	}
	err = pack.Scan(ctx, packs, purges.Ranges(), nil, func(key string, versions []pack.Version) error {
		found = found || slices.ContainsFunc(versions, func(v pack.Version) bool {
			return v.Thinned == 0 && !v.Is(pack.Deleted) && purges.Covers(key, v.Revision)
		})
		return nil
	})
	return found, err
}

// purged implements pack.File.Purged.
func (v *View) purged(key []byte, revision int64) bool {
	return len(v.purges) > 0 && v.purges.Covers(string(key), revision)
}
