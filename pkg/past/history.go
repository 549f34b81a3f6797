package past

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/pkg/archive"
	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/historypb"
	"github.com/keelson-io/keelson/pkg/snapshot"
)

// historyReader adds retained history, or write times, to the versions that clients can see.
type historyReader struct {
	Reader          // what clients can see
	compacted int64 // the compact revision that clients see
	oldest    int64 // the compact revision including the retained history
	tempDir   snapshot.Aside
	scanFunc  // all versions
}

// scanFunc calls fn with all selected versions. If there is retained history, they may come
// in any order and more than once.
type scanFunc func(ctx context.Context, sel Selection, fn func(*Version) error) error

// Revisions implements Reader.
func (l *historyReader) Revisions() (newest, compacted int64) {
	newest, _ = l.Reader.Revisions()
	return newest, l.oldest
}

// Live implements Reader.
func (l *historyReader) Live(ctx context.Context, sel Selection, revision int64, fn func(*Version) error) error {
	newest, oldest := l.Revisions()
	if revision == 0 || revision >= l.compacted {
		return l.Reader.Live(ctx, sel, revision, fn)
	}
	if err := checkRevision(revision, newest, oldest); err != nil {
		return err
	}
	c, err := l.collect(ctx, sel)
	if err != nil {
		return err
	}
	return errors.Join(c.Live(ctx, sel, revision, fn), c.Close())
}

// Versions implements Reader.
func (l *historyReader) Versions(ctx context.Context, sel Selection, fn func(*Version) error) (err error) {
	if l.oldest < l.compacted {
		c, err := l.collect(ctx, sel)
		if err != nil {
			return err
		}
		return errors.Join(c.Versions(ctx, sel, fn), c.Close())
	}
	if !sel.Before {
		return l.scanFunc(ctx, sel, fn)
	}
	values := &valueStore{tempDir: l.tempDir, budget: memoryBudget}
	defer func() { err = values.close(err) }()
	return l.scanFunc(ctx, sel, values.withBefore(fn))
}

// collect reads the selected versions, and sorts them.
func (l *historyReader) collect(ctx context.Context, sel Selection) (*indexedReader, error) {
	c := newIndexedReader(l.tempDir)
	c.newest, c.compacted = l.Revisions()
	if err := l.scanFunc(ctx, sel, c.add); err != nil {
		return nil, c.values.close(err)
	}
	for key, versions := range c.versions {
		slices.SortFunc(versions, func(a, b storedVersion) int { return cmp.Compare(a.revision, b.revision) })
		versions = slices.CompactFunc(versions, func(a, b storedVersion) bool { return a.revision == b.revision })
		// Some of the versions that a compaction at oldest would have removed may remain.
		first := max(0, firstAfter(versions, l.oldest)-1)
		if first < len(versions) && versions[first].deleted && versions[first].revision < l.oldest {
			first++
		}
		c.versions[key] = versions[first:]
	}
	return c.finish(), nil
}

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
	return &historyReader{Reader: r, compacted: compacted, oldest: view.Oldest(), tempDir: aside, scanFunc: func(ctx context.Context, sel Selection, fn func(*Version) error) error {
		wait := waiting.For(ctx, "the retained history: its disk or database is slow or does not answer")
		err := view.Records(ctx, func(r *eventlog.Record) error {
			wait.Progress()
			if _, ok := sel.find(r.Key); !ok {
				return nil
			}
			v := versionOf(r)
			return fn(&v)
		})
		wait.End()
		if err != nil {
			return err
		}
		sel.Before = false
		return r.Versions(ctx, sel, fn)
	}}, nil
}

// WithoutArchive returns r without its retained history: only what the store itself holds.
// Closing either Reader closes both.
func WithoutArchive(r Reader) Reader {
	if l, ok := r.(*historyReader); ok && l.oldest < l.compacted {
		return l.Reader
	}
	return r
}

// addHistoryService adds the server's History service to s, if it has one.
func addHistoryService(ctx context.Context, s *server) (Reader, error) {
	l := &historyReader{Reader: s, compacted: s.compacted, scanFunc: s.scanHistory}
	err := s.callVersions(ctx, nil, func(resp *historypb.VersionsResponse) error {
		if l.oldest = resp.GetRevisions().GetOldest(); l.oldest == 1 && s.compacted == 0 {
			l.oldest = 0 // a compaction at revision 1 removes nothing, and no watch reveals it
		}
		return nil
	})
	switch {
	case status.Code(err) == codes.Unimplemented:
		return s, nil
	case err != nil:
		return nil, err
	}
	return l, nil
}

// scanHistory reads the History service, up to the revision at which the server was opened.
func (s *server) scanHistory(ctx context.Context, sel Selection, fn func(*Version) error) error {
	newest := s.keys.Revision()
	ranges := make([]*historypb.Range, len(sel.Ranges))
	for i, r := range sel.Ranges {
		from, end := s.keys.Bounds(r.From, r.End)
		ranges[i] = &historypb.Range{Key: []byte(from), RangeEnd: []byte(end)}
	}
	return s.callVersions(ctx, ranges, func(resp *historypb.VersionsResponse) error {
		// It may be lower: to a tenant's watches, revisions before the tenant's own are compacted.
		if r := resp.Revisions; r != nil && r.Compacted > max(s.compacted, 1) {
			return explainCompaction(rpctypes.ErrCompacted)
		}
		for _, v := range resp.Versions {
			if _, ok := sel.find(v.Key); !ok || v.ModRevision > newest {
				continue
			}
			version := Version{
				Key: v.Key, Value: v.Value, Revision: v.ModRevision, Created: v.CreateRevision, Lease: v.Lease,
				Deleted: v.Deleted, Time: timeOf(v.Time),
			}
			if err := fn(&version); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *server) callVersions(ctx context.Context, ranges []*historypb.Range, fn func(*historypb.VersionsResponse) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	client := historypb.NewHistoryClient(s.client.ActiveConnection())
	stream, err := client.Versions(ctx, &historypb.VersionsRequest{Ranges: ranges}, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return err
	}
	for {
		resp, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case status.Code(err) == codes.OutOfRange, status.Code(err) == codes.Aborted: // the latter: a segment has expired
			return explainCompaction(rpctypes.ErrCompacted)
		case err != nil:
			return err
		}
		if err := fn(resp); err != nil {
			return err
		}
	}
}

// timeOf is the time of a record.
func timeOf(seconds int64) time.Time {
	if seconds == 0 {
		return time.Time{}
	}
	return time.Unix(seconds, 0).UTC()
}
