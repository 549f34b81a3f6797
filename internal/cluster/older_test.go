package cluster

import (
	"context"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// startPeer starts a node that knows only these methods of service, and returns its peer URL.
func startPeer(t *testing.T, service string, methods ...grpc.MethodDesc) string {
	path := filepath.Join(testaid.ShortDir(t), "p")
	l, err := new(net.ListenConfig).Listen(t.Context(), "unix", path)
	testaid.Must(t, err)
	g, done := grpc.NewServer(), make(chan struct{})
	raftpeer.Serve(g, service, methods...)
	go func() {
		defer close(done)
		_ = g.Serve(l) // it fails if Stop comes first
	}()
	t.Cleanup(func() {
		g.Stop()
		<-done
	})
	return "unix://" + path
}

// TestOlderMemberConfirmsNoRemoval: a member that cannot be asked might refuse after the handover.
func TestOlderMemberConfirmsNoRemoval(t *testing.T) {
	const current, older = 2, 3
	accept := raftpeer.Method("Check", func(context.Context, uint64) (struct{}, error) { return struct{}{}, nil })
	logger, hook := logrustest.NewNullLogger()
	n := &Node{log: logrus.NewEntry(logger), peers: raftlog.NewPeers(raftpeer.Options{ID: 1, Logger: testaid.NoLog()})}
	defer n.peers.Close()
	for id, url := range map[uint64]string{current: startPeer(t, removalService, accept), older: startPeer(t, removalService)} {
		testaid.Must(t, n.peers.Set(id, addresses([]string{url})...))
		if accepts := n.acceptsRemoval(testaid.Context(t), id); accepts != (id == current) {
			t.Errorf("member %d accepts: %t", id, accepts)
		}
	}
	if len(hook.AllEntries()) != 1 || !testaid.HasLine(hook, "member 3 is an older keelson") {
		t.Errorf("the log says: %s", testaid.LogText(hook))
	}
}

// TestOlderLeaderIsNotJoined: without the leader's settings, a newcomer could later lead without the cluster's backups.
func TestOlderLeaderIsNotJoined(t *testing.T) {
	leader := clusterspec.Member{PeerURLs: []string{startPeer(t, joinService)}}
	n := &Node{dir: t.TempDir(), set: new(settings)}
	n.set.Inherit = func(string, map[string]string) error {
		t.Error("the node has inherited settings that nobody has told")
		return nil
	}
	if err := n.inherit(testaid.Context(t), leader); err != nil {
		t.Errorf("without a token, no leader tells its settings, but: %v", err)
	}
	n.set.TokenFile = "token"
	if err := n.inherit(testaid.Context(t), leader); err == nil || !strings.Contains(err.Error(), "its keelson is too old") {
		t.Errorf("with a token: %v", err)
	}
}
