package simulation

import (
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/health"
)

// These incidents test whether keelson knows whose data and whose backups it has.

// lineageFacts are what the site's past excuses.
type lineageFacts struct {
	copied    bool      // a drill, a clone, an old majority or another site has used the backup locations
	relocated bool      // the machines have had other identities
	detached  time.Time // from its past, by a reset or by etcd's runbook; earlier snapshots never expire
}

// hasRivalBackups reports whether keelson may ask whose backup to restore. Besides a copy, an old machine can cause that:
// if it starts after its cluster has been restored, it records that the earlier data is in use, even without a majority.
func (w *world) hasRivalBackups() bool {
	hasRecorded := func(m *machine) bool {
		return !m.returned.IsZero() && lineage.Load(m.dataDir()).Seq >= m.returned.UnixMilli()
	}
	return w.lineage.copied || slices.ContainsFunc(w.with(retired, dead, gone, outlived), hasRecorded)
}

// isTidy reports whether only the wanted machines run, and each has the site's backup settings in its own file.
func isTidy(w *world) bool {
	return !slices.ContainsFunc(w.with(wanted), w.lacksSettings) && !w.hasUninvited()
}

// lacksSettings reports whether some backup settings of the site are missing from a machine's file.
func (w *world) lacksSettings(m *machine) bool {
	lines := []string{fmt.Sprint("snapshot-retention: ", w.retention), w.site.snapshotLocation(m), w.site.continuousLocation(m)}
	text := string(must(os.ReadFile(m.configFile())))
	return slices.ContainsFunc(lines, func(line string) bool { return !strings.Contains(text, line+"\n") })
}

func (w *world) hasUninvited() bool {
	return slices.ContainsFunc(w.with(retired, dead, gone), func(m *machine) bool { return m.on })
}

// canStartEmpty excludes clusters whose settings may name an address that is gone. Empty nodes wait for that one.
func canStartEmpty(w *world) bool {
	changed := len(w.with(retired, dead, outlived)) > 0 || w.addresses > len(w.machines)
	return isTidy(w) && len(w.with(gone)) == 0 && (!isCluster(w) || !changed)
}

func canShare(w *world) bool { return isTidy(w) && w.site.hasRemoteBackup() }

// settleMidway ends a round within an incident.
func (a *actor) settleMidway() {
	a.settle()
	a.needsOperator = true
}

// whileOff changes each wanted machine during a blackout.
func (a *actor) whileOff(change func(*machine)) {
	all := a.with(wanted)
	a.powerOff(all...)
	for _, m := range all {
		change(m)
	}
	a.bootAll(all)
}

// deadDisks is lostDisks for a site with a fresh backup, which must get its data back without the operator.
func (a *actor) deadDisks() {
	a.awaitBackup()
	a.lostDisks()
	if a.within(3*time.Minute, func() bool { return a.serving() != nil }) {
		a.expectProblem("restored", "restored-foreign")
		return
	}
	_, findings := a.survey()
	blocked := slices.ContainsFunc(findings, func(f finding) bool { return f.says("different data") || f.says("ends with other data") })
	if !blocked || !a.hasRivalBackups() {
		a.fail(ruleOwnData, "nothing serves:\n%s", describe(findings))
	}
}

// relocate changes what identifies the machines. They must then take the backups for their own.
func (a *actor) relocate(change func(*machine)) {
	a.lineage.relocated = true
	a.whileOff(change)
	a.settleMidway()
	if a.random.IntN(3) == 0 && canStartEmpty(a.world) {
		a.deadDisks()
		a.settleMidway()
	}
}

// renamedHosts ends with the old names, by which the operator knows the machines.
func (a *actor) renamedHosts() {
	a.relocate(func(m *machine) { m.suffix = "-renamed" })
	a.whileOff(func(m *machine) { m.suffix = "" })
}

// reinstalledSystems may install a system with a read-only root, which makes a new machine ID at each boot.
func (a *actor) reinstalledSystems() {
	readOnly := a.maybe()
	a.relocate(func(m *machine) {
		m.write("etc/machine-id", rand.Text())
		if readOnly {
			m.volatileID = true
			m.write("proc/self/mounts", "tmpfs /etc/machine-id tmpfs\n")
		}
	})
}

