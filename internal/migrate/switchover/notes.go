package switchover

import (
	"cmp"
	"slices"
	"strings"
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

// Growth says how to add a control plane node after the migration.
func (p *Plan) Growth() string {
	if p.Cluster != nil {
		return "To add or replace a control plane node, run keelson join on the new machine: see docs/join.md#add-or-replace-a-node"
	}
	return "A second control plane node must share this data: before you add one, follow docs/kubernetes/" + p.distribution().describe(true).growth
}
