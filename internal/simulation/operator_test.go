package simulation

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/storage/registry"
)

const (
	// patience is how long the operator lets keelson recover by itself, and waits for each remedy to take effect.
	patience = 40 * time.Second
	// recoveryPatience is how long a cluster must be down before the operator gives up on its majority.
	recoveryPatience = 2 * time.Minute
	settleTime       = 15 * time.Minute
)

// quietly runs a command on m, and returns all of its output.
func (m *machine) quietly(args ...string) (output string, code int) {
	if !m.on {
		return "ssh: connection timed out", 255
	}
	var out bytes.Buffer
	m.w.await(m.spawn(func(p *process) { code = p.keelson(args, &out) }).exited)
	return out.String(), code
}

// routine matches the lines of a command's output that only list its steps.
var routine = regexp.MustCompile(`(?m)^(The plan:| .*)\n`)

// run is quietly as a step of the operator.
func (m *machine) run(args ...string) (output string, ok bool) {
	m.w.note("%s$ keelson %s", m, strings.Join(args, " "))
	output, code := m.quietly(args...)
	m.w.note("%s: exit code %d\n%s", m, code, routine.ReplaceAllString(output, ""))
	return output, code == 0
}

// lossCodes are the findings with which keelson status says that writes may be missing.
var lossCodes = append([]health.Code{health.CodeBackupUnconfirmed}, originCodes...)

func (m *machine) status() *health.Report {
	out, _ := m.quietly("status", "-o=json")
	r := new(health.Report)
	if json.Unmarshal([]byte(out), r) != nil {
		r.Problems = []health.Problem{{Code: string(health.CodeEndpoint), Text: out}}
	}
	if m.role != wanted {
		return r
	}
	m.w.checkAlarms(m, r)
	for _, p := range r.Problems {
		if slices.Contains(lossCodes, health.Code(p.Code)) {
			m.w.told = p.Code
		}
	}
	return r
}

// serving returns a wanted machine that can read current data, or nil.
func (w *world) serving() *machine {
	for _, m := range w.with(wanted) {
		if keys, _ := list(m, nodePrefix); keys != nil {
			return m
		}
	}
	return nil
}

func addressesOf(machines []*machine) (all []string) {
	for _, m := range machines {
		all = append(all, m.ip.String())
	}
	return all
}

// found runs keelson join --new on each machine, in this order.
func (w *world) found(machines []*machine) {
	for _, m := range machines {
		m.joinArgs = append([]string{"--new"}, addressesOf(w.with(wanted))...)
	}
	for _, m := range machines {
		m.join()
	}
}

// join runs the keelson join that the machine still needs, and adds the flags that a refusal asks for.
func (m *machine) join() bool {
	out, ok := m.run(append([]string{"join", "--yes", "--timeout=2m"}, m.joinArgs...)...)
	if ok {
		m.joinArgs = nil
		for _, old := range m.replaces {
			if !strings.Contains(out, "--replace has no effect") {
				m.w.declareGone(old, "with --replace")
			}
		}
		m.replaces = nil
		return true
	}
	flag := ""
	if strings.Contains(out, "stop keelson on all nodes of the one to give up") && m.w.stopOthers() {
		return m.join()
	}
	var lost *machine
	advised := advisedReplacement.FindStringSubmatch(out)
	if advised != nil {
		lost = m.w.named(advised[1])
	}
	switch {
	case lost != nil && lost.role != wanted:
		flag, m.replaces = advised[2], append(m.replaces, lost)
	case lost == m: // it has lost both its data and its address
		flag, m.hasUsedName = advised[2], true
	case strings.Contains(out, "or omit the flag") && len(m.replaces) > 0: // a restore has forgotten the member
		m.replaces, m.joinArgs = nil, slices.DeleteFunc(m.joinArgs, func(arg string) bool { return strings.HasPrefix(arg, "--replace") })
		return m.join()
	case strings.Contains(out, "counts as out of date"): // the operator then adds the node by hand
		m.joinArgs = []string{}
	case strings.Contains(out, "add --moved"):
		flag = "--moved"
	case strings.Contains(out, "add --rejoin") && m.w.serving() != nil:
		flag = "--rejoin"
	}
	if flag == "" || slices.Contains(m.joinArgs, flag) {
		return false
	}
	m.joinArgs = append(m.joinArgs, flag)
	return m.join()
}

