package past

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
)

// source is a Reader of a snapshot.Source.
type source struct {
	snapshot.Source
	tempDir snapshot.Aside
	report  func(snapshot.Progress)
}

// OfSource returns a Reader that takes ownership of src. Values that do not fit in memory
// spill to a temporary file. If report is not nil, it receives progress updates.
func OfSource(src snapshot.Source, aside snapshot.Aside, report func(snapshot.Progress)) Reader {
	if report == nil {
		report = func(snapshot.Progress) {}
	}
	return &source{Source: src, tempDir: aside, report: report}
}

// Revisions implements Reader.
func (s *source) Revisions() (newest, compacted int64) {
	state := s.State()
	return state.Revision, state.Compacted
}

// errStop ends a scan at its last revision.
var errStop = errors.New("the revision is reached")

// reportEvery is the number of records between progress updates.
const reportEvery = 1000

// records calls fn with the selected records up to revision.
func (s *source) records(ctx context.Context, sel Selection, revision int64, fn func(*eventlog.Record) error) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	// An interrupted query takes a database's transaction with it, so ErrEnough only takes effect between records.
	scan, interrupt := context.WithCancelCause(context.WithoutCancel(ctx))
	defer interrupt(nil)
	stop := context.AfterFunc(ctx, func() {
		if cause := context.Cause(ctx); !errors.Is(cause, ErrEnough) {
			interrupt(cause)
		}
	})
	defer stop()
	var done snapshot.Progress
	err := s.Records(scan, func(r *eventlog.Record) error {
		if r.Revision.Main > revision {
			return errStop
		}
		done.Records++
		done.Bytes += int64(len(r.Key) + len(r.Value))
		if done.Records%reportEvery == 0 {
			s.report(done)
			if err := context.Cause(ctx); err != nil {
				return err
			}
		}
		if _, ok := sel.find(r.Key); !ok {
			return nil
		}
		return fn(r)
	})
	if errors.Is(err, errStop) {
		return nil
	}
	return err
}

func versionOf(r *eventlog.Record) Version {
	v := Version{Key: r.Key, Revision: r.Revision.Main, Deleted: r.Kind == eventlog.KindDelete, Time: timeOf(r.Time)}
	if !v.Deleted {
		v.Value, v.Created, v.Lease = r.Value, r.CreateRevision, r.Lease
	}
	return v
}

func (s *source) newValueStore() *valueStore {
	return &valueStore{tempDir: s.tempDir, budget: memoryBudget, expected: s.State().Bytes}
}

// Live implements Reader.
func (s *source) Live(ctx context.Context, sel Selection, revision int64, fn func(*Version) error) (err error) {
	newest, compacted := s.Revisions()
	if revision == 0 {
		revision = newest
	}
	if err := checkRevision(revision, newest, compacted); err != nil {
		return err
	}
	type live struct { // not a Version: there may be millions
		revision, created, lease int64
		valueRef
	}
	keys, values := make(map[string]live), s.newValueStore()
	defer func() { err = values.close(err) }()
	err = s.records(ctx, sel, revision, func(r *eventlog.Record) error {
		key := string(r.Key)
		values.drop(keys[key].valueRef)
		if r.Kind == eventlog.KindDelete {
			delete(keys, key)
			return nil
		}
		value, err := values.put(r.Value)
		keys[key] = live{r.Revision.Main, r.CreateRevision, r.Lease, value}
		return err
	})
	if err != nil {
		return err
	}
	for _, key := range slices.SortedFunc(maps.Keys(keys), sel.compare) {
		l := keys[key]
		v := Version{Key: []byte(key), Revision: l.revision, Created: l.created, Lease: l.lease}
		if v.Value, err = values.get(l.valueRef); err != nil {
			return err
		}
		if err := fn(&v); err != nil {
			return err
		}
	}
	return nil
}

// checkRevision rejects a revision that is compacted or in the future.
func checkRevision(revision, newest, compacted int64) error {
	switch {
	case revision < compacted:
		return fmt.Errorf("revision %d: %w: the oldest that is left is %d", revision, ErrCompacted, compacted)
	case revision > newest:
		return fmt.Errorf("revision %d: %w, %d", revision, ErrFuture, newest)
	}
	return nil
}

// Versions implements Reader.
func (s *source) Versions(ctx context.Context, sel Selection, fn func(*Version) error) (err error) {
	newest, _ := s.Revisions()
	values := s.newValueStore()
	defer func() { err = values.close(err) }()
	if sel.Before {
		fn = values.withBefore(fn)
	}
	return s.records(ctx, sel, newest, func(r *eventlog.Record) error {
		v := versionOf(r)
		return fn(&v)
	})
}

// nonNil distinguishes an empty value from a missing one.
func nonNil(value []byte) []byte {
	if value == nil {
		return []byte{}
	}
	return value
}

// withBefore returns a function that calls fn with versions that have Before. It must get all
// versions of a key, in order.
func (s *valueStore) withBefore(fn func(*Version) error) func(*Version) error {
	last := make(map[string]valueRef)
	return func(v *Version) (err error) {
		key := string(v.Key)
		if before, ok := last[key]; ok {
			if v.Before, err = s.get(before); err != nil {
				return err
			}
			v.Before = nonNil(v.Before)
			s.drop(before)
		}
		if v.Deleted {
			delete(last, key)
		} else if last[key], err = s.put(v.Value); err != nil {
			return err
		}
		return fn(v)
	}
}

// compare orders keys by their ranges.
func (s Selection) compare(a, b string) int {
	i, _ := s.find([]byte(a))
	j, _ := s.find([]byte(b))
	return cmp.Or(cmp.Compare(i, j), cmp.Compare(a, b))
}