func (a *actor) movedDisks() {
	a.relocate(func(m *machine) {
		m.write("etc/machine-id", rand.Text())
		m.write("sys/class/net/eth0/address", rand.Text())
	})
}

// changedPath is a mistake in the settings. A restore would hide the newer data in the old directory.
func (a *actor) changedPath() {
	a.awaitBackup()
	other := "/var/lib/" + rand.Text()
	a.whileOff(func(m *machine) { m.set("data-dir", m.root+other) })
	a.sleep(30 * time.Second)
	_, findings := a.survey()
	if a.serving() != nil || !slices.ContainsFunc(findings, func(f finding) bool { return f.says("set --data-dir or --datastore back") }) {
		a.fail(ruleOwnData, "keelson does not point to the data in the old directory:\n%s", describe(findings))
	}
	a.whileOff(func(m *machine) { m.set("data-dir", m.dataDir()) })
}

// saveDisks stops the site for a copy of its data.
func (a *actor) saveDisks() map[*machine]image {
	images := map[*machine]image{}
	a.whileOff(func(m *machine) { images[m] = takeImage(m.dataDir()) })
	return images
}

// putBack returns the newest revision that clients have seen.
func (a *actor) putBack(images map[*machine]image) (seen int64) {
	a.note("the old disks return")
	a.whileOff(func(m *machine) {
		a.rewound, seen = true, a.clients.newest.revision
		images[m].writeTo(m.dataDir())
	})
	return seen
}

// rollback goes back to before a purge. While the bucket is away, clients may overtake the backup's revision and compact.
func (a *actor) rollback() {
	secret := a.leak()
	a.rotate(secret)
	images := a.saveDisks()
	a.settleMidway()
	a.purge(secret)
	a.awaitBackup()
	offline := a.maybe()
	if offline {
		a.note("the bucket is away")
		a.bucket.refuses++
	}
	seen := a.putBack(images)
	if offline {
		a.awaitRevision(seen)
		a.sleep(2 * compactInterval)
		a.note("the bucket is back")
		a.bucket.refuses--
	}
	a.expectProblem("rollback")
	a.expectRelist(seen)
}

// missingMount lets the servers restore a backup into the empty mount point, before the volume returns.
func (a *actor) missingMount() {
	a.awaitBackup()
	images := a.saveDisks()
	a.lostDisks()
	a.settleMidway()
	a.awaitBackup()
	seen := a.putBack(images)
	a.expectProblem("interim-data")
	a.expectRelist(seen)
}

// expectRelist checks that the revision exceeds all that clients have seen, and that the informer recovers without a restart.
func (a *actor) expectRelist(seen int64) {
	var keys map[string]bool
	var revision int64
	relisted := a.within(2*time.Minute, func() bool {
		keys, revision = list(a.with(wanted)[0], dataPrefix)
		return revision > seen && maps.Equal(keys, a.clients.cache)
	})
	if !relisted {
		a.fail(ruleRollback, "the data has %d keys at revision %d, and an informer has %d from revision %d",
			len(keys), revision, len(a.clients.cache), seen)
	}
}

// whileStopped replaces the data on purpose, and restarts Kubernetes. Only the writes in kept remain.
func (a *actor) whileStopped(kept map[string]write, replace func(first *machine, others []*machine)) {
	all, c := shuffled(a.random, a.with(wanted)), a.clients
	a.note("keelson is stopped on all nodes")
	for _, m := range all {
		m.stop()
	}
	a.sleep(callTimeout)
	replace(all[0], all[1:])
	a.lineage.detached = time.Now()
	seen := c.newest.revision
	a.told, c.acked, c.newest = "the operator's own command", kept, write{}
	c.relist()
	for _, m := range all {
		m.start()
	}
	a.settleMidway()
	a.awaitRevision(seen) // until then, the old backups would pass for those of the new writes
	a.awaitSnapshot()
}