// joinAny is join with the address of a member that serves.
func (m *machine) joinAny(flags ...string) bool {
	for _, old := range m.replaces {
		flags = append(flags, "--replace="+old.handle())
	}
	m.joinArgs = append([]string{}, flags...)
	var member *machine
	serves := m.w.within(10*time.Second, func() bool {
		member = m.w.serving()
		return member != nil
	})
	if !serves {
		return false
	}
	m.joinArgs = append(m.joinArgs, member.ip.String())
	return m.join()
}

// named returns the newest machine whose name is the first word of a label, or nil.
func (w *world) named(label string) *machine {
	name, _, _ := strings.Cut(label, " ")
	for _, m := range slices.Backward(w.machines) {
		if m.name == name {
			return m
		}
	}
	return nil
}

// restart is systemctl restart, and waits until the server is back.
func (m *machine) restart() {
	m.w.note("%s$ systemctl restart keelson", m)
	m.stop()
	m.start()
	m.w.within(30*time.Second, func() bool {
		keys, _ := list(m, nodePrefix)
		return keys != nil
	})
}

// resize gives the cluster the site's size. Some operators also keep it in each node's settings.
func (w *world) resize() {
	w.awaitsResize = false
	if member := w.serving(); member != nil && w.clients.random.IntN(3) > 0 {
		member.run("member", "resize", fmt.Sprint(w.site.nodes))
		return
	}
	for _, m := range w.with(wanted) {
		w.note("%s gets cluster-size: %d", m, w.site.nodes)
		m.set("cluster-size", fmt.Sprint(w.site.nodes))
		m.restart()
	}
}

// finding is a problem that keelson status has shown on a machine.
type finding struct {
	health.Problem
	on *machine
}

func (f finding) says(text string) bool { return strings.Contains(f.Text+" "+f.Next, text) }

// settle follows the advice of keelson status until all is well on each wanted machine, and then checks the rules.
func (w *world) settle() {
	shown := ""
	for began, acted := time.Now(), time.Now(); ; w.sleep(5 * time.Second) {
		r, findings := w.survey()
		if len(findings) == 0 && w.awaitsResize {
			w.resize()
			acted = time.Now()
			continue
		}
		if len(findings) == 0 {
			w.note("All is well.")
			for _, m := range w.with(wanted) {
				m.joinArgs = nil
				w.clients.register(m, m.name, true)
			}
			w.checkRules(r)
			return
		}
		if codes := summarize(findings); codes != shown {
			shown = codes
			w.note("keelson status:\n%s", describe(findings))
		}
		if time.Since(began) > settleTime {
			w.fail(ruleAdvice, "%s remain:\n%s", shown, describe(findings))
		}
		w.checkGone()
		excused := slices.ContainsFunc(findings, w.needsOperatorAnyway)
		if time.Since(acted) > patience && w.remedy(findings, time.Since(began)) {
			if !w.needsOperator && !excused {
				w.fail(ruleHeals, "the operator had to act on:\n%s", describe(findings))
			}
			acted = time.Now().Add(-patience / 2)
		}
		if shown == string(health.CodeCrashLoop) { // it clears after ten minutes, and each survey costs CPU time
			w.sleep(patience)
		}
	}
}

// needsOperatorAnyway reports whether a finding does not come from the round's fault. An old machine that an earlier
// round has left on may be found only now.
func (w *world) needsOperatorAnyway(f finding) bool {
	isOld := f.Code == string(health.CodeRival) && w.hasUninvited() || f.Code == string(health.CodeKeptOut)
	return isOld || f.Code == string(health.CodeNoVote)
}

// survey asks each wanted machine.
func (w *world) survey() (last *health.Report, findings []finding) {
	for _, m := range w.with(wanted) {
		last = m.status()
		for _, p := range last.Problems {
			findings = append(findings, finding{p, m})
		}
		if len(last.Problems) == 0 && len(last.Nodes) < w.site.nodes {
			findings = append(findings, finding{health.Problem{Code: "unjoined", Text: "The operator misses a node."}, m})
		}
	}
	return last, findings
}

func summarize(findings []finding) string {
	var codes []string
	for _, f := range findings {
		codes = append(codes, f.Code)
	}
	slices.Sort(codes)
	return strings.Join(slices.Compact(codes), ", ")
}

func describe(findings []finding) string {
	var lines []string
	for i, f := range findings {
		if !slices.ContainsFunc(findings[:i], func(o finding) bool { return o.Text == f.Text }) {
			lines = append(lines, fmt.Sprintf("%s [%s] %s %s", f.on, f.Code, f.Text, f.Next))
		}
	}
	return strings.Join(lines, "\n")
}

