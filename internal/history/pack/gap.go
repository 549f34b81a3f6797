package pack

import (
	"context"
	"io"
)

// Gap is a span of revisions whose writes are lost, discarded or unknown. The states at After and
// at Until are exact, and no state between them is.
type Gap struct {
	After, Until int64
	Began, Ended int64 // Unix times: the last one known to have After, and the first one known to have Until
}

// Hides reports whether the state at a revision is unknown.
func (g Gap) Hides(revision int64) bool { return g.After < revision && revision < g.Until }

// Cut copies a pack without the versions of a key after last(key), and without the tallies that begin
// after a revision. The result is head, followed by what Cut writes to values.
func Cut(ctx context.Context, values io.Writer, p *Pack, revision int64, last func(key string) int64) (head []byte, err error) {
	b := newBuilder()
	err = p.Tallies(func(t Tally) {
		if t.Revision <= revision {
			b.tallies.Add(t)
		}
	})
	if err != nil {
		return nil, err
	}
	var reader Values
	err = Scan(ctx, []*Pack{p}, Everything, nil, func(key string, versions []Version) error {
		end := last(key)
		for _, v := range versions {
			if v.Revision > end {
				break
			}
			v.Last = min(v.Last, end)
			r, err := reader.Read(&v)
			if err != nil {
				return err
			}
			b.add(key, v, &r)
			if err := b.values.drain(values); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return b.finish(), b.values.drain(values)
}
