package past

import (
	"context"
	"errors"
	"io"
	"math"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/history/historypb"
)

// retained is the part that readers with a retained history share.
type retained struct {
	Reader          // what clients can see
	compacted int64 // the compact revision that clients see
	oldest    int64 // the compact revision including the retained history
	jumps     jumps
}

// Revisions implements Reader.
func (l *retained) Revisions() (newest, compacted int64) {
	newest, _ = l.Reader.Revisions()
	return newest, l.oldest
}

// WithoutArchive returns r without its retained history: only what the store itself holds.
// Closing either Reader closes both.
func WithoutArchive(r Reader) Reader {
	if q, ok := r.(*queryReader); ok && q.oldest < q.compacted {
		return q.Reader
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
	case !queries:
		return nil, errNoQueries
	}
	s.keelson = true
	return &queryReader{l, s.callVersions, make(keyCache)}, nil
}

var errNoQueries = errors.New("the server's release of keelson is too old for this command: upgrade the server")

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