// remedy takes one step, and reports whether there was one to take.
func (w *world) remedy(findings []finding, waited time.Duration) bool {
	// A single node can wait for a majority too: that of an old machine which it finds.
	lacksMajority := func(f finding) bool { return w.site.nodes > 1 || f.says("When the majority is lost for good") }
	if slices.ContainsFunc(findings, lacksMajority) && w.serving() == nil && waited > recoveryPatience && w.destroyed > 0 {
		return w.recover()
	}
	for _, m := range w.with(wanted) {
		switch {
		case m.joinArgs == nil:
		case slices.Contains(m.joinArgs, "--new") || len(m.joinArgs) > 1 && m.enabled:
			if m.join() {
				return true
			}
		case m.joinAny():
			return true
		}
	}
	// A vote comes back only to a free place, so registering a Node again and again would not help.
	lacksVote := func(f finding) bool { return f.Code == string(health.CodeNoVote) }
	freesPlace := func(f finding) bool { return f.Code == string(health.CodeDown) && w.follow(f) }
	if slices.ContainsFunc(findings, lacksVote) && slices.ContainsFunc(findings, freesPlace) {
		return true
	}
	return slices.ContainsFunc(findings, w.follow)
}

var (
	advisedReplacement  = regexp.MustCompile(`(\S+) is down\. .* add (--replace=\S+)`)
	advisedRemoval      = regexp.MustCompile(`keelson member remove (\S+)`)
	stateBeforeRollback = regexp.MustCompile(`The state before the rollback.*\n\s*keelson restore (\S+(?: --timeline=\d+)?)`)
	advisedRestore      = regexp.MustCompile(`run: keelson restore (.*?) \(`)
)

// follow does what a finding says, unless that is to wait.
func (w *world) follow(f finding) bool {
	m := f.on
	switch health.Code(f.Code) {
	case health.CodeEndpoint:
		return w.revive(f)
	case health.CodeRival, health.CodeOtherHistory:
		return w.stopOthers()
	case health.CodeDown:
		return w.followDown(f)
	case health.CodeTooFew:
		awaitsNode := slices.ContainsFunc(w.with(wanted), func(m *machine) bool { return !m.enabled })
		if awaitsNode || !f.says(fmt.Sprintf("has %d member", w.site.nodes)) {
			return false
		}
		w.resize()
	case health.CodeTooMany:
		return w.followSurplus(f)
	case health.CodeKeptOut:
		return w.followKeptOut(f)
	case health.CodeNoVote:
		node := w.named(f.Node)
		if node.role != wanted {
			w.powerOff(node)
		} else if w.clients.register(node, node.name, true) {
			w.note("the Node %s is registered again", node)
		}
	case "rollback", "newer-backup", "interim-data":
		if advised := advisedRestore.FindStringSubmatch(f.Next); advised != nil && w.clients.random.IntN(2) == 0 {
			w.rewound = true // the writes since then are given up
			w.restore(w.holderOf(advised[1], m), strings.Fields(advised[1])...)
			return true
		}
		w.rewound = true
		m.run("status", "--acknowledge")
	case "restored", "restored-foreign":
		m.run("status", "--acknowledge")
	case health.CodeBackupUnconfirmed, health.CodeContinuousBackup:
		if f.says("keelson restore") {
			return w.restore(m)
		}
		return w.followSetting(f)
	case health.CodeNoWitness:
		return w.followSetting(f)
	case health.CodeWitnessRecord:
		w.moveWitness()
	case health.CodePurge:
		return w.deleteCopies(f.Text)
	case health.CodePurgeRevived:
		return w.followRevived(f)
	case health.CodeBackup, health.CodeProtection:
		return w.followSetting(f)
	default:
		return false
	}
	return true
}

// stopOthers stops keelson on the machines that are not wanted, and reports whether there were any.
func (w *world) stopOthers() (stopped bool) {
	for _, m := range w.with(retired, dead, gone, outlived) {
		if m.service != nil {
			w.note("%s$ systemctl stop keelson", m)
			m.stop()
			stopped = true
		}
	}
	return stopped
}

// holderOf returns the machine that has a path, or else the default.
func (w *world) holderOf(path string, otherwise *machine) *machine {
	for _, m := range w.with(wanted) {
		if strings.HasPrefix(path, m.root+"/") {
			return m
		}
	}
	return otherwise
}

// followSetting puts back the settings that a node lacks.
func (w *world) followSetting(f finding) bool {
	node := w.named(f.Node)
	if node == nil || node.role != wanted || !f.says("estart it") && !f.says("etting") {
		return false
	}
	w.note("%s gets the site's settings", node)
	w.configure(node, true)
	node.restart()
	return true
}

