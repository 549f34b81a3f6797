package copies

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/storage/space"
)

// filter is a Source with markers in place of purged values. kube-apiserver cannot list a resource that has a
// marker, so one more revision gives the keys that end with one their served state.
type filter struct {
	snapshot.Source
	purges purge.List
	lookUp LookUp

	purged map[eventlog.Revision]bool
	added  []eventlog.Record
	spared []string // keep their last value: the user has neither named them nor seen them in the plan
}

// copy writes the filtered src to a sink on the disk of dir, and closes src.
func (f *filter) copy(ctx context.Context, to snapshot.Sink, src snapshot.Source, dir string) (err error) {
	defer func() { err = errors.Join(err, src.Close()) }()
	if err := durable.CheckRoom(dir, 2*src.State().Bytes, space.Spare(dir)); err != nil { // pages can be half empty
		return err
	}
	f.Source, f.purged = src, make(map[eventlog.Revision]bool)
	if err := f.plan(ctx); err != nil {
		return err
	}
	_, err = snapshot.Copy(ctx, to, f, nil)
	return err
}

// plan sets purged, added and spared.
func (f *filter) plan(ctx context.Context) error {
	keys, last := f.purges.Ranges(), make(map[string]eventlog.Record) // without keys and values
	err := f.Source.Records(ctx, func(r *eventlog.Record) error {
		delete(last, string(r.Key))
		if r.Kind != eventlog.KindPut || !keys.Has(string(r.Key)) {
			return nil
		}
		served, err := f.lookUp(ctx, string(r.Key))
		if !served.Exists || !bytes.Equal(served.Value, r.Value) {
			f.purged[r.Revision] = true
			last[string(r.Key)] = eventlog.Record{Revision: r.Revision, CreateRevision: r.CreateRevision, Version: r.Version, Lease: r.Lease}
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(last)) {
		r := last[key]
		switch served, err := f.lookUp(ctx, key); {
		case err != nil:
			return err
		case served.Exists:
			r.Kind, r.Value, r.Version = eventlog.KindPut, served.Value, r.Version+1
		case served.Deleted, f.named(key):
			r = eventlog.Record{Kind: eventlog.KindDelete}
		default:
			delete(f.purged, r.Revision)
			f.spared = append(f.spared, key)
			continue
		}
		r.Key, r.Revision = []byte(key), eventlog.Revision{Main: f.Source.State().Revision + 1, Sub: int64(len(f.added))}
		f.added = append(f.added, r)
	}
	return nil
}

func (f *filter) named(key string) bool {
	only := pack.Range{From: key, End: key + "\x00"}
	return slices.ContainsFunc(f.purges, func(p purge.Purge) bool { return slices.Contains(p.Ranges, only) })
}

// State implements snapshot.Source.
func (f *filter) State() mvcc.State {
	state := f.Source.State()
	if len(f.added) > 0 {
		state.Revision++
		state.Records += int64(len(f.added))
	}
	return state
}

// Records implements snapshot.Source.
func (f *filter) Records(ctx context.Context, fn func(*eventlog.Record) error) error {
	err := f.Source.Records(ctx, func(r *eventlog.Record) error {
		if f.purged[r.Revision] {
			r = new(*r)
			r.Value = []byte(pack.PurgedValue)
		}
		return fn(r)
	})
	for i := 0; i < len(f.added) && err == nil; i++ {
		err = fn(&f.added[i])
	}
	return err
}
