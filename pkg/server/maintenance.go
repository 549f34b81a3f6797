package server

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/coreos/go-semver/semver"
	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// maintenanceServer is the gRPC Maintenance service.
type maintenanceServer struct {
	*Server
	pb.UnsafeMaintenanceServer // a method that is new in etcd fails to compile

	hashes hashCache
}

// Status describes the member. Without a cluster, positions in the log take the place
// of Raft's indices.
func (s *maintenanceServer) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	newest := s.data.Newest().Store
	position := uint64(newest.Position())
	size := newest.Size()
	resp := &pb.StatusResponse{
		Header:           s.currentHeader(),
		Version:          s.cfg.Version,
		DbSize:           size.Total,
		DbSizeInUse:      size.InUse,
		DbSizeQuota:      s.cfg.QuotaBytes,
		Leader:           s.cfg.MemberID,
		RaftIndex:        position,
		RaftAppliedIndex: position,
		RaftTerm:         s.cfg.Term(),
		StorageVersion:   storageVersion,
		DowngradeInfo:    &pb.DowngradeInfo{},
	}
	if c := s.cfg.Cluster; c != nil {
		leader, _ := c.Leader()
		resp.Leader = leader.ID
		resp.RaftIndex, resp.RaftAppliedIndex = c.Progress()
		resp.IsLearner, _ = c.Learner()
	}
	if _, ok := s.cfg.Leader(); !ok {
		resp.Leader = 0
		resp.Errors = append(resp.Errors, rpctypes.ErrNoLeader.Error())
	}
	for _, alarm := range newest.Alarms() {
		resp.Errors = append(resp.Errors, alarm.String())
	}
	return resp, nil
}

func (s *maintenanceServer) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if _, ok := pb.AlarmRequest_AlarmAction_name[int32(r.Action)]; !ok {
		return nil, status.Errorf(codes.InvalidArgument, "keelson: there is no alarm action %d", r.Action)
	}
	bounded, cancel := s.withTimeout(ctx)
	defer cancel()
	resp, err := callStore(bounded, s.Server, func(st Store, ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
		return st.Alarm(ctx, r, quotaOf(ctx, r))
	}, r)
	return respond(ctx, s.Server, resp, err)
}

// defrags counts the defragmentations that clients ask for.
type defrags struct {
	running atomic.Int64
	seconds prometheus.Histogram
}

func newDefrags() *defrags {
	return &defrags{seconds: prometheus.NewHistogram(prometheus.HistogramOpts{
		Name:    "etcd_disk_backend_defrag_duration_seconds",
		Help:    "How long defragmentations took.",
		Buckets: prometheus.ExponentialBuckets(.1, 2, 13),
	})}
}

// Defragment waits as long as the client does. As in etcd, its answer has no header.
func (s *maintenanceServer) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	start := time.Now()
	s.defrags.running.Add(1)
	defer s.defrags.running.Add(-1)
	before := s.data.Newest().Store.Size()
	s.log.WithField("bytes", before.Total).Info("defragmentation starts")
	g, err := s.data.Serving(ctx)
	if err == nil {
		err = g.Store.Defragment(ctx)
	}
	if err != nil {
		s.log.WithError(err).Warn("defragmentation failed")
		return nil, toStatus(ctx, err)
	}
	took := time.Since(start)
	s.defrags.seconds.Observe(took.Seconds())
	s.log.WithField("bytes", s.data.Newest().Store.Size().Total).WithField("took", took.Round(time.Millisecond).String()).Info("defragmentation finished")
	return &pb.DefragmentResponse{}, nil
}

// Hash hashes the present data. Unlike HashKV's, this hash cannot be compared with
// etcd's, which covers the bytes of etcd's own storage.
func (s *maintenanceServer) Hash(ctx context.Context, _ *pb.HashRequest) (*pb.HashResponse, error) {
	hash, err := callStore(ctx, s.Server, Store.HashKV, 0)
	if err != nil {
		return nil, toStatus(ctx, err)
	}
	return &pb.HashResponse{Header: s.header(hash.Revision), Hash: hash.Hash}, nil
}

func (s *maintenanceServer) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	hash, err := callStore(ctx, s.Server, Store.HashKV, r.Revision)
	if err != nil {
		return nil, toStatus(ctx, err)
	}
	hash = s.hashes.resolve(hash, r.Revision != 0)
	return &pb.HashKVResponse{
		Header:          s.header(hash.Revision),
		Hash:            hash.Hash,
		HashRevision:    hash.HashRevision,
		CompactRevision: hash.CompactRevision,
	}, nil
}

// MoveLeader works only on the leader. Without a cluster it succeeds if the target is
// this node.
func (s *maintenanceServer) MoveLeader(ctx context.Context, r *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	c := s.cfg.Cluster
	if c != nil {
		if leader, _ := c.Leader(); !leader.Here {
			return nil, rpctypes.ErrGRPCNotLeader
		}
	}
	if !slices.ContainsFunc(s.members(), func(m *pb.Member) bool { return m.ID == r.TargetID && !m.IsLearner }) {
		return nil, rpctypes.ErrGRPCBadLeaderTransferee
	}
	if c == nil {
		return &pb.MoveLeaderResponse{}, nil
	}
	bounded, cancel := s.withTimeout(ctx)
	defer cancel()
	err := c.MoveLeader(bounded, r.TargetID)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return nil, errTransferTimeout
	}
	return &pb.MoveLeaderResponse{}, toStatus(ctx, err)
}

// Downgrade refuses what etcd refuses, with etcd's errors. A request to cancel
// succeeds, since there is nothing to cancel. The downgrade itself is unimplemented.
func (s *maintenanceServer) Downgrade(ctx context.Context, r *pb.DowngradeRequest) (*pb.DowngradeResponse, error) {
	switch r.Action {
	case pb.DowngradeRequest_CANCEL:
		header, err := s.fencedHeader(ctx)
		if err != nil {
			return nil, err
		}
		return &pb.DowngradeResponse{Header: header, Version: minorVersion(s.cfg.Version)}, nil
	case pb.DowngradeRequest_VALIDATE, pb.DowngradeRequest_ENABLE:
	default:
		return nil, status.Error(codes.Unknown, "etcdserver: unknown method")
	}
	target, err := semver.NewVersion(r.Version)
	if err != nil {
		target, err = semver.NewVersion(r.Version + ".0")
	}
	if err != nil {
		return nil, rpctypes.ErrGRPCWrongDowngradeVersionFormat
	}
	from, err := semver.NewVersion(s.cfg.Version)
	if err != nil || target.Major != from.Major || target.Minor != from.Minor-1 {
		return nil, rpctypes.ErrGRPCInvalidDowngradeTargetVersion
	}
	return nil, unimplemented("downgrades are not supported; install an older keelson if its release notes allow it")
}
