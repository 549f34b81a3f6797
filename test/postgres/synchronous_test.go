package postgres

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestSynchronousStandby: a failover to a synchronous standby loses nothing that a client
// was ever shown. Before it, the standby is disconnected, and somebody cancels a write
// that waits for it. This leaves the write on the primary only.
func TestSynchronousStandby(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := startFailover(t, startPair(t))
	db := f.replication.(*streaming)
	db.primary.MakeSynchronous(t)
	f.progress(200)
	f.disconnect()
	harness.Eventually(t, "the wait of an append has ended", func() bool {
		return len(query(t, db.primary, `SELECT pg_cancel_backend(pid) FROM pg_stat_activity
			WHERE wait_event = 'SyncRep' AND query ~ 'moved|COMMIT|emit_message'`)) > 0
	})
	// An instance that wrongly regards the write as durable would show it now.
	harness.Eventually(t, "the primary has a write that the standby lacks", func() bool {
		return len(readLog(t, db.primary)) > len(readLog(t, db.standby))
	})
	reads := f.reads.Load()
	harness.Eventually(t, "reads were tried", func() bool { return f.reads.Load() > reads+failoverInstances })
	f.failOver()
	f.lostNothing()
}

// TestSemiSynchronousReplica: the same for a MariaDB that is killed while clients write.
func TestSemiSynchronousReplica(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := startFailover(t, startSemiSync(t))
	f.progress(200)
	f.failOver()
	f.lostNothing()
}

// lostNothing lets clients go on for a while, and checks that everything which any of
// them was ever shown still exists.
func (f *failover) lostNothing() {
	t := f.t
	t.Helper()
	f.progress(200)
	f.end()
	log := f.log()
	if lost := f.compare(t, log); lost != 0 {
		t.Errorf("%d of %d acknowledged puts are lost", lost, f.puts.Load())
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for revision, e := range f.byRevision {
		if !contains(log, revision) {
			t.Errorf("revision %d was shown as %+v, and is lost", revision, e)
		}
	}
	for n, i := range f.instances {
		if len(f.missed[n]) > 0 {
			t.Errorf("the watch on %s was told that it missed something", i.name)
		}
	}
}
