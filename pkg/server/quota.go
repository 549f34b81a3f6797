package server

import (
	"context"
	"slices"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/cluster/forward"
)

// quotaKey is the metadata with which a follower tells the leader that its quota raises an alarm.
const quotaKey = "keelson-quota"

// raiseNoSpace raises the alarm NOSPACE if this node has used up its quota and the
// leader has not: the leader's quota may be another one.
func (s *Server) raiseNoSpace(ctx context.Context, leader forward.Leader) {
	isNoSpace := func(a *pb.AlarmMember) bool { return a.Alarm == pb.AlarmType_NOSPACE }
	if here := s.data.Newest().Store; !here.OverQuota() || slices.ContainsFunc(here.Alarms(), isNoSpace) {
		return
	}
	ctx = metadata.AppendToOutgoingContext(ctx, quotaKey, strconv.FormatInt(s.cfg.QuotaBytes, 10))
	_, err := s.forward(auth.Internal(context.WithoutCancel(ctx)), leader, methods[pb.Maintenance_Alarm_FullMethodName], &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, MemberID: s.cfg.MemberID, Alarm: pb.AlarmType_NOSPACE,
	})
	if err != nil {
		s.log.WithError(err).Warn("cannot raise the alarm NOSPACE, although the quota is used up; trying again with the next write")
	}
}

// quotaOf returns the value of quotaKey, or 0 for a client's request.
func quotaOf(ctx context.Context, r *pb.AlarmRequest) int64 {
	values := metadata.ValueFromIncomingContext(ctx, quotaKey)
	if len(values) == 0 || r.Alarm != pb.AlarmType_NOSPACE {
		return 0
	}
	quota, _ := strconv.ParseInt(values[0], 10, 64) // 0 if it is no number
	return quota
}

// DisarmNoSpace disarms a member's alarm NOSPACE, through the leader if there is one.
func (s *Server) DisarmNoSpace(ctx context.Context, member uint64) error {
	r := &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: member, Alarm: pb.AlarmType_NOSPACE}
	ctx, cancel := s.withTimeout(auth.Internal(ctx))
	defer cancel()
	_, err := callInternal(ctx, s, pb.Maintenance_Alarm_FullMethodName, r, (&maintenanceServer{Server: s}).Alarm)
	return err
}
