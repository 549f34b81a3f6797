package raftlog_test

import (
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// TestLateHeartbeats: a leader counts the heartbeats that it sends late. What was before its
// term does not count.
func TestLateHeartbeats(t *testing.T) {
	t.Parallel()
	heartbeat := func(to, term uint64) *raftpb.Message {
		return &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), To: &to, Term: &term}
	}
	for interval, want := range map[time.Duration]int64{time.Millisecond: 1, time.Hour: 0} {
		peers := raftlog.NewPeers(raftpeer.Options{Cluster: 7, ID: 1, HeartbeatInterval: interval, Logger: logrus.NewEntry(logrus.New())})
		for _, m := range []*raftpb.Message{heartbeat(2, 1), heartbeat(2, 1), heartbeat(3, 1), heartbeat(2, 2)} {
			peers.Send([]*raftpb.Message{m})
			time.Sleep(3 * time.Millisecond) // longer than two intervals
		}
		if got := peers.LateHeartbeats(); got != want {
			t.Errorf("with an interval of %v %d heartbeats are late, want %d", interval, got, want)
		}
	}
}
