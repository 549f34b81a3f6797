package server

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"math"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/base/share"
	"github.com/keelson-io/keelson/internal/cluster/forward"
	"github.com/keelson-io/keelson/internal/history"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/history/pack"
)

// historyServer is the gRPC History service, which etcd does not have.
type historyServer struct {
	*Server
	historypb.UnsafeHistoryServer
}

// maxHistories is how many history streams are sent at a time. Each takes some megabytes.
const maxHistories = 4

// errHistoryStalled ends the history stream of a client that reads too slowly.
var errHistoryStalled = status.Error(codes.DeadlineExceeded, "keelson: the client reads the history too slowly: write it to a file instead of a pager")

// errNoQuery answers a client that expects all versions of its ranges, in no order.
var errNoQuery = status.Error(codes.FailedPrecondition, "keelson: this command's release is too old to read the server's history: upgrade it")

// historyStreams controls the history streams.
type historyStreams struct {
	slots        *share.Room
	waiting      atomic.Int64  // streams without a slot
	stallTimeout time.Duration // stallTimeout; tests use another one
}

// contendedDivisor shortens the stall timeout while other streams are waiting.
const contendedDivisor = 6

func (s *historyServer) Versions(r *historypb.VersionsRequest, stream historypb.History_VersionsServer) error {
	ctx := stream.Context()
	if err := checkVersions(r); err != nil {
		return err
	}
	if r.Query == nil && len(r.Ranges) > 0 {
		return errNoQuery
	}
	h, user := &s.histories, auth.UserOf(ctx)
	h.waiting.Add(1)
	err := h.slots.Take(ctx, user, 1)
	h.waiting.Add(-1)
	if err != nil {
		return toStatus(ctx, err)
	}
	sendUncompressed(ctx)
	clock, patience := newStallTimer(), h.stallTimeout
	return s.abortIfStalled(func() error {
		defer h.slots.Free(user, 1)
		return s.sendVersions(ctx, r, func(resp *historypb.VersionsResponse) error {
			return clock.measure(proto.Size(resp), func() error { return stream.Send(resp) })
		})
	}, patience/contendedDivisor/5, func() error {
		base := patience
		if h.waiting.Load() > 0 {
			base /= contendedDivisor
		}
		if !clock.exceeds(base, patience) {
			return nil
		}
		s.log.WithField("user", user).WithField("remote-addr", addressOf(ctx)).Warn("a history stream is stopped: its client reads too slowly")
		return errHistoryStalled
	})
}

func (s *historyServer) sendVersions(ctx context.Context, r *historypb.VersionsRequest, send func(*historypb.VersionsResponse) error) error {
	if err := s.fence(ctx); err != nil {
		return err
	}
	if s.cfg.LongerHistories != nil && !forward.IsForwarded(ctx) {
		for _, conn := range s.cfg.LongerHistories(ctx) {
			if answered, err := s.relayVersions(ctx, conn, r, send); answered {
				return err
			}
		}
	}
	g, err := s.data.Serving(ctx)
	if err != nil {
		return toStatus(ctx, err)
	}
	return historyStatus(ctx, g.Store.QueryHistory(ctx, func(h *pack.History) error {
		var hidden int64 // versions up to here belong to an earlier tenant
		if created := g.Store.Auth().Limits(auth.UserOf(ctx)).Created; created <= h.Current {
			hidden = created
		}
		oldest := max(h.Oldest, hidden)
		revisions := &historypb.Revisions{Current: h.Current, Compacted: h.Compacted, Oldest: oldest, Queries: true, Gaps: history.Gaps(h.Gaps, oldest)}
		if err := send(&historypb.VersionsResponse{Revisions: revisions}); err != nil || r.Query == nil {
			return err
		}
		return history.Answer(ctx, h, r, hidden, send)
	}))
}

// relayPatience is how long another node may take to begin its answer.
const relayPatience = 10 * time.Second

// relayVersions lets another node answer, with the caller's permissions.
func (s *historyServer) relayVersions(
	ctx context.Context, conn *grpc.ClientConn, r *historypb.VersionsRequest, send func(*historypb.VersionsResponse) error,
) (answered bool, err error) {
	ctx, cancel := context.WithCancel(s.node.Outgoing(ctx))
	defer cancel()
	silence := time.AfterFunc(relayPatience, cancel)
	defer silence.Stop()
	stream, err := historypb.NewHistoryClient(conn).Versions(ctx, r, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	for err == nil {
		var resp *historypb.VersionsResponse
		if resp, err = stream.Recv(); err == nil {
			silence.Stop()
			answered, err = true, send(resp)
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return answered, err
}

// historyStatus is toStatus, but names the faults of the retained history, which that would
// report as "no leader".
func historyStatus(ctx context.Context, err error) error {
	if damaged, ok := errors.AsType[*archive.DamagedError](err); ok {
		return status.Error(codes.DataLoss, "keelson: the history: "+damaged.Error())
	}
	if file, ok := errors.AsType[*fs.PathError](err); ok { // the path is not for clients
		return status.Error(codes.Internal, "keelson: the server cannot read the history: "+file.Err.Error())
	}
	if errors.Is(err, archive.ErrDropped) {
		return status.Error(codes.Aborted, "keelson: "+archive.ErrDropped.Error())
	}
	return toStatus(ctx, err)
}

func checkVersions(r *historypb.VersionsRequest) error {
	for _, k := range r.Ranges {
		if len(k.GetKey()) == 0 {
			return rpctypes.ErrGRPCEmptyKey
		}
	}
	return nil
}

// versionsPerms requires read permission on the keys. Any user may request just the
// revisions.
func versionsPerms(r *historypb.VersionsRequest, ask *auth.Request) {
	ask.Read, ask.Level = true, auth.AnyUser
	for _, k := range r.Ranges {
		ask.Keys = append(ask.Keys, auth.Access{Key: k.GetKey(), End: k.GetRangeEnd()})
	}
}
