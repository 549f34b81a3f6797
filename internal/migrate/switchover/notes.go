package switchover

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// backupNote says what happens to the backups that the operator may have set up.
func (p *Plan) backupNote() string {
	note := "Your own backups of " + p.Datastore(false) + " will fail, or copy stale data. "
	snapshots := p.Backups.Snapshots
	if snapshots != "" || p.Carried.value("snapshot-schedule") != "" {
		snapshots = cmp.Or(p.Carried.value("snapshot-dir"), snapshots, "its snapshot-dir")
	}
	locations := slices.DeleteFunc([]string{snapshots, p.Backups.Continuous}, func(location string) bool { return location == "" })
	if len(locations) == 0 {
		return note + "keelson is set up to make no backups: see docs/backup.md."
	}
	return note + "keelson's backups go to " + strings.Join(locations, " and ") + "."
}

// slowSync is the time from which docs/requirements.md asks for lazy sync.
const slowSync = 100 * time.Millisecond

// diskNotes recommends lazy sync for a slow disk. It gives up durability, so only the operator turns it on.
func (p *Plan) diskNotes() []string {
	if p.Cluster != nil || p.HasSetting("lazy-sync") {
		return nil
	}
	slow := 0
	for range 10 {
		took := p.TimeSync()
		if took >= slowSync {
			slow++
		}
		if slow == 2 { // any disk can stall once
			return []string{fmt.Sprintf("This disk is slow: a sync took %d ms. Consider setting lazy-sync: 1m in keelson.yaml, "+
				"with which a power cut can lose the last minute of Leases and Events: see docs/lazy-sync.md.", took.Milliseconds())}
		}
	}
	return nil
}

// Growth says how to add a control plane node after the migration.
func (p *Plan) Growth() string {
	if p.Cluster != nil {
		return "To add or replace a control plane node, run keelson join on the new machine: see docs/join.md#add-or-replace-a-node"
	}
	return "A second control plane node must share this data: before you add one, follow docs/kubernetes/" + p.distribution().describe(true).growth
}
