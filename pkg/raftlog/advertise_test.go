package raftlog_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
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

// TestLeaderMoved: a node that has missed the leader's change of address can still answer
// it, also if the change comes after the leader has connected.
func TestLeaderMoved(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	old := "unix:" + filepath.Join(dir, "nobody")
	first := startRemote(t, dir, 7, 1)
	defer first.stop(t)
	second := startRemote(t, dir, 7, 2)
	defer second.stop(t)
	tries := 0
	testaid.Eventually(t, "a leader", func() bool {
		if second.log.Status().Leads { // a new node may campaign by itself
			first, second = second, first
		}
		leads := first.log.Status().Leads
		if tries++; !leads && tries&(tries-1) == 0 {
			first.log.Campaign()
		}
		return leads
	})
	id := first.log.Status().ID
	first.peers.Advertise(old)
	head := appendTo(t, first.log, eventlog.Head{}, "before")
	awaitAll(t, second.log, first.log)

	first.peers.Remove(3)
	third := startRemote(t, dir, 7, 3)
	defer third.stop(t)
	must(t, third.peers.Set(id, old))
	must(t, first.peers.Set(3, "unix:"+filepath.Join(dir, "3")))
	appendTo(t, first.log, head, "missed")
	testaid.Eventually(t, "a heartbeat at node 3", func() bool { return third.log.Status().Leader == id })

	first.peers.Advertise("unix:" + filepath.Join(dir, fmt.Sprint(id)))
	testaid.Eventually(t, "an answer from node 3", func() bool { return first.peers.Traffic()[3].Received > 0 })
	awaitAll(t, third.log, first.log)
}
