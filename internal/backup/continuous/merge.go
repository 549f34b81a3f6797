package continuous

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// smallBytes is the size below which a log object is worth merging.
const smallBytes = 256 << 10

// run is consecutive log objects that become one.
type run struct {
	names      []string
	data       []byte
	first, end point
}

// merge concatenates small log objects. It returns the position before which it found the chain
// damaged, or 0. Objects beyond what p has shipped are left alone: the shipper has not seen them,
// and must collide with them. The newest object also stays, since a reader can ask for it by name:
// if a listing lacks a merged object, the chain then has a gap, and does not just end early.
func (k *keeper) merge(ctx context.Context, b *Backup, t *objects, p *progress) (broken eventlog.Position, err error) {
	if broken, err = k.checkMerged(ctx, b, t); err != nil {
		return 0, err
	}
	k.forgetReplaced(b, p.shipped)
	chain := chain{broken: broken}
	unneeded := 0 // the first objects are not needed for the newest state
	if len(t.fulls) > 0 {
		unneeded = len(t.log) - len(t.after(t.copied()))
	}
	if len(t.log) == 0 {
		chain.end = t.copied()
	}
	var r run
	for i, o := range t.log {
		if o.first > p.shipped {
			break
		}
		chain.begin(o, i == 0)
		found, err := k.inspect(ctx, b, o, p.id, i >= unneeded)
		if err != nil {
			return chain.broken, err
		}
		chain.finish(found, t.lastOf(i, p.shipped))
		if !r.takes(found.small) {
			if err := k.replace(ctx, t, &r); err != nil {
				return chain.broken, err
			}
		}
		if found.small != nil && found.end < p.shipped {
			r.add(o.name, found.small)
		}
	}
	return chain.brokenUpTo(p.shipped), k.replace(ctx, t, &r)
}

// takes reports whether f continues the run. It is nil for an object that is not merged.
func (r *run) takes(f *frame) bool { return f != nil && f.After == r.end && len(r.data) < frameBytes }

func (r *run) add(name string, f *frame) {
	if len(r.names) == 0 {
		r.first = f.After
	}
	r.names, r.data, r.end = append(r.names, name), append(r.data, f.encode()...), f.End
}

// inspected is what a merge has learned about a log object.
type inspected struct {
	end     eventlog.Position // unknownEnd if it is damaged, or was not read
	damaged bool
	small   *frame // its content, if it is worth merging
}

const unknownEnd eventlog.Position = 0

// inspect reads an object of the timeline id, unless its end is known, or it is large and not needed.
func (k *keeper) inspect(ctx context.Context, b *Backup, o logObject, id string, needed bool) (inspected, error) {
	cached, _ := k.large.Load(o)
	end, _ := cached.(eventlog.Position)
	if end = cmp.Or(end, o.last); end != unknownEnd || o.size >= smallBytes && !needed {
		return inspected{end: end}, nil
	}
	frames, err := b.frames(ctx, o.name)
	switch {
	case errors.Is(err, errDamaged):
		return inspected{damaged: true}, nil
	case err != nil:
		return inspected{}, err
	case len(frames) != 1 || frames[0].ID != id || frames[0].After.Position+1 != o.first:
		return inspected{damaged: true}, nil
	case o.size >= smallBytes:
		k.large.Store(o, frames[0].End.Position)
		return inspected{end: frames[0].End.Position}, nil
	}
	return inspected{end: frames[0].End.Position, small: &frames[0]}, nil
}

// forgetReplaced drops the cached ends of shipped objects that are gone, or have another size.
func (k *keeper) forgetReplaced(b *Backup, shipped eventlog.Position) {
	k.large.Range(func(o, _ any) bool {
		if o, ok := o.(logObject); ok && o.first <= shipped && b.sizes[o.name] != o.size {
			k.large.Delete(o)
		}
		return true
	})
}

// chain finds the gaps and the damage in the log objects of a timeline, which it is given in order.
type chain struct {
	end    eventlog.Position // of the previous object, or unknownEnd
	broken eventlog.Position // the newest position that is missing or damaged, or 0
}

func (c *chain) begin(o logObject, first bool) {
	if (first || c.end != unknownEnd) && o.first > c.end+1 {
		c.broken = max(c.broken, o.first-1)
	}
}

// finish takes the last position that the object should have.
func (c *chain) finish(o inspected, last eventlog.Position) {
	if c.end = o.end; o.damaged {
		c.broken = max(c.broken, last)
	}
}

func (c *chain) brokenUpTo(shipped eventlog.Position) eventlog.Position {
	if c.end != unknownEnd && c.end < shipped {
		return shipped
	}
	return c.broken
}