// followDown removes a member that the operator does not want back.
func (w *world) followDown(f finding) bool {
	advised := advisedRemoval.FindStringSubmatch(f.Next)
	node := w.named(f.Node)
	keeps := node != nil && node.role == wanted
	if advised == nil || keeps && !node.isOtherMember(f.on.status()) {
		return false
	}
	_, ok := f.on.run("member", "remove", advised[1])
	if ok && keeps {
		node.hasUsedName = true
		node.restart() // it takes its name back, by which the rules know it
	} else if ok && node != nil {
		w.declareGone(node, "as advised")
	}
	return ok
}

// isOtherMember reports whether m has joined again after it lost both disk and address. Its old member still has its name.
func (m *machine) isOtherMember(r *health.Report) bool {
	return slices.ContainsFunc(r.Nodes, func(n health.Node) bool { return n.State == health.Up && n.Name == m.ip.String()+":2380" })
}

// followSurplus removes a voter that the operator does not want, or else raises the size.
func (w *world) followSurplus(f finding) bool {
	for _, n := range f.on.status().Nodes {
		if node := w.named(strings.TrimSuffix(n.Name, "-renamed")); node != nil && node.role != wanted {
			_, ok := f.on.run("member", "remove", n.ID)
			if ok {
				w.declareGone(node, "as a surplus")
			}
			return ok
		}
	}
	if !f.says(fmt.Sprintf("has %d voter", w.site.nodes)) {
		return false
	}
	w.resize()
	return true
}

// revive is for a machine whose server does not answer.
func (w *world) revive(f finding) bool {
	m := f.on
	switch {
	case w.site.nodes > 1 && w.serving() != nil && m.joinArgs == nil:
		if f.says("stays out") {
			w.checkStaysOut(m)
		}
		return m.joinAny()
	case f.says("keelson restore") && (w.site.nodes == 1 || w.serving() == nil):
		return w.restore(m)
	case m.enabled && m.service == nil:
		m.restart()
		return true
	}
	return false
}

// restore follows docs/restore.md. The operator has then seen which writes are lost.
func (w *world) restore(first *machine, args ...string) bool {
	others := slices.DeleteFunc(w.with(wanted), func(m *machine) bool { return m == first || !m.enabled })
	w.note("keelson is stopped on all nodes")
	for _, m := range w.with(wanted) {
		m.stop()
	}
	ok := first.restore(args...)
	if ok {
		w.told = "keelson restore"
		for _, m := range others {
			m.run("restore", "--rejoin", "--yes")
		}
	}
	w.note("keelson is started on all nodes")
	first.enabled = true
	for _, m := range append(others, first) {
		m.start()
	}
	return ok
}

// recover follows docs/cluster-recovery.md, on a survivor if there is one.
func (w *world) recover() bool {
	if w.destroyed <= w.tolerates && !w.overlapped {
		w.fail(ruleTolerance, "the cluster could lose %d, has lost %d, and serves nothing", w.tolerates, w.destroyed)
	}
	candidates := w.with(wanted)
	hasData := func(m *machine) bool { return len(registry.Members(m.dataDir())) > 0 }
	if slices.ContainsFunc(candidates, hasData) {
		candidates = slices.DeleteFunc(candidates, func(m *machine) bool { return !hasData(m) })
	}
	for _, m := range candidates {
		args := []string{"join", "--recover", "--yes"}
		out, ok := m.run(args...)
		if strings.Contains(out, "add --address") {
			args = append(args, "--address="+m.ip.String())
			out, ok = m.run(args...)
		}
		if strings.Contains(out, "/etc/keelson back, or name the backup") {
			w.note("%s gets the site's backup settings", m)
			w.configure(m, true)
			out, ok = m.run(args...)
		}
		if w.hasRivalBackups() && strings.Contains(out, "name the backup with --from") && w.newestSnapshot(m) != "" {
			out, ok = m.run(append(args, "--from="+w.newestSnapshot(m))...)
		}
		advisesRestore := strings.Contains(out, "run keelson restore, and then this command") || strings.Contains(out, "keelson restore SOURCE")
		if advisesRestore || stateBeforeRollback.MatchString(out) {
			m.restore()
			_, ok = m.run(args...)
		}
		if ok {
			w.told, m.joinArgs = "keelson join --recover", nil
			for _, old := range w.with(outlived) {
				old.sleptThrough = old.returned.IsZero()
			}
			for _, other := range w.with(wanted) {
				if other != m {
					other.replaces = nil
					other.joinAny("--rejoin")
				}
			}
			return true
		}
	}
	return w.stopOthers() // the refusals name old machines that have been switched on
}
