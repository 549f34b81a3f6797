package simulation

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/johannesboyne/gofakes3"

	"github.com/keelson-io/keelson/internal/backup/inventory"
)

const snapshotInterval = 2 * time.Minute

// ownSnapshots returns the site's scheduled snapshots in the location that m uses, the oldest first.
func (w *world) ownSnapshots(m *machine) (all []inventory.Snapshot) {
	var names []string
	if w.site.snapshots == onDisk {
		for _, entry := range must(os.ReadDir(w.site.snapshotLocation(m))) {
			names = append(names, entry.Name())
		}
	} else {
		for _, object := range must(w.bucket.objects.ListBucket(bucketName, nil, gofakes3.ListBucketPage{})).Contents {
			if strings.HasPrefix(object.Key, snapshotPrefix) && !w.bucket.foreign[path.Base(object.Key)] {
				names = append(names, path.Base(object.Key))
			}
		}
	}
	all = inventory.Parse(slices.Values(names)).Snapshots
	slices.SortStableFunc(all, func(a, b inventory.Snapshot) int { return a.Time.Compare(b.Time) })
	return all
}

// awaitRevision returns once the clients have written beyond a revision.
func (w *world) awaitRevision(revision int64) {
	for w.clients.newest.revision <= revision {
		w.write(func(m *machine) bool { return w.clients.put(m, "") })
	}
}

// awaitSnapshot returns once each node can see a new snapshot with all writes so far. A rollback that only a follower sees is
// reported, but the follower cannot raise the revision.
func (w *world) awaitSnapshot() {
	began, revision := time.Now(), w.clients.newest.revision
	isNew := func(s inventory.Snapshot) bool { return s.Time.After(began) && s.Revision >= revision }
	lacksOne := func(m *machine) bool { return !slices.ContainsFunc(w.ownSnapshots(m), isNew) }
	if !w.within(3*snapshotInterval, func() bool { return !slices.ContainsFunc(w.with(wanted), lacksOne) }) {
		w.fail(ruleShipping, "a healthy site makes no snapshot of revision %d", revision)
	}
	w.sleep(5 * time.Second) // until it is confirmed
}

// awaitBackup makes a write, and returns once a backup has it.
func (w *world) awaitBackup() {
	w.awaitRevision(w.clients.newest.revision)
	if w.site.continuous == nowhere {
		w.awaitSnapshot()
	}
	w.checkBackups(w.with(wanted)[0])
}

// restore runs keelson restore. If that finds the backups of several stores, the operator names the site's newest.
func (m *machine) restore(args ...string) bool {
	command := append([]string{"restore", "--yes"}, args...)
	out, ok := m.run(command...)
	if strings.Contains(out, "(systemctl stop keelson) on every machine") {
		m.w.note("keelson is stopped on all nodes")
		for _, running := range m.w.with(wanted) {
			running.stop()
		}
		for _, former := range m.w.with(retired, dead, gone) {
			if strings.Contains(out, "//"+former.ip.String()+":") {
				former.stop()
			}
		}
		out, ok = m.run(command...)
	}
	if choice := stateBeforeRollback.FindStringSubmatch(out); !ok && choice != nil {
		m.w.rewound = true // either choice gives up the writes of the other
		out, ok = m.run(append(command, strings.Fields(choice[1])...)...)
	}
	if ok || len(args) > 0 || !m.w.hasRivalBackups() || !strings.Contains(out, "keelson restore SOURCE") {
		return ok
	}
	if m.w.site.continuous != nowhere {
		location := m.w.site.continuousLocation(m)
		if m.restore(location) {
			return true
		}
		facts, _ := m.w.listBackups(m, location) // without a timeline, the restore fails
		return strings.Contains(out, "add --timeline") && m.restore(location, fmt.Sprint("--timeline=", facts.timeline))
	}
	source := m.w.newestSnapshot(m)
	return source != "" && m.restore(source)
}

// newestSnapshot returns the site's newest snapshot that m can reach, or "" if there is none or the continuous backup has newer data.
func (w *world) newestSnapshot(m *machine) string {
	if w.site.continuous != nowhere {
		return ""
	}
	own := w.ownSnapshots(m)
	if len(own) == 0 {
		return ""
	}
	return strings.TrimSuffix(w.site.snapshotLocation(m), "/") + "/" + own[len(own)-1].String()
}

func expiresSoon(w *world) bool { return w.retention == 3 && w.site.nodes <= 3 && isTidy(w) }

// quietSpell lasts until all snapshots so far are beyond their retention and its grace period.
func (a *actor) quietSpell() {
	a.sleep(time.Duration(a.retention+3) * snapshotInterval)
	a.checkPileUp(true)
}

// checkPileUp knows the exceptions in docs/backup.md. It allows for one more snapshot, since the expiry follows the upload.
func (w *world) checkPileUp(graceHasEnded bool) {
	if !isTidy(w) {
		return
	}
	oneWriter := len(w.with(wanted, retired, dead, gone, outlived)) == 1 && !w.lineage.relocated
	for _, m := range w.with(wanted) {
		all := slices.DeleteFunc(w.ownSnapshots(m), func(s inventory.Snapshot) bool { return s.Time.Before(w.lineage.detached) })
		counts := map[string]int{}
		for _, s := range all {
			counts[s.ID]++
		}
		for id, count := range counts {
			limit := w.retention + 1
			switch {
			case id == all[len(all)-1].ID:
			case !graceHasEnded:
				continue
			case oneWriter:
				limit = 0
			default: // its machine may only be offline
				limit = 1
			}
			if count > limit {
				w.fail(rulePileUp, "%s keeps more than %d of the ID %s: %v", m, limit, id, all)
			}
		}
	}
}
