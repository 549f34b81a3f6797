package past

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/eventlog"
	queries "github.com/keelson-io/keelson/internal/history"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/snapshot"
)

// WithArchive returns a Reader of r together with the retained history in blobs, which may be
// nil.
func WithArchive(ctx context.Context, r Reader, blobs archive.Blobs, aside snapshot.Aside) (Reader, error) {
	if blobs == nil {
		return r, nil
	}
	_, compacted := r.Revisions()
	view, err := archive.NewView(ctx, blobs, compacted)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("the history cannot be read: %w", err), r.Close())
	}
	if view.Oldest() == compacted {
		return r, nil
	}
	s := &storedHistory{Reader: r, blobs: blobs, view: view, aside: aside}
	return &queryReader{retained{s, compacted, view.Oldest(), jumpsOf(queries.Gaps(view.Gaps(), 0))}, s.call, make(keyCache)}, nil
}

// storedHistory answers queries without a server.
type storedHistory struct {
	Reader
	blobs archive.Blobs
	view  *archive.View
	aside snapshot.Aside

	// A copy of Reader, made for the first query.
	log  *indexedReader
	refs []int64 // for each key, the number of versions before its first
}

func (s *storedHistory) call(ctx context.Context, r *historypb.VersionsRequest, fn func(*historypb.VersionsResponse) error) error {
	if err := s.load(ctx); err != nil {
		return err
	}
	if err := fn(&historypb.VersionsResponse{Revisions: &historypb.Revisions{Oldest: s.view.Oldest(), Queries: true}}); err != nil {
		return err
	}
	packs := s.view.OpenPacks(ctx)
	h := &pack.History{Current: s.log.newest, Compacted: s.log.compacted, Oldest: s.view.Oldest(), Log: s.list, Read: s.read}
	h.Packs = func(after int64) ([]*pack.Pack, error) {
		defer waiting.For(ctx, "the retained history: its disk or database is slow or does not answer").End()
		return packs(after)
	}
	if err := queries.Answer(ctx, h, r, 0, fn); !errors.Is(err, archive.ErrDropped) {
		return err
	}
	view, err := archive.NewView(ctx, s.blobs, s.log.compacted) // a running server has merged or expired packs
	if err != nil {
		return err
	}
	s.view = view
	return explainCompaction(rpctypes.ErrCompacted)
}

// load replaces Reader with a copy. An open source would lock its directory, or hold up compactions.
func (s *storedHistory) load(ctx context.Context) error {
	if s.log != nil {
		return nil
	}
	source, log := s.Reader, newIndexedReader(s.aside)
	if err := log.load(ctx, source); err != nil {
		return log.values.close(err)
	}
	s.Reader, s.log, s.refs = log.finish(), log, []int64{0}
	for i, key := range log.keys {
		s.refs = append(s.refs, s.refs[i]+int64(len(log.versions[key])))
	}
	return source.Close()
}

// list implements pack.History.Log.
func (s *storedHistory) list(ranges pack.Ranges) pack.Keys {
	return func(yield func(string, []pack.Version) bool) {
		keys := s.log.keys
		for _, r := range ranges {
			for i := sort.SearchStrings(keys, r.From); i < len(keys) && (r.End == "" || keys[i] < r.End); i++ {
				var versions []pack.Version
				for n, v := range s.log.versions[keys[i]] {
					versions = append(versions, pack.Version{
						Ref: s.refs[i] + int64(n), Revision: v.revision, Last: v.revision, Time: v.time / int64(time.Second),
						Size: int32(v.size) + int32(len(v.value)), Flags: pack.Deleted.If(v.deleted) | pack.Created.If(v.created == v.revision),
					})
				}
				if !yield(keys[i], versions) {
					return
				}
			}
		}
	}
}

// read implements pack.History.Read.
func (s *storedHistory) read(refs []int64) (records []eventlog.Record, err error) {
	for _, ref := range refs {
		next, _ := slices.BinarySearch(s.refs, ref+1)
		key := s.log.keys[next-1]
		v := s.log.versions[key][ref-s.refs[next-1]]
		r := eventlog.Record{
			Seq: ref, Kind: eventlog.KindPut, Key: []byte(key), Revision: eventlog.Revision{Main: v.revision},
			CreateRevision: v.created, Lease: v.lease, Time: v.time / int64(time.Second),
		}
		if v.deleted {
			r.Kind = eventlog.KindDelete
		}
		value, err := s.log.value(v.valueRef)
		if err != nil {
			return nil, err
		}
		r.Value = nonNil(value)
		records = append(records, r)
	}
	return records, nil
}
