package past

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/snapshot"
)

// retained is the part that readers with a retained history share.
type retained struct {
	Reader          // what clients can see
	compacted int64 // the compact revision that clients see
	oldest    int64 // the compact revision including the retained history
	jumps     jumps
}

// historyReader reads the History service of an older release, which sends all versions of a
// range, in any order and some of them twice.
type historyReader struct {
	retained
	server *server
}

// Revisions implements Reader.
func (l *retained) Revisions() (newest, compacted int64) {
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
		return l.server.scanHistory(ctx, sel, fn)
	}
	values := &valueStore{budget: memoryBudget}
	defer func() { err = values.close(err) }()
	return l.server.scanHistory(ctx, sel, values.withBefore(fn))
}

// collect reads the selected versions, and sorts them.
func (l *historyReader) collect(ctx context.Context, sel Selection) (*indexedReader, error) {
	c := newIndexedReader(snapshot.Aside{})
	c.newest, c.compacted = l.Revisions()
	if err := l.server.scanHistory(ctx, sel, c.add); err != nil {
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

// WithoutArchive returns r without its retained history: only what the store itself holds.
// Closing either Reader closes both.
func WithoutArchive(r Reader) Reader {
	var l retained
	switch r := r.(type) {
	case *historyReader:
		l = r.retained
	case *queryReader:
		l = r.retained
	}
	if l.oldest < l.compacted {
		return l.Reader
	}
	return r
}

// addHistoryService adds the server's History service to s, if it has one.
func addHistoryService(ctx context.Context, s *server) (Reader, error) {
	l, queries := retained{Reader: s, compacted: s.compacted}, false
	err := s.callVersions(ctx, &historypb.VersionsRequest{}, func(resp *historypb.VersionsResponse) error {
		queries = resp.GetRevisions().GetQueries()
		l.jumps = jumpsOf(resp.GetRevisions().GetGaps())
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
	case queries:
		s.keelson = true
		return &queryReader{l, s.callVersions, make(map[Range][][]byte)}, nil
	}
	return &historyReader{l, s}, nil
}

// scanHistory reads the History service, up to the revision at which the server was opened.
func (s *server) scanHistory(ctx context.Context, sel Selection, fn func(*Version) error) error {
	newest := s.keys.Revision()
	return s.callVersions(ctx, &historypb.VersionsRequest{Ranges: wireRanges(sel.Ranges)}, func(resp *historypb.VersionsResponse) error {
		// It may be lower: to a tenant's watches, revisions before the tenant's own are compacted.
		if r := resp.Revisions; r != nil && r.Compacted > max(s.compacted, 1) {
			return explainCompaction(rpctypes.ErrCompacted)
		}
		for v := range versionsIn(resp) {
			if _, ok := sel.find(v.Key); !ok || v.Revision > newest {
				continue
			}
			if err := fn(v); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *server) callVersions(ctx context.Context, request *historypb.VersionsRequest, fn func(*historypb.VersionsResponse) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	client := historypb.NewHistoryClient(s.client.ActiveConnection())
	stream, err := client.Versions(ctx, request, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return err
	}
	for {
		wait := waiting.For(ctx, "the server's history, which a compaction or an upgrade may be indexing")
		resp, err := stream.Recv()
		wait.End()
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