// lastOf returns the position at which the log object i should end.
func (t *objects) lastOf(i int, shipped eventlog.Position) eventlog.Position {
	if i+1 < len(t.log) {
		return t.log[i+1].first - 1
	}
	return shipped
}

// copied returns the position of the newest full copy, or 0.
func (t *objects) copied() eventlog.Position {
	if len(t.fulls) == 0 {
		return 0
	}
	return eventlog.Position(t.fulls[len(t.fulls)-1].position)
}

// checkMerged returns the end of the last damaged merged object after the newest full copy, or 0.
// It reads only the objects that this process has not seen with their current size.
func (k *keeper) checkMerged(ctx context.Context, b *Backup, t *objects) (broken eventlog.Position, err error) {
	intact := make(map[string]int64)
	for _, o := range t.log {
		if o.last <= t.copied() {
			continue
		}
		if size, ok := k.intact[o.name]; !ok || size != o.size {
			frames, err := b.stored(ctx, o.name)
			if err != nil && !errors.Is(err, errDamaged) {
				return 0, err
			}
			if err != nil || frames[len(frames)-1].End.Position != o.last {
				broken = o.last
				continue
			}
		}
		intact[o.name] = o.size
	}
	k.intact = intact
	return broken, nil
}

// replace stores a run as one object, deletes its pieces, and empties it.
func (k *keeper) replace(ctx context.Context, t *objects, r *run) error {
	if len(r.names) == 0 {
		return nil
	}
	defer func() { *r = run{} }()
	name := fmt.Sprintf(mergedName, t.number, r.first.Position+1, r.end.Position)
	if err := createVerified(ctx, k.Bucket, name, r.data); err != nil {
		return err
	}
	k.intact[name] = int64(len(r.data))
	return k.remove(ctx, r.names)
}

// removePieces finishes interrupted merges. The pieces of a damaged object stay until it expires.
func (k *keeper) removePieces(ctx context.Context, b *Backup) error {
	for _, name := range slices.Sorted(maps.Keys(b.pieces)) {
		_, _, err := b.merged(ctx, name)
		if err == nil {
			err = k.remove(ctx, b.pieceNames(name))
		}
		if err != nil && !errors.Is(err, errDamaged) {
			return err
		}
	}
	return nil
}

// merged fetches a merged object, and verifies it against its name and its timeline. With an error,
// it returns the frames before the damage. id is that of the timeline, or empty if damage hides it.
func (b *Backup) merged(ctx context.Context, name string) (frames []frame, id string, err error) {
	var timeline, first, last int64
	scan(name, mergedName, &timeline, &first, &last)
	start, err := b.named(ctx, fmt.Sprintf(timelineName, timeline))
	if err != nil && !errors.Is(err, errDamaged) {
		return nil, "", err
	}
	frames, err = b.stored(ctx, name)
	switch {
	case len(frames) == 0:
	case start.ID != "" && frames[0].ID != start.ID, int64(frames[0].After.Position)+1 != first:
		frames, err = nil, damaged(name, "it has the content of another object")
	case err == nil && int64(frames[len(frames)-1].End.Position) != last:
		err = damaged(name, "it is truncated")
	}
	return frames, start.ID, err
}

// withPieces fetches a merged object that still has pieces, and continues in those after any damage.
func (b *Backup) withPieces(ctx context.Context, name string) ([]frame, error) {
	frames, id, damage := b.merged(ctx, name)
	if !errors.Is(damage, errDamaged) {
		return frames, damage
	}
	var timeline, next, last int64
	scan(name, mergedName, &timeline, &next, &last)
	if len(frames) > 0 {
		next = int64(frames[len(frames)-1].End.Position) + 1
	}
	for _, o := range b.pieces[name] {
		if int64(o.first) != next {
			continue
		}
		more, err := b.stored(ctx, o.name)
		if err != nil && !errors.Is(err, errDamaged) {
			return nil, err
		}
		if len(more) > 0 && more[0].After.Position+1 == o.first && (id == "" || more[0].ID == id) {
			frames, next = append(frames, more...), int64(more[len(more)-1].End.Position)+1
		}
	}
	if next == last+1 {
		return frames, nil
	}
	return frames, damage
}

// remove deletes objects in order, and stops at the first failure.
func (s *Shipper) remove(ctx context.Context, names []string) error {
	for _, name := range names {
		err := s.Bucket.Delete(ctx, name)
		s.Metrics.undeletable.Set(truth(err != nil))
		if err != nil {
			return err
		}
	}
	return nil
}
