package simulation

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/pkg/raftlog"
)

// These incidents test whether the cluster knows its size, and who has left.

// hasOnlyWanted reports whether the site is a cluster beside which no old machine runs.
func hasOnlyWanted(w *world) bool { return isCluster(w) && !w.hasUninvited() }

func hasSpare(w *world) bool { return hasOnlyWanted(w) && w.site.nodes > 2 }

// playbook is Ansible. It runs with the present inventory, with a changed one, and once more.
func (a *actor) playbook() {
	a.expectNoRestart(func() { a.runPlaybook() })
	old, before := shuffled(a.random, a.with(wanted)), a.site.nodes
	var left []*machine
	switch change := oneOf(a.random, "grow", "shrink", "swap"); {
	case change == "swap":
		left = old[:1]
	case before == 5 || change == "shrink" && before > 2:
		left = old[:oneOf(a.random, 1, min(before-2, 2))]
		a.site.nodes -= len(left)
	default:
		a.site.nodes = map[int]int{2: 3, 3: 5, 4: 5}[before]
	}
	for _, m := range left {
		m.role = dead
	}
	isOff := len(left) > 0 && len(left) <= (before-1)/2 && a.maybe()
	if isOff {
		a.powerOff(left...)
	}
	for range a.site.nodes - before + len(left) {
		if isOff && a.clients.deleteNode(left[0]) {
			a.provisionAs(left[0])
		} else {
			a.provision()
		}
	}
	a.expectNoRestart(func() { a.runPlaybook() })
	for _, m := range left {
		a.declareGone(m, "by the playbook")
	}
	a.expectMembers()
	a.expectNoRestart(func() {
		if changed := a.runPlaybook(); len(changed) > 0 {
			a.fail(ruleConverges, "another run of the playbook has changed %v", changed)
		}
	})
	a.settleMidway()
	a.rebootsWithoutNodes()
}

// runPlaybook runs keelson join --new with the inventory on all its machines, one by one or at once.
func (a *actor) runPlaybook() (changed []*machine) {
	all, atOnce := shuffled(a.random, a.with(wanted)), a.maybe()
	args := append([]string{"join", "--yes", "-o=json", "--new"}, addressesOf(all)...)
	var running []<-chan struct{}
	for _, m := range all {
		running = append(running, a.background(func() {
			out, ok := m.run(args...)
			var report struct{ Changed bool }
			if _, text, _ := strings.Cut(out, "{"); !ok || json.Unmarshal([]byte("{"+text), &report) != nil {
				a.fail(ruleConverges, "the playbook fails on %s: %s", m, out)
			}
			if m.joinArgs = nil; report.Changed {
				changed = append(changed, m)
			}
		}))
		if !atOnce {
			a.await(running...)
		}
	}
	a.await(running...)
	return changed
}

// expectNoRestart checks that the wanted machines which run keep their processes.
func (a *actor) expectNoRestart(during func()) {
	before := map[*machine]int{}
	for _, m := range a.with(wanted) {
		if m.service != nil {
			before[m] = m.service.PID()
		}
	}
	during()
	for m, pid := range before {
		if m.service == nil || m.service.PID() != pid {
			a.fail(ruleConverges, "the playbook has restarted %s", m)
		}
	}
}

