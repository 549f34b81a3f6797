package copies

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/format/pack"
	"github.com/keelson-io/keelson/pkg/durable"
	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/space"
)

// filter is a Source with markers in place of purged values. One more revision deletes the keys
// that end with a marker, since kube-apiserver cannot list a resource that has one.
type filter struct {
	snapshot.Source
	keys      pack.Ranges
	isCurrent IsCurrent

	purged  map[eventlog.Revision]bool
	deleted map[string]bool
}

// copy writes the filtered src to a sink on the disk of dir, and closes src.
func (f *filter) copy(ctx context.Context, to snapshot.Sink, src snapshot.Source, dir string) (err error) {
	defer func() { err = errors.Join(err, src.Close()) }()
	if err := durable.CheckRoom(dir, 2*src.State().Bytes, space.Spare(dir)); err != nil { // pages can be half empty
		return err
	}
	f.Source, f.purged, f.deleted = src, make(map[eventlog.Revision]bool), make(map[string]bool)
	err = src.Records(ctx, func(r *eventlog.Record) error {
		delete(f.deleted, string(r.Key))
		if r.Kind != eventlog.KindPut || !f.keys.Has(string(r.Key)) {
			return nil
		}
		current, err := f.isCurrent(ctx, r.Key, r.Value)
		if !current {
			f.purged[r.Revision], f.deleted[string(r.Key)] = true, true
		}
		return err
	})
	if err == nil {
		_, err = snapshot.Copy(ctx, to, f, nil)
	}
	return err
}

// State implements snapshot.Source.
func (f *filter) State() snapshot.State {
	state := f.Source.State()
	if len(f.deleted) > 0 {
		state.Revision++
		state.Records += int64(len(f.deleted))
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
	for i, key := range slices.Sorted(maps.Keys(f.deleted)) {
		if err == nil {
			err = fn(&eventlog.Record{Kind: eventlog.KindDelete, Key: []byte(key), Revision: eventlog.Revision{Main: f.State().Revision, Sub: int64(i)}})
		}
	}
	return err
}
