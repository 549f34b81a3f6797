package source

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/purge/ledger"
)

// purgeMask hides purged values in the backups of a join. The join opens the current data before it reads any
// backup, and then reads the newest part first, so each part is masked with the purges of all later ones.
type purgeMask struct {
	all      *Reader
	purges   purge.List
	complete bool // a server has listed them, so records in the parts do not count
}

// newPurgeMask begins with the purges beside the backups.
func newPurgeMask(ctx context.Context, all *Reader, from []part) *purgeMask {
	m := &purgeMask{all: all}
	keys, _ := cli.Keys(all.cmd) // Find reports a key that it lacks
	reader, searched := ledger.Reader{Keys: keys}, make(map[[2]string]bool)
	for _, f := range from {
		series := f.id
		if f.timeline != nil {
			series = f.timeline.Series()
		}
		if series == "" || searched[[2]string{f.given, series}] {
			continue
		}
		searched[[2]string{f.given, series}] = true
		for _, in := range cli.LocationOfBackup(ctx, f.Address) {
			m.add(reader.Find(ctx, in, series, lineage.Writer{}))
		}
	}
	return m
}

func (m *purgeMask) add(purges purge.List, err error) {
	m.purges = append(m.purges, purges...)
	if err != nil {
		m.all.notice("the backups may show purged values, because the store's purges cannot be read: " + escape(err.Error()))
	}
}

// apply notes the purges of a part that has just been opened, and returns its masked reader.
func (m *purgeMask) apply(ctx context.Context, f part, r past.Reader) past.Reader {
	if f.Kind == cli.KindServer {
		purges, err := m.all.Purges(ctx)
		m.purges = m.purges.Without(purges) // the server's own records take precedence, but a reset has left it none
		m.add(purges, err)
		m.complete = err == nil
		m.all.joinedPurges = append(m.all.joinedPurges, purges...)
		return r
	}
	if f.Kind == cli.KindData {
		state, err := (&ledger.Local{Dir: f.Data.Directory(), Blobs: f.Data.History()}).Load(ctx)
		m.add(state.InForce, err)
	}
	return maskedPart{Reader: r, mask: m, taken: f.taken}
}

// Purges returns the server's purges of the keys that the user may read. Other sources have none.
func (o *Reader) Purges(ctx context.Context) (purge.List, error) {
	if o.session == nil {
		return nil, nil
	}
	var keys pack.Ranges
	for _, readable := range o.session.Readable {
		keys = append(keys, pack.Range(readable))
	}
	if keys == nil {
		keys = pack.Everything
	}
	return ledger.List(ctx, o.session.ActiveConnection(), keys)
}

// WarnOfRevived is for commands that write past versions back.
func (o *Reader) WarnOfRevived(ctx context.Context) {
	purges := o.joinedPurges
	if !o.Joined {
		purges, _ = o.Purges(ctx) // status reports them too
	}
	for _, keys := range purges.RevivedRanges() {
		s := past.In(past.Range(keys))
		s.Pick = past.PickIndex
		_ = o.Versions(ctx, s, func(v *past.Version) error { // the command reports a history that it cannot read
			if !v.Deleted && v.Thinned == 0 && purges.Revived(string(v.Key), v.Revision) {
				o.notice(fmt.Sprintf("revision %d of %s is a purged value that has returned: do not bring it back",
					v.Revision, escape(string(v.Key))))
			}
			return nil
		})
	}
}

// warnOfLaterPurges is for a backup that is read alone, and so is not masked.
func (o *Reader) warnOfLaterPurges(ctx context.Context, f part) {
	later := slices.DeleteFunc(newPurgeMask(ctx, o, []part{f}).purges, func(p purge.Purge) bool {
		return f.timeline == nil && p.Time.Before(f.taken)
	})
	if keys := later.Ranges(); len(keys) > 0 {
		o.notice("this backup can show values that were purged later, as in " + escape(keys[0].From))
	}
}

type maskedPart struct {
	past.Reader
	mask  *purgeMask
	taken time.Time // zero for stored data
}

// Versions implements past.Reader. A join reads nothing else.
func (p maskedPart) Versions(ctx context.Context, sel past.Selection, fn func(*past.Version) error) error {
	hides := p.mask.purges.Covers // stored data shows a revived value, as its server does
	if !p.taken.IsZero() {
		hides = p.mask.purges.ForBackup(p.taken).Hides
	}
	return p.Reader.Versions(ctx, sel, func(v *past.Version) error {
		if found, ok := purge.Decode(v.Key, v.Value, v.Created, v.Revision); ok && !p.mask.complete {
			p.mask.purges = append(p.mask.purges, found)
		}
		if !v.Deleted && v.Thinned == 0 && hides(string(v.Key), v.Revision) {
			v = new(*v)
			v.Value, v.Purged, v.Thinned, v.ThinnedUntil = []byte(pack.PurgedValue), true, 1, v.Revision
		}
		return fn(v)
	})
}
