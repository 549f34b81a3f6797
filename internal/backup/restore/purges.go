package restore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/purge/ledger"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// FindPurges reads the purges beside the server's backups, and in further locations. It precedes LostPurges and Run.
func (j *Job) FindPurges(ctx context.Context, from Source, keys agekey.Keys, further ...objstore.Store) (failed error) {
	if from.IsBlank() {
		return nil
	}
	sources := []string{from.Origin.Series}
	if !from.Origin.Exists() {
		sources = j.Known.Sources(j.Writer, "")
	}
	certain := cmp.Or(from.Origin.Series, j.Known.Own(j.Writer).Series) // a snapshot that was saved by hand continues the store
	reader := ledger.Reader{Keys: keys}
	for _, in := range slices.Concat(j.Locations, further) {
		for _, series := range sources {
			found, err := reader.Find(ctx, in, series, j.Writer)
			if series != certain { // a later snapshot of that series would have the purge
				found = slices.DeleteFunc(found, func(p purge.Purge) bool { return p.Revision < from.State().Revision })
			}
			j.backedUp, failed = append(j.backedUp, found...), cmp.Or(failed, err)
		}
	}
	return failed
}

// LostPurges returns the purges of the store that a backup lacks.
func (j *Job) LostPurges(ctx context.Context, from Source) purge.List {
	return j.lostPurges(ctx, from, true).Lost
}

func (j *Job) localLedger() *ledger.Local {
	return &ledger.Local{Dir: j.To.Directory(), Blobs: j.To.History()}
}

// lostPurges returns the ledger for the restored data. The replaced data is often missing or damaged, which is no error.
func (j *Job) lostPurges(ctx context.Context, from Source, mayOpen bool) purge.State {
	if from.IsBlank() || !mayOpen {
		return purge.State{}
	}
	var had purge.State
	if j.Replace && j.To != nil {
		had, _ = j.localLedger().Load(ctx)
		if old, err := j.openReplaced(ctx); err == nil {
			had.InForce = append(purgesOf(ctx, old).Except(had.Foreign), had.InForce...)
			_ = old.Close() // only read
		}
	}
	all := slices.Concat(had.InForce, had.Lost, j.backedUp)
	if len(all) > 0 {
		all = all.Without(purgesOf(ctx, from).Except(had.Foreign))
	}
	return purge.State{Lost: all, Foreign: had.Foreign}
}

// leavePurges replaces the ledger of the old data. The next server renews the purges that carryPurges could not.
func (j *Job) leavePurges(ctx context.Context, s purge.State) error {
	switch dir := j.To.Directory(); {
	case !s.IsEmpty():
		return j.localLedger().Save(ctx, s)
	case dir != "" && j.Replace:
		return os.RemoveAll(filepath.Join(dir, layout.Purges))
	}
	return nil
}

func purgesOf(ctx context.Context, src snapshot.Source) purge.List {
	byKey := make(map[string]purge.Purge)
	_ = src.Records(ctx, func(r *eventlog.Record) error { // those before any damage still count
		delete(byKey, string(r.Key))
		if p, ok := purge.Decode(r.Key, r.Value, r.CreateRevision, r.Revision.Main); ok {
			byKey[string(r.Key)] = p
		}
		return nil
	})
	all := purge.List(slices.Collect(maps.Values(byKey)))
	all.Sort()
	return all
}

// version is the current version of a key.
type version struct {
	revision, created, number int64
	sum                       [sha256.Size]byte // of the value
}

func currentVersions(ctx context.Context, src snapshot.Source, keys pack.Ranges) (map[string]version, error) {
	current := make(map[string]version)
	return current, src.Records(ctx, func(r *eventlog.Record) error {
		delete(current, string(r.Key))
		if r.Kind == eventlog.KindPut && keys.Has(string(r.Key)) {
			current[string(r.Key)] = version{r.Revision.Main, r.CreateRevision, r.Version, sha256.Sum256(r.Value)}
		}
		return nil
	})
}

// unpurged returns the current versions of the replaced data whose values the purges have left alone. A backup
// can have the same values at purged revisions, as does a copy that a purge has rewritten.
func (j *Job) unpurged(ctx context.Context, purges purge.List) map[string]version {
	if !j.Replace {
		return nil
	}
	old, err := j.openReplaced(ctx)
	if err != nil {
		return nil
	}
	defer func() { _ = old.Close() }()                       // only read
	current, _ := currentVersions(ctx, old, purges.Ranges()) // those before any damage still count
	maps.DeleteFunc(current, func(key string, v version) bool { return purges.Hides(key, v.revision) })
	return current
}

// carryPurges returns the backup without the past values that lost purges cover, and the records that keep those
// purges in force. The records need a raised revision, and the nodes of a cluster could disagree on them.
func (j *Job) carryPurges(ctx context.Context, from Source, s purge.State) (snapshot.Source, []eventlog.Record, error) {
	raised, lost := j.Result.Revision, slices.Clone(s.Lost)
	if len(lost) == 0 || j.SeveralNodes() || raised == from.State().Revision {
		return from.Source, nil, nil
	}
	current, err := currentVersions(ctx, from, pack.Union(append(lost.Ranges(), pack.Range{From: purge.Prefix, End: purge.PrefixEnd})))
	if err != nil {
		return nil, nil, err
	}
	unpurged, revisions := j.unpurged(ctx, lost), make(map[string]int64)
	for key, v := range current {
		revisions[key] = v.revision
	}
	records := make([]eventlog.Record, len(lost))
	for i := range lost {
		p := &lost[i]
		p.Limit(raised - 1)
		p.Renew(revisions, func(key string, revision int64) bool {
			return revision <= p.Revision && current[key].sum != unpurged[key].sum
		})
		earlier := current[string(p.Key())]
		p.Created = cmp.Or(earlier.created, raised)
		key, value := p.Encode()
		records[i] = eventlog.Record{
			Kind: eventlog.KindPut, Key: key, Value: value, Revision: eventlog.Revision{Main: raised, Sub: int64(i)},
			CreateRevision: p.Created, Version: earlier.number + 1,
		}
	}
	return masked{from.Source, lost}, records, nil
}

// masked is a source with markers in place of purged values.
type masked struct {
	snapshot.Source
	purges purge.List
}

func (m masked) Records(ctx context.Context, fn func(*eventlog.Record) error) error {
	return m.Source.Records(ctx, func(r *eventlog.Record) error {
		if r.Kind == eventlog.KindPut && m.purges.Covers(string(r.Key), r.Revision.Main) {
			r = new(*r)
			r.Value = []byte(pack.PurgedValue)
		}
		return fn(r)
	})
}

// extended is a source with one more revision, at which it is compacted.
type extended struct {
	snapshot.Source
	records []eventlog.Record
}

func (e extended) State() mvcc.State {
	state := e.Source.State()
	state.Revision = e.records[0].Revision.Main
	state.Compacted = state.Revision
	return state
}

func (e extended) Records(ctx context.Context, fn func(*eventlog.Record) error) error {
	err := e.Source.Records(ctx, fn)
	for i := 0; i < len(e.records) && err == nil; i++ {
		err = fn(&e.records[i])
	}
	return err
}
