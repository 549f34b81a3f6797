package source

import (
	"context"
	"time"

	"github.com/keelson-io/keelson/internal/backup/ledger"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/format/pack"
	"github.com/keelson-io/keelson/internal/format/purge"
	"github.com/keelson-io/keelson/pkg/past"
)

// purgeMask hides purged values in the backups of a join. The join opens the current data before it reads any
// backup, and then reads the newest part first, so each part is masked with the purges of all later ones.
type purgeMask struct {
	all      *Reader
	purges   purge.List
	complete bool // a server has listed them, so records in the parts do not count
}

// newPurgeMask begins with the purges beside the backups, unless a server is among the sources.
func newPurgeMask(ctx context.Context, all *Reader, from []part) *purgeMask {
	m := &purgeMask{all: all}
	if all.Server {
		return m
	}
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
		var keys pack.Ranges
		for _, readable := range m.all.session.Readable {
			keys = append(keys, pack.Range(readable))
		}
		if keys == nil {
			keys = pack.Everything
		}
		purges, err := ledger.List(ctx, m.all.session.ActiveConnection(), keys)
		m.add(purges, err)
		m.complete = err == nil
		return r
	}
	if f.Kind == cli.KindData {
		state, err := (&ledger.Local{Dir: f.Data.Directory(), Blobs: f.Data.History()}).Load(ctx)
		m.add(state.InForce, err)
	}
	return maskedPart{Reader: r, mask: m, taken: f.taken}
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
