package simulation

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// rule is a promise that the simulation checks.
type rule string

const (
	ruleWrites     rule = "no acknowledged write is lost without a word"
	ruleBackedUp   rule = "no write is lost that a backup has"
	ruleInvented   rule = "the data has only the site's writes"
	ruleRetention  rule = "no backup is deleted within its retention"
	ruleShipping   rule = "a continuous backup that can be reached has the latest writes"
	ruleWatch      rule = "a watch delivers each change once"
	ruleOneCluster rule = "at most one cluster accepts writes"
	ruleOneShipper rule = "one server writes the backup"
	ruleGone       rule = "a machine that was replaced or declared gone gets no new data"
	ruleMember     rule = "a machine that should be a member does not stay out"
	ruleConverges  rule = "a playbook ends in exactly its cluster, and restarts no member"
	ruleTolerance  rule = "the cluster survives the loss of as many machines as the operator was told"
	ruleLease      rule = "no lease expires early"
	ruleRenewal    rule = "a healthy cluster renews leases"
	ruleEvents     rule = "a lease that is not renewed keeps its time"
	ruleAdvice     rule = "following the advice ends in All is well"
	ruleHeals      rule = "a fault that destroys nothing needs no operator"
	ruleFiles      rule = "package layout knows each file of a data directory"
	ruleOwnData    rule = "a site gets its own data back without the operator"
	ruleForeign    rule = "no foreign data is served without a word"
	ruleRollback   rule = "old data gets a new revision"
	ruleReported   rule = "keelson status reports a real problem"
	ruleFalseAlarm rule = "a harmless round raises no alarm of loss"
	ruleHeartbeat  rule = "a server sends its heartbeat if and only if all is well"
	rulePileUp     rule = "snapshots expire"
	rulePurged     rule = "no purged value is served"
	ruleCrash      rule = "no process panics or hangs"
)

// suspect records a failure that only a loss of data can excuse. Whether there was one is known at the end of the round.
func (w *world) suspect(broken rule, format string, args ...any) {
	w.note("(%s)", fmt.Sprintf(format, args...))
	if w.doubt == "" {
		w.doubtRule, w.doubt = broken, fmt.Sprintf(format, args...)
	}
}

// checkRules ends a round. The operator has just seen this healthy report.
func (w *world) checkRules(r *health.Report) {
	via := w.with(wanted)[0]
	w.checkGone()
	w.checkTolerance(r)
	w.checkWrites(via)
	w.checkRenewals()
	w.clients.checkDeadlines(via)
	w.checkBackups(via)
	w.checkFiles()
	w.checkPurged()
	w.checkPileUp(false)
	w.checkHeartbeats()
	if w.doubt != "" && w.told == "" && !w.rewound {
		w.fail(w.doubtRule, "%s", w.doubt)
	}
	for _, m := range w.with(retired, dead, gone) {
		m.forgotten = m.forgotten || w.told != "" || w.rewound
	}
	w.round = round{tolerates: *r.Tolerates}
}

// checkTolerance counts only the machines that the operator wants, because any other may be switched off at any time.
func (w *world) checkTolerance(r *health.Report) {
	promised := (w.site.nodes - 1) / 2
	if w.site.witness && w.site.nodes == 2 {
		promised = 1
	}
	if *r.Tolerates < promised {
		w.fail(ruleTolerance, "all is well, but %d machines can lose only %d", w.site.nodes, *r.Tolerates)
	}
	var voters, strangers []string
	for _, n := range r.Nodes {
		isWanted := slices.ContainsFunc(w.with(wanted), func(m *machine) bool { return m.name == strings.TrimSuffix(n.Name, m.suffix) })
		if n.Votes() {
			voters = append(voters, n.Name)
		}
		if n.Votes() && !isWanted {
			strangers = append(strangers, n.Name)
		}
	}
	if len(voters) > w.site.nodes && !slices.ContainsFunc(r.Nodes, func(n health.Node) bool { return n.ClusterSize >= len(voters) }) {
		w.fail(ruleReported, "all is well, but %v vote in a cluster of %d", voters, w.site.nodes)
	}
	if slices.ContainsFunc(r.Nodes, func(n health.Node) bool { return n.ClusterSize != r.Nodes[0].ClusterSize }) {
		w.fail(ruleReported, "all is well, but %v disagree about the size", voters)
	}
	if left := len(voters) - len(strangers) - promised; len(strangers) > 0 && left <= len(voters)/2 {
		w.fail(ruleTolerance, "all is well, but the majority of %v depends on %v, which the operator has retired", voters, strangers)
	}
}

func (w *world) checkWrites(via *machine) {
	c := w.clients
	if w.rewound { // the manual has the operator restart kube-apiserver
		c.relist()
	}
	acked := maps.Clone(c.acked)
	var keys map[string]bool
	var revision int64
	serves := w.within(time.Minute, func() bool {
		keys, revision = list(via, dataPrefix)
		return keys != nil
	})
	if !serves {
		w.fail(ruleAdvice, "all is well, but %s does not serve", via)
	}
	for _, lost := range missing(acked, keys) {
		if w.told == "" && !w.rewound {
			w.fail(ruleWrites, "%s is missing, which %s has acknowledged at revision %d", lost.key, lost.via, lost.revision)
		}
		_, restored := w.restored[lost.key]
		if (lost.backedUp || restored) && !w.rewound {
			w.fail(ruleBackedUp, "%s is missing, although a backup had its revision %d", lost.key, lost.revision)
		}
		delete(c.acked, lost.key)
	}
	for key := range keys {
		if !c.sent[key] {
			w.fail(ruleInvented, "no client of this site has written %s", key)
		}
	}
	if w.rewound {
		c.newest = write{revision: revision, via: via}
	}
	cached := w.within(time.Minute, func() bool {
		keys, _ = list(via, dataPrefix)
		return keys != nil && maps.Equal(keys, c.cache)
	})
	if !cached {
		w.fail(ruleWatch, "an informer has %d keys, and the data has %d", len(c.cache), len(keys))
	}
}

