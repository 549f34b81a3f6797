package embed

import (
	"context"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/storage/space/headroom"
)

// spaceInterval is how often the quota's alarm and the disk are checked.
const spaceInterval = 3 * time.Second

// watchSpace clears the alarms that a quota has raised, once two checks in a row have found room.
// An operator who follows etcd's procedure then still finds the alarm to disarm.
func (s *Server) watchSpace(ctx context.Context) {
	var before map[uint64]bool
	for running := true; running; running = jobs.Sleep(ctx, spaceInterval) {
		st := s.backend.newest().store
		if dir := s.set.place.Directory(); dir != "" && s.set.CompactEarly {
			st.SetDiskAllowance(headroom.LogAllowance(dir, st.Size().Total, st.LiveBytes()))
		}
		room := st.QuotaAlarms(s.backend.decidesQuota)
		for member := range room {
			if room[member] && before[member] {
				s.disarm(ctx, member)
			}
		}
		before = room
	}
}

// disarmStaleAlarms disarms the alarms NOSPACE that do not clear by themselves, for an operator without etcdctl.
func (s *Server) disarmStaleAlarms(ctx context.Context) {
	st := s.backend.newest().store
	for _, a := range st.Alarms() {
		if _, clears := st.QuotaAlarms(s.backend.decidesQuota)[a.MemberID]; a.Alarm == pb.AlarmType_NOSPACE && !clears {
			s.disarm(ctx, a.MemberID)
		}
	}
}

func (s *Server) disarm(ctx context.Context, member uint64) {
	if err := s.api.DisarmNoSpace(ctx, member); err != nil && ctx.Err() == nil {
		s.log.WithError(err).Warn("the alarm NOSPACE cannot be disarmed yet")
	}
}

// decidesQuota reports whether this server's quota applies to a member's alarm. Another node of
// a cluster has its own, while the instances of a database come and go.
func (b *backend) decidesQuota(member uint64) bool {
	return b.node == nil || member == b.memberID || !slices.ContainsFunc(b.node.Members(), func(m *pb.Member) bool { return m.ID == member })
}

// describeSpace adds the facts about the quota that no metric has.
func (s *Server) describeSpace(n *health.Node) {
	st := s.backend.newest().store
	if s.set.CompactEarly {
		n.Live = new(st.QuotaUsed())
	}
	for member := range st.QuotaAlarms(s.backend.decidesQuota) {
		n.QuotaAlarms = append(n.QuotaAlarms, health.FormatID(member))
	}
	if n.NearQuota() {
		n.SetLargest(st.BytesByResource())
	}
}