// expectMembers checks that the wanted machines are the members, and that each knows their number as the size.
func (a *actor) expectMembers() {
	var want []string
	for _, m := range a.with(wanted) {
		want = append(want, fmt.Sprint(m.peerURL(), " votes: true, size: ", a.site.nodes))
	}
	var got []string
	a.within(20*time.Second, func() bool {
		got = nil
		for _, n := range a.with(wanted)[0].status().Nodes {
			got = append(got, fmt.Sprint(n.PeerURLs[0], " votes: ", n.Votes(), ", size: ", n.ClusterSize))
		}
		slices.Sort(got)
		slices.Sort(want)
		return slices.Equal(got, want)
	})
	if !slices.Equal(got, want) {
		a.fail(ruleConverges, "the cluster is\n%s\nand should be\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// provisionAs is provision for a machine that gets the name of an old one, and perhaps its address.
func (a *actor) provisionAs(old *machine) *machine {
	m := a.takeAll([]*machine{a.newMachine(wanted)})[0]
	m.name, m.hasUsedName = old.name, true
	if a.maybe() {
		m.ip, old.ip = old.ip, m.ip
	}
	a.note("%s gets the name of an old machine", m)
	a.prepare(m)
	return m
}

// rebootsWithoutNodes reboots as many machines as the cluster can lose, while a cloud controller deletes their Nodes.
func (a *actor) rebootsWithoutNodes() {
	all := a.with(wanted)
	if a.maybe() { // otherwise the newest
		all = shuffled(a.random, all)
	}
	a.expectReturn(all[len(all)-a.tolerates:]...)
}

// expectReturn reboots machines without their Nodes. They must get their places back by themselves.
func (a *actor) expectReturn(all ...*machine) {
	a.sleep(5 * time.Second) // the leader has to see their Nodes first
	a.powerOff(all...)
	for _, m := range all {
		a.clients.deleteNode(m)
	}
	a.sleep(20 * time.Second)
	a.bootAll(all)
	for _, m := range all {
		if !a.within(time.Minute, func() bool { return a.clients.put(m, "") }) {
			a.fail(ruleMember, "%s has not got its place back", m)
		}
	}
}

// lingering is a tool that deletes the Node of a replaced machine, and fails to switch it off. Then a member reboots.
func (a *actor) lingering() {
	all, m := shuffled(a.random, a.with(wanted)), a.provision()
	if !m.joinAny() || !a.clients.register(m, m.name, true) {
		a.fail(ruleAdvice, "%s does not join a healthy cluster", m)
	}
	a.sleep(10 * time.Second)
	all[0].role = retired
	a.clients.deleteNode(all[0])
	a.sleep(15 * time.Second)
	a.expectReturn(all[1])
}

// repeatedRemoval repeats the command that has removed a machine, after another one has taken its name.
func (a *actor) repeatedRemoval() {
	all := shuffled(a.random, a.with(wanted))
	old, other := all[0], all[1]
	if old.hasUsedName {
		return
	}
	old.role = dead
	a.powerOff(old)
	a.clients.deleteNode(old)
	a.pause(15 * time.Second)
	successor, replaces := a.provision(), a.maybe()
	repeat := func() { other.run("member", "remove", old.name) }
	if replaces {
		repeat = func() { successor.mustRun("join", "--yes", other.ip.String(), "--replace="+old.name) }
	}
	repeat()
	a.declareGone(old, "by its name")
	if !successor.joinAny() {
		a.fail(ruleAdvice, "%s does not replace %s", successor, old)
	}
	namesake := a.provisionAs(old)
	if !namesake.joinAny() || !a.clients.deleteNode(all[2]) {
		a.fail(ruleAdvice, "%s does not join with the name of a removed machine", namesake)
	}
	other.mustRun("member", "remove", all[2].handle())
	a.declareGone(all[2], "while it ran")
	a.powerOff(all[2])
	a.settleMidway()

	repeat()
	a.powerOff(namesake)
	if a.maybe() {
		a.clients.deleteNode(namesake)
	}
	a.pause(20 * time.Second)
	repeat()
	namesake.boot()
	if !a.within(time.Minute, func() bool { return a.clients.put(namesake, "") }) {
		a.fail(ruleMember, "a repeated command has removed the later %s", namesake)
	}
}

// handle returns the word by which the operator removes m's member. A name that was removed before no longer serves.
func (m *machine) handle() string {
	if id, isMember, _ := raftlog.Identify(m.dataDir()); m.hasUsedName && isMember {
		return fmt.Sprintf("%x", id.Node)
	}
	return m.name
}

// bootRetired switches on an old machine. Its data disk may have been wiped, but it still has its token.
func (a *actor) bootRetired(m *machine) {
	if a.random.IntN(3) == 0 {
		m.wipe("/var/lib/keelson")
	}
	m.boot()
}

// expectHeldBack checks that machines which were off during a recovery do not serve, if they can learn of it from their backup.
func (a *actor) expectHeldBack(old []*machine) {
	for _, m := range old {
		if m.sleptThrough && a.site.hasRemoteBackup() && a.clients.put(m, "") {
			a.fail(ruleOneCluster, "%s serves, although its backup shows a later recovery", m)
		}
	}
}

// followKeptOut adds a machine again, or switches it off and deletes its Node.
func (w *world) followKeptOut(f finding) bool {
	m := w.named(f.Node)
	if m.role == wanted && m.service == nil {
		w.checkStaysOut(m)
		return m.joinAny()
	}
	for _, old := range w.with(retired, dead, gone, outlived) {
		if old.name == m.name && old.on {
			w.powerOff(old)
		}
	}
	return w.clients.deleteNode(m)
}

// checkStaysOut judges a wanted machine that the cluster keeps out. Only the operator's own doing excuses that.
func (w *world) checkStaysOut(m *machine) {
	if !w.overlapped && !w.mistaken && w.destroyed == 0 && w.told == "" && !w.rewound {
		w.fail(ruleMember, "%s stays out, although nobody has removed or replaced it", m)
	}
}
