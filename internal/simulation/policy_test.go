package simulation

import (
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/health"
)

func sharesRetention(w *world) bool { return isCluster(w) && expiresSoon(w) }

// shorterRetention is a node with other settings, which restarts while a peer is down. Its twin is an operator who means it.
func (a *actor) shorterRetention() {
	all := shuffled(a.random, a.with(wanted))
	odd := all[0]
	a.sleep(time.Duration(a.retention+1) * snapshotInterval)
	a.setRetention(1, odd)
	a.expectProblem(health.CodeProtection)
	down := all[len(all)-a.tolerates:]
	a.powerOff(down...)
	odd.restart()
	for began := time.Now(); !odd.leads() && time.Since(began) < time.Minute; a.sleep(time.Second) {
		a.moveLeader()
	}
	before := len(a.ownSnapshots(odd))
	a.sleep(2 * snapshotInterval)
	if left := len(a.ownSnapshots(odd)); left < min(before, a.retention) {
		a.fail(ruleRetention, "%s has left %d snapshots, and the other nodes keep %d", odd, left, a.retention)
	}
	a.bootAll(down)

	a.bucket.keeps = 1
	a.setRetention(1, all[1:]...)
	a.settleMidway()
	keepsMore := func(m *machine) bool {
		own := a.ownSnapshots(m)
		return len(own) > 1 && own[len(own)-1].ID == own[len(own)-2].ID
	}
	if !a.within(4*snapshotInterval, func() bool { return !slices.ContainsFunc(all, keepsMore) }) {
		a.fail(rulePileUp, "all nodes keep 1 snapshot, and %s has %v", odd, a.ownSnapshots(odd))
	}
	a.setRetention(a.retention, all...)
	a.bucket.keeps = a.retention
}

func (w *world) setRetention(count int, machines ...*machine) {
	for _, m := range machines {
		w.note("%s gets snapshot-retention: %d", m, count)
		m.set("snapshot-retention", fmt.Sprint(count))
		m.restart()
	}
}

func backsUpToBoth(w *world) bool {
	return isTidy(w) && w.site.continuous != nowhere && w.site.continuous != w.site.snapshots
}

// restartInOutage: the backup on a disk continues, although no process has ever seen the bucket.
func (a *actor) restartInOutage() {
	a.note("the bucket is away")
	defer a.note("the bucket is back")
	defer a.net.cut([]*adapter{a.bucket.adapter}, adapters(a.machines))()
	for _, m := range a.with(wanted) {
		m.restart()
	}
	a.awaitRevision(a.clients.newest.revision)
	if a.site.snapshots == onDisk {
		a.awaitSnapshot()
		return
	}
	a.awaitShipping(a.with(wanted)[0], time.Minute)
}
