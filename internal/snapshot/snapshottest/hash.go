// Package snapshottest has common code for the tests of sources.
package snapshottest

import (
	"context"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
)

// Hash returns the hash that HashKV of a store with the data of src would return at its
// revision. It covers everything after the compact revision, and the live keys before it.
// If no key is live, it covers everything except a tombstone at the compact revision.
// Hash reads src up to three times, and remembers the keys that changed since the compact
// revision.
func Hash(ctx context.Context, src snapshot.Source) (uint32, error) {
	compacted := src.State().Compacted
	changed := make(map[string]bool) // keys changed since the compaction; whether they are live
	if compacted > 0 {
		if err := src.Records(ctx, func(r *eventlog.Record) error {
			if r.Revision.Main > compacted {
				changed[string(r.Key)] = r.Kind == eventlog.KindPut
			}
			return nil
		}); err != nil {
			return 0, err
		}
	}
	alive := compacted == 0 // else everything is hashed anyway
	for _, put := range changed {
		alive = alive || put
	}
	last := func(r *eventlog.Record) bool {
		_, later := changed[string(r.Key)]
		return r.Kind == eventlog.KindPut && !later
	}
	if !alive {
		if err := src.Records(ctx, func(r *eventlog.Record) error {
			alive = alive || r.Revision.Main <= compacted && last(r)
			return nil
		}); err != nil {
			return 0, err
		}
	}
	h := mvcc.NewHasher()
	err := src.Records(ctx, func(r *eventlog.Record) error {
		switch main := r.Revision.Main; {
		case main == compacted && r.Kind == eventlog.KindDelete:
		case main > compacted || !alive || last(r):
			h.Add(r)
		}
		return nil
	})
	return h.Sum(), err
}
