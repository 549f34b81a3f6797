package raftlog_test

import (
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// TestAdvertise: a node answers one whose address it was never given, and does not if that
// one advertises nothing, as older versions do.
func TestAdvertise(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first, second := startRemote(t, dir, 7, 1), startRemote(t, dir, 7, 2)
	defer first.stop(t)
	defer second.stop(t)
	reconnect := func() {
		first.peers.Remove(2)
		must(t, first.peers.Set(2, "unix:"+filepath.Join(dir, "2")))
	}
	second.peers.Remove(1)
	reconnect()
	testaid.Eventually(t, "a message without an address", func() bool {
		first.log.Campaign()
		return second.peers.Traffic()[1].Received > 0
	})
	if second.peers.Conn(1) != nil {
		t.Fatal("node 2 has a connection to a node that advertises nothing")
	}

	first.peers.Advertise("unix:"+filepath.Join(dir, "nobody"), "unix:"+filepath.Join(dir, "1"))
	reconnect()
	elect(t, first.log, first.log, second.log)
	appendTo(t, first.log, eventlog.Head{}, "needs both nodes")
}
