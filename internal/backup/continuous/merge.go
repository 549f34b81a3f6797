package continuous

import (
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
	var r run
	var end eventlog.Position // of the previous object; 0 if unknown
	needed := t.log           // for the newest state
	if len(t.fulls) > 0 {
		copied := eventlog.Position(t.fulls[len(t.fulls)-1].position)
		if needed = t.after(copied); len(t.log) == 0 {
			end = copied
		}
	}
	k.large.Range(func(o, _ any) bool {
		if o, ok := o.(logObject); ok && o.first <= p.shipped && b.sizes[o.name] != o.size {
			k.large.Delete(o)
		}
		return true
	})
	for i, o := range t.log {
		if o.first > p.shipped {
			break
		}
		if (i == 0 || end != 0) && o.first > end+1 {
			broken = max(broken, o.first-1)
		}
		var frames []frame
		known, _ := k.large.Load(o)
		if end, _ = known.(eventlog.Position); end == 0 {
			end = o.last
		}
		if end == 0 && (o.size < smallBytes || i >= len(t.log)-len(needed)) {
			frames, err = b.frames(ctx, o.name)
			switch {
			case err != nil && !errors.Is(err, errDamaged):
				return broken, err
			case err != nil || len(frames) != 1 || frames[0].ID != p.id || frames[0].After.Position+1 != o.first:
				last := p.shipped
				if i+1 < len(t.log) {
					last = t.log[i+1].first - 1
				}
				frames, broken = nil, max(broken, last)
			case o.size >= smallBytes:
				frames, end = nil, frames[0].End.Position
				k.large.Store(o, end)
			default:
				end = frames[0].End.Position
			}
		}
		if len(frames) == 0 || frames[0].After != r.end || len(r.data) >= frameBytes {
			if err := k.replace(ctx, t, &r); err != nil {
				return broken, err
			}
		}
		if len(frames) > 0 && end < p.shipped {
			if len(r.names) == 0 {
				r.first = frames[0].After
			}
			r.names, r.data, r.end = append(r.names, o.name), append(r.data, frames[0].encode()...), frames[0].End
		}
	}
	if end != 0 && end < p.shipped {
		broken = p.shipped
	}
	return broken, k.replace(ctx, t, &r)
}

// checkMerged returns the end of the last damaged merged object after the newest full copy, or 0.
// It reads only the objects that this process has not seen with their current size.
func (k *keeper) checkMerged(ctx context.Context, b *Backup, t *objects) (broken eventlog.Position, err error) {
	var copied eventlog.Position
	if len(t.fulls) > 0 {
		copied = eventlog.Position(t.fulls[len(t.fulls)-1].position)
	}
	intact := make(map[string]int64)
	for _, o := range t.log {
		if o.last <= copied {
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