// reset follows docs/reset.md. No earlier key may ever return.
func (a *actor) reset() {
	a.whileStopped(map[string]write{}, func(first *machine, others []*machine) {
		first.mustRun("reset", "--yes")
		for _, m := range others {
			m.mustRun("restore", "--rejoin", "--yes")
		}
		if len(others) == 0 && a.maybe() { // only the backup locations then know of the reset
			first.wipe("/var/lib/keelson")
		}
		for key := range a.clients.sent {
			a.clients.sent[key] = false
		}
	})
}

// etcdRestore follows etcd's runbook, which knows nothing of keelson's settings, and does not raise the revision.
func (a *actor) etcdRestore() {
	secret := a.leak()
	a.rotate(secret)
	file, saved := a.saveByHand()
	a.purge(secret)
	a.awaitBackup()
	a.whileStopped(saved, func(first *machine, others []*machine) {
		for _, m := range append(others, first) {
			m.wipe("/var/lib/keelson")
		}
		first.mustRun("snapshot", "restore", file, "--data-dir="+first.dataDir(), "--bump-revision=0")
	})
}

// saveByHand returns a snapshot, and writes that it has.
func (a *actor) saveByHand() (file string, saved map[string]write) {
	m := a.with(wanted)[0]
	file, saved = fmt.Sprintf("%s/saved-%d.db", m.root, len(a.played.steps)), maps.Clone(a.clients.acked)
	m.mustRun("snapshot", "save", file)
	return file, saved
}

func (m *machine) mustRun(args ...string) {
	if out, ok := m.run(args...); !ok {
		m.w.fail(ruleAdvice, "keelson %s fails: %s", args[0], out)
	}
}

// newNeighbor returns a single server with the site's backup settings, which is off.
func (a *actor) newNeighbor(origin string) *machine {
	a.awaitBackup()
	a.lineage.copied = true
	m := a.newMachine(stray)
	a.configure(m, true)
	m.set("witness", "")
	m.set("restore-origin", origin)
	m.enabled = true
	return m
}

// drill restores the backup on another machine by hand, or tries that at startup. The site crashes or reboots right afterwards.
func (a *actor) drill() {
	m, byHand := a.newNeighbor("any"), a.maybe()
	m.enabled = !byHand
	m.boot()
	if byHand {
		if out, ok := m.run("restore", "--yes"); ok && !strings.Contains(out, "belongs to another machine") {
			a.fail(ruleForeign, "keelson restore does not say whose backup it takes")
		}
		m.start()
	}
	a.sleep(80 * time.Second)
	if keys, _ := list(m, dataPrefix); len(keys) > 0 && !byHand {
		a.fail(ruleForeign, "%s has restored the data of a site that still runs", m)
	}
	a.pause(snapshotInterval)
	a.powerOff(m)
	if a.maybe() || a.site.continuous != inBucket { // without that, only the next snapshot or a clean stop shows that the site ran
		for _, m := range a.with(wanted) {
			m.stop()
		}
	}
	a.whileOff(func(*machine) {})
}

// secondSite is installed from the site's config file or from an image of its system, and so has the same backup locations.
func (a *actor) secondSite() {
	m := a.newNeighbor("own")
	if a.maybe() {
		m.write("etc/machine-id", string(must(os.ReadFile(a.with(wanted)[0].root+"/etc/machine-id"))))
	}
	m.boot()
	a.sleep(20 * time.Second)
	if keys, _ := list(m, dataPrefix); len(keys) > 0 {
		a.fail(ruleForeign, "%s serves the site's data, although it may only restore its own", m)
	}
	m.stop()
	m.mustRun("reset", "--yes")
	m.start()
	if !a.within(time.Minute, func() bool { return putKey(m, dataPrefix+"of-"+m.name, "") != 0 }) {
		a.fail(ruleAdvice, "%s does not serve after its reset", m)
	}
	a.sleep(snapshotInterval + 10*time.Second)
	a.powerOff(m)
	if a.maybe() && canStartEmpty(a.world) {
		a.deadDisks()
	}
}

func hasProblem(r *health.Report, codes ...health.Code) bool {
	return slices.ContainsFunc(r.Problems, func(p health.Problem) bool { return slices.Contains(codes, health.Code(p.Code)) })
}
