package store

import (
	"context"
	"fmt"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
)

// Keys is a range of keys, by etcd's conventions.
type Keys struct{ Key, End []byte }

// Past says how far back Versions goes.
type Past struct {
	Revision  int64 // the current one
	Compacted int64 // the compact revision, or 0
	// Oldest is where the last compaction would have been that has left the same versions.
	Oldest int64
}

// maxVersions calls of Versions may be in flight: each takes some megabytes.
const maxVersions = 4

// versionsPage is how many records Versions asks for at once, at most.
const versionsPage = 1000

// Versions calls begin, and then fn with all versions of the keys in spans, compacted ones
// included as far as the archive has them. What is at or before the compact revision comes in
// no order, and some of it twice; all others come after that, in order. Records are valid
// until fn returns. There is no fence.
//
// ErrCompacted means that a compaction has overtaken it: another call finds what is missing.
func (s *Store) Versions(ctx context.Context, keys []Keys, begin func(Past) error, fn func([]eventlog.Record) error) error {
	select {
	case s.versionsSlots <- struct{}{}:
		defer func() { <-s.versionsSlots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	st := s.current()
	if err := st.check(ctx); err != nil {
		return err
	}
	spans := make([]span, len(keys))
	for i, k := range keys {
		spans[i] = newSpan(k.Key, k.End)
	}
	past := Past{Revision: st.revision, Compacted: max(st.compacted, 0)}
	past.Oldest = past.Compacted
	kept, err := s.archived(ctx, st)
	if err != nil {
		return err
	}
	if kept != nil {
		past.Oldest = max(kept.Oldest(), 0)
	}
	if err := begin(past); err != nil || len(spans) == 0 {
		return err
	}
	if kept != nil {
		if err := s.readArchive(ctx, kept, spans, fn); err != nil {
			return err
		}
	}
	return s.readVersions(ctx, st.versionsOf(spans), fn)
}

// readVersions calls fn with pages of the log's records.
func (s *Store) readVersions(ctx context.Context, seqs []int64, fn func([]eventlog.Record) error) error {
	for len(seqs) > 0 {
		page := seqs[:min(len(seqs), versionsPage)]
		records, rest, err := s.log.Records(ctx, page)
		if err != nil {
			return fromLogError(err)
		}
		if len(records) < len(page)-len(rest) {
			return fmt.Errorf("%w: the history was compacted while it was read: try again", ErrCompacted)
		}
		if err := fn(records); err != nil {
			return err
		}
		seqs = seqs[len(page)-len(rest):]
	}
	return nil
}

// archived returns what is kept of what the compactions up to that of st have freed; nil
// without an archive. It waits until the deleter has come so far.
func (s *Store) archived(ctx context.Context, st *state) (*archive.View, error) {
	if s.opt.Archive == nil || !s.opt.Archive.Active() || st.compacted < 0 {
		return nil, nil
	}
	if err := s.deleter.wait(ctx, st.compacted); err != nil {
		return nil, err
	}
	view, err := s.opt.Archive.View(ctx, st.compacted)
	if err != nil {
		return nil, fmt.Errorf("%w: the history cannot be read: %w", ErrUnavailable, err)
	}
	purges, err := s.Purges(ctx)
	view.Mask(purges)
	return view, err
}

// readArchive calls fn with the archived records that are in spans.
func (s *Store) readArchive(ctx context.Context, kept *archive.View, spans []span, fn func([]eventlog.Record) error) error {
	var refused error
	var page []eventlog.Record
	bytes := 0
	flush := func() error {
		if len(page) > 0 {
			refused = fn(page)
		}
		page, bytes = page[:0], 0
		return refused
	}
	var last []byte // a record is valid only until the next: copies of keys and values
	err := kept.Records(ctx, func(r *eventlog.Record) error {
		if !slices.ContainsFunc(spans, func(s span) bool { return s.contains(stringOf(r.Key)) }) {
			return nil
		}
		size := len(r.Key) + len(r.Value)
		if bytes += size; bytes > eventlog.ScanBytes || len(page) == versionsPage {
			if err := flush(); err != nil {
				return err
			}
			bytes, last = size, nil
		}
		if cap(last)-len(last) < size {
			last = make([]byte, 0, max(size, min(eventlog.ScanBytes, 64<<10)))
		}
		at := len(last)
		last = append(append(last, r.Key...), r.Value...)
		c := *r
		c.Key, c.Value = last[at:at+len(r.Key)], last[at+len(r.Key):]
		page = append(page, c)
		return nil
	})
	if err == nil {
		err = flush()
	}
	if refused != nil || err == nil {
		return refused
	}
	s.opt.Archive.Damaged(ctx, err)
	return fmt.Errorf("%w: %w", ErrUnavailable, err)
}

// versionsOf returns the records of all versions in spans that compaction has left, in order.
func (st *state) versionsOf(spans []span) []int64 {
	var seqs []int64
	for _, s := range spans {
		if s.empty() {
			continue
		}
		st.ascend(s, 0, func(e *entry) bool {
			for i := range len(e.older) + 1 {
				if e.kept(i, st.compacted) {
					seqs = append(seqs, revisionRef{e, i}.version().seq)
				}
			}
			return true
		})
	}
	slices.Sort(seqs)
	return slices.Compact(seqs)
}
