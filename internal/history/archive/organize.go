package archive

import (
	"context"
	"errors"
	"io"
	"math"
	"math/big"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/storage/space/headroom"
)

const (
	// The retention is divided into periods, and a pack stays within one, since it expires as a whole.
	periods      = 24
	maxPackBytes = 16 << 20
	// Each merge compresses its values again, so one should suffice to fill a pack with plain segments.
	maxMerged = 64
	// Smaller plain segments wait for more, which spares an idle cluster's disk.
	minPackBytes = 16 << 10
	// In a shared database, plain segments outlive their packing by this long, because other
	// servers, of older releases too, look there for the records that are missing from the log.
	sharedGrace = 2 * refusalPatience
)

// limits returns the highest limits that apply.
func (a *Archive) limits(c contents) (s settings) {
	for _, n := range a.inForce(c) {
		s.retention, s.maxBytes = max(s.retention, n.retention), max(s.maxBytes, n.maxBytes)
	}
	return s
}

// allowance returns how much of its disk the history may take.
func (a *Archive) allowance(c contents, margin headroom.Margin) int64 {
	if d, ok := a.blobs.(*directory); ok {
		return margin.Allowance(d.data, sizeOf(c.segments))
	}
	return math.MaxInt64
}

// readable returns the segments that a View has.
func (a *Archive) readable(segments []segment) []segment {
	return chain(slices.DeleteFunc(slices.Clone(segments), func(s segment) bool { return s.number <= a.damaged.Load() }))
}

// nextMerge returns the next segments of a chain that should become one pack, if any.
func nextMerge(segments []segment, limits settings) []segment {
	limit := min(limits.maxBytes/3, maxPackBytes)
	period := func(s segment) int64 { return s.written / max(int64(limits.retention.Seconds())/periods, 1) }
	fit := func(group []segment) bool {
		return len(group) <= maxMerged && sizeOf(group) <= limit && period(group[0]) == period(group[len(group)-1])
	}
	for i := range segments {
		if s := segments[i]; s.packed {
			// Waiting for a partner of its size keeps a pack from being rewritten at each compaction.
			if i+1 < len(segments) && segments[i+1].packed && fit(segments[i:i+2]) &&
				(s.bytes <= 2*segments[i+1].bytes || period(s) != period(segments[len(segments)-1])) {
				return segments[i : i+2]
			}
			continue
		}
		end := i + 1
		for end < len(segments) && !segments[end].packed && fit(segments[i:end+1]) {
			end++
		}
		if end < len(segments) || sizeOf(segments[i:]) >= minPackBytes {
			return segments[i:end]
		}
		break
	}
	return nil
}

// organize turns plain segments into packs, merges those, and thins them out if the history is full.
// In a shared database, the caller has the lock of the blobs.
func (a *Archive) organize(ctx context.Context) {
	var err error
	for more := a.active && len(a.unsaved) == 0; more && err == nil; {
		more, err = a.organizeOnce(ctx)
	}
	if _, damaged := errors.AsType[*DamagedError](err); damaged {
		a.Damaged(ctx, err)
		a.organize(ctx)
	} else if err == nil {
		delete(a.said, "organize")
	} else if ctx.Err() == nil && a.once("organize") {
		a.opt.Logger.WithError(err).Warn("the history cannot be indexed, so it takes more space and time; trying again after the next compaction")
	}
}

func (a *Archive) organizeOnce(ctx context.Context) (more bool, err error) {
	c, err := a.look(ctx)
	if err != nil {
		return false, err
	}
	if err := remove(ctx, a.editor, a.obsolete(c), nil); err != nil {
		return false, err
	}
	v := &View{blobs: a.blobs, segments: a.readable(c.segments), compacted: math.MaxInt64}
	r := v.newReader(ctx)
	r.spool.dir, _ = a.blobs.(*directory)
	defer r.spool.close()
	limits := a.limits(c)
	limits.maxBytes = min(limits.maxBytes, a.allowance(c, headroom.History)/8) // a pack is on the disk several times while it is rewritten
	if group := nextMerge(v.segments, limits); group != nil {
		_, err = a.rewrite(ctx, r, group, nil)
		return true, err
	}
	return a.thin(ctx, r, c)
}

// obsolete returns the segments that a pack has replaced, and that no server needs.
func (a *Archive) obsolete(c contents) (all []segment) {
	room := a.limits(c).maxBytes / 4
	for _, s := range slices.Backward(c.replaced) {
		if a.opt.Shared && !s.packed {
			room -= s.bytes
			if s.through == c.newest().through || room > 0 && a.now().Sub(time.Unix(s.written, 0)) < sharedGrace {
				continue
			}
		}
		all = append(all, s)
	}
	slices.Reverse(all)
	return all
}

// rewrite stores a pack that replaces a group, and returns its size. thin has the Refs to give up in a group of one.
func (a *Archive) rewrite(ctx context.Context, r *reader, group []segment, thin *big.Int) (int64, error) {
	packs, err := r.open(group)
	if err != nil {
		return 0, err
	}
	// After a crash, versions are saved again. Thinning would not see their second copies.
	earlier, err := r.open(slices.DeleteFunc(slices.Clone(r.segments), func(s segment) bool {
		overlaps := s.through > group[0].after // it is from another node, and expires first
		return overlaps || group[0].packed || s.number >= group[0].number || s.through < group[0].after && group[0].after > a.interrupted
	}))
	if err != nil {
		return 0, err
	}
	output := spool{dir: r.spool.dir}
	defer output.close()
	merged, err := output.add(func(values io.Writer) ([]byte, error) {
		return pack.Merge(ctx, values, earlier, packs, func(v *pack.Version) bool { return thin != nil && thin.Bit(int(v.Ref)) == 1 })
	})
	if err != nil {
		return 0, err
	}
	last := group[len(group)-1]
	p := segment{packed: true, first: last.number, number: last.number, after: last.after, began: group[0].firstWritten(), written: last.written, bytes: merged.size()}
	for _, s := range group { // servers that lost the lock may have left overlapping ones
		p.first, p.after = min(p.first, s.firstNumber()), min(p.after, s.after)
		p.through, p.thinnings = max(p.through, s.through), max(p.thinnings, s.thinnings)
	}
	if thin != nil || slices.ContainsFunc(group, func(s segment) bool { return !p.replaces(s) }) {
		p.thinnings++
	}
	bounded, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	if err := merged.store(bounded, a.editor, p.name()); err != nil {
		return 0, err
	}
	a.stamps[p] = a.stamps[last]
	return p.bytes, nil
}