func (w *world) checkRenewals() {
	for _, m := range w.with(wanted) {
		renews := w.within(30*time.Second, func() bool {
			lease := grant(m, 10*time.Second)
			return lease != 0 && keepAlive(m, lease).GetTTL() > 0
		})
		if !renews {
			w.fail(ruleRenewal, "all is well, but %s renews no lease", m)
		}
	}
	if w.told != "" || w.rewound { // the holders may not have noticed yet
		for _, l := range w.clients.locks {
			l.until = time.Time{}
		}
	}
}

// backupFacts are what keelson snapshot list shows of one location.
type backupFacts struct {
	newest   int64     // the revision
	timeline int64     // that has it
	oldest   time.Time // of the continuous backup
}

// listBackups reports whether the location could be read.
func (w *world) listBackups(m *machine, location string) (facts backupFacts, ok bool) {
	out, code := m.quietly("snapshot", "list", "-o=json", location)
	var rows []struct {
		Revision   int64
		Timeline   int64
		OldestTime time.Time
	}
	if _, list, found := strings.Cut(out, "["); code != 0 || !found || json.NewDecoder(strings.NewReader("["+list)).Decode(&rows) != nil {
		return facts, false
	}
	for _, row := range rows {
		if row.Revision >= facts.newest {
			facts.newest, facts.timeline = row.Revision, row.Timeline
		}
		if facts.oldest.IsZero() || !row.OldestTime.IsZero() && row.OldestTime.Before(facts.oldest) {
			facts.oldest = row.OldestTime
		}
	}
	return facts, true
}

// awaitShipping returns once the continuous backup has all writes so far.
func (w *world) awaitShipping(via *machine, limit time.Duration) (facts backupFacts) {
	revision := w.clients.newest.revision
	for began := time.Now(); ; w.sleep(3 * time.Second) {
		if facts, _ = w.listBackups(via, w.site.continuousLocation(via)); facts.newest >= revision {
			return facts
		}
		if time.Since(began) > limit {
			w.fail(ruleShipping, "%v after revision %d, the continuous backup ends at %d", limit, revision, facts.newest)
		}
	}
}

// checkBackups also marks the writes that must survive the loss of all data disks.
func (w *world) checkBackups(via *machine) {
	var now backupFacts
	switch {
	case w.site.continuous != nowhere:
		now = w.awaitShipping(via, 2*time.Minute)
	case w.site.snapshots == inBucket:
		now, _ = w.listBackups(via, w.site.snapshotLocation(via))
		var own int64 // the list also has the snapshots of a drill, at a raised revision
		for _, s := range w.ownSnapshots(via) {
			own = max(own, s.Revision)
		}
		now.newest = min(now.newest, own)
	}
	const retention = 7 * 24 * time.Hour
	if before := w.backups.oldest; time.Since(before) < retention && now.oldest.After(before) {
		w.fail(ruleRetention, "the continuous backup began at %v, and now begins at %v", before, now.oldest)
	}
	w.backups = now
	for key, done := range w.clients.acked {
		done.backedUp = done.backedUp || done.revision <= now.newest && now.newest <= w.clients.newest.revision
		w.clients.acked[key] = done
	}
}

// declareGone follows a command with which the operator has told keelson that m will not come back.
func (w *world) declareGone(m *machine, how string) {
	if m.role == outlived { // the recovery has removed it
		return
	}
	m.role, m.declared = gone, how
	w.background(func() {
		secret := rand.Text()
		w.sleep(5 * time.Second) // a running machine learns of its removal through the log
		for !w.clients.put(w.clients.anyMachine(), secret) {
			w.sleep(time.Second)
		}
		m.secret = secret
	})
}

func (w *world) checkGone() {
	for _, m := range w.with(gone) {
		if m.secret == "" || !m.on {
			continue
		}
		if file := takeImage(m.dataDir()).find(m.secret); file != "" {
			w.fail(ruleGone, "%s has a Secret from after its removal, in %s. It was named %s; its Node was deleted: %t",
				m, file, m.declared, m.lostNode)
		}
	}
}

func (w *world) checkFiles() {
	for _, m := range w.machines {
		unknown := must(layout.Unknown(m.dataDir()))
		ofRaft, _ := fs.Glob(os.DirFS(m.dataDir()), layout.Raft+"/*") // the pattern is valid
		for _, name := range ofRaft {
			if _, known := layout.Find(strings.TrimSuffix(name, ".tmp")); !known {
				unknown = append(unknown, name)
			}
		}
		if len(unknown) > 0 {
			w.fail(ruleFiles, "%s has %v", m, unknown)
		}
	}
}
