package restore

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/format/pack"
	"github.com/keelson-io/keelson/internal/format/purge"
	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/snapshot"
)

// LostPurges returns the purges of the replaced data that a backup lacks.
func (j *Job) LostPurges(ctx context.Context, from Source) purge.List {
	if !j.Replace || from.IsBlank() {
		return nil
	}
	old, err := j.openReplaced(ctx)
	if err != nil {
		return nil // replaced data is often missing or damaged
	}
	had := purgesOf(ctx, old)
	_ = old.Close() // only read
	if len(had) == 0 {
		return nil
	}
	return had.Without(purgesOf(ctx, from))
}

func purgesOf(ctx context.Context, src snapshot.Source) purge.List {
	byKey := make(map[string]purge.Purge)
	_ = src.Records(ctx, func(r *eventlog.Record) error { // those before any damage still count
		delete(byKey, string(r.Key))
		if p, ok := purge.Decode(r.Key, r.Value, r.Revision.Main); ok {
			byKey[string(r.Key)] = p
		}
		return nil
	})
	all := purge.List(slices.Collect(maps.Values(byKey)))
	all.Sort()
	return all
}

// carryPurges returns the backup without the past values that lost purges cover, and the records that keep those
// purges in force. The records need a raised revision, and the nodes of a cluster could disagree on them.
func (j *Job) carryPurges(ctx context.Context, from Source) (snapshot.Source, []eventlog.Record, error) {
	raised := j.Result.Revision
	if j.DryRun || j.SeveralNodes() || raised == from.State().Revision {
		return from.Source, nil, nil
	}
	lost := slices.DeleteFunc(j.LostPurges(ctx, from), func(p purge.Purge) bool { return p.Revision >= raised })
	if len(lost) == 0 {
		return from.Source, nil, nil
	}
	keys := pack.Union(append(lost.Ranges(), pack.Range{From: purge.Prefix, End: purge.PrefixEnd}))
	current := make(map[string]eventlog.Record)
	err := from.Records(ctx, func(r *eventlog.Record) error {
		delete(current, string(r.Key))
		if r.Kind == eventlog.KindPut && keys.Has(string(r.Key)) {
			current[string(r.Key)] = eventlog.Record{Revision: r.Revision, CreateRevision: r.CreateRevision, Version: r.Version}
		}
		return nil
	})
	records := make([]eventlog.Record, len(lost))
	for i := range lost {
		for key, r := range current {
			if lost[i].Ranges.Has(key) {
				lost[i].Spare(key, r.Revision.Main)
			}
		}
		key, value := lost[i].Encode()
		earlier := current[string(key)]
		records[i] = eventlog.Record{
			Kind: eventlog.KindPut, Key: key, Value: value, Revision: eventlog.Revision{Main: raised, Sub: int64(i)},
			CreateRevision: cmp.Or(earlier.CreateRevision, raised), Version: earlier.Version + 1,
		}
	}
	return masked{from.Source, lost}, records, err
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

func (e extended) State() snapshot.State {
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
