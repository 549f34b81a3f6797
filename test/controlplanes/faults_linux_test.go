package controlplanes

import (
	"bufio"
	"flag"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

var (
	only     = flag.String("steps", "", "a regular expression that selects the steps at which TestKills strikes")
	patience = flag.Duration("patience", 45*time.Second, "the --timeout of a migration that is bound to fail")
)

const withPID = "echo $$ >/run/migrate.pid; exec "

// strike is a fault shortly after the victim has announced a step.
type strike struct {
	to, step string
	victim   int
	kills    string // "command", "node" or "all nodes"
	delay    time.Duration
	late     bool // the victim stays away until the other commands have exited
}

// TestKills kills a command or a node at each step, and then only follows keelson status.
func TestKills(t *testing.T) {
	tier.Scheduled(t, "controlplanes-kills")
	onLayouts(t, func(t *testing.T, r *rig) {
		random, l, on := testaid.NewRandom(t), r.startLoad(), "etcd"
		for _, way := range [][]string{
			{"etcd", "keelson", "wait", "block", "stop", "import", "add", "agree", "start"},
			{"keelson", "etcd", "wait", "block", "stop", "export", "agree", "disable", "start"},
		} {
			for _, step := range way[2:] {
				s := strike{
					to: way[1], step: step, victim: random.IntN(3), kills: []string{"command", "node", "node", "all nodes"}[random.IntN(4)],
					delay: time.Millisecond << random.IntN(10), late: random.IntN(2) == 0,
				}
				if !regexp.MustCompile(*only).MatchString(s.to + ":" + step) {
					continue
				}
				if on != way[0] {
					l.move(way[0])
				}
				t.Logf("%+v, after %v", s, s.delay)
				r.strike(s)
				on = r.nodes[0].stores()
				l.check(on)
				if on == "keelson" {
					r.endCrashLoops()
					r.awaitHealth() // earlier attempts must not block the backup
				}
			}
		}
		on = map[string]string{"etcd": "keelson", "keelson": "etcd"}[on]
		l.move(on)
		r.reboot()
		l.check(on)
	})
}

// endCrashLoops restarts the servers that were killed several times in a row, whose status would take minutes to clear.
func (r *rig) endCrashLoops() {
	for _, n := range r.nodes {
		if out, _ := n.try(status); strings.Contains(out, n.name+" keeps crashing") {
			n.run("systemctl stop keelson; systemctl start keelson")
		}
	}
}

// TestLateVoter loses cp3 after its vote, so it must learn the outcome when it returns. cp2 votes last.
func TestLateVoter(t *testing.T) {
	tier.Scheduled(t, "controlplanes")
	onLayouts(t, func(t *testing.T, r *rig) {
		l, first, slow, late := r.startLoad(), r.nodes[0], r.nodes[1], r.nodes[2]
		for _, tt := range []struct {
			to, outcome string
			alarms      int // after the votes of cp1 and cp3
		}{{"keelson", "etcd", 1}, {"keelson", "keelson", 1}, {"etcd", "keelson", 5}, {"etcd", "etcd", 5}} {
			slow.run("touch /run/stall")
			var commands sync.WaitGroup
			commands.Go(func() { _, _ = late.try(withPID + moveTo[tt.to]) })
			for _, n := range r.nodes[:2] {
				commands.Go(func() { n.says(withPID+moveTo[tt.to], "runs on "+tt.outcome) })
			}
			harness.Eventually(t, "two nodes have voted", func() bool {
				out, _ := first.try("etcdctl --endpoints=unix:///run/keelson/keelson.sock alarm list")
				return strings.Count(out, "CORRUPT") == tt.alarms
			})
			first.says(status, "The step is: agree", "1 problem")
			late.run("kill -9 $(cat /run/migrate.pid)")
			if tt.outcome != tt.to {
				first.run("kill -INT $(cat /run/migrate.pid)")
				harness.Eventually(t, "cp1 has canceled", func() bool {
					return strings.Contains(first.run("cat /var/lib/keelson-migrate/journal.json"), "decided")
				})
			}
			slow.run("rm /run/stall")
			commands.Wait()
			late.kill()
			late.boot()
			harness.Eventually(t, "cp1 names the late node", func() bool { // it may have been the leader
				out, _ := first.try(status)
				return strings.Contains(out, "The step is: start the API on "+tt.outcome) && strings.Contains(out, " on cp3, except")
			})
			late.says("ls /run/running", "~etcd", "~api")
			late.followStatus()
			l.check(tt.outcome)
		}
	})
}

func (r *rig) strike(s strike) {
	victim, reached := r.nodes[s.victim], make(chan bool, 2)
	var others, own sync.WaitGroup
	for _, n := range r.nodes {
		command := withPID + moveTo[s.to] + " --timeout=" + patience.String()
		if n == victim {
			own.Go(func() { n.watch(command, " s  "+s.step, reached) })
		} else {
			others.Go(func() { n.says(command) })
		}
	}
	if !<-reached {
		r.t.Errorf("%s has not reached the step", victim.name)
	}
	time.Sleep(s.delay) // chooses the moment within the step
	switch s.kills {
	case "command":
		_, _ = victim.try("kill -9 $(cat /run/migrate.pid)") // it may have finished
	case "node":
		victim.kill()
	default:
		r.reboot()
	}
	own.Wait()
	if s.late {
		others.Wait()
	}
	if victim.init == nil {
		victim.boot()
	}
	if s.kills != "all nodes" && !s.late {
		victim.followStatus()
	}
	others.Wait()
	for _, n := range r.nodes {
		others.Go(n.followStatus)
	}
	others.Wait()
	together(r.nodes, "keelson status --timeout=1s", "~migration has")
}

// watch reports true when the command prints a text, and false when it has exited.
func (n *node) watch(command, text string, reached chan<- bool) {
	defer func() { reached <- false }()
	cmd := n.command(command + " 2>&1")
	out, err := cmd.StdoutPipe()
	if err != nil || cmd.Start() != nil {
		return
	}
	var last string
	for lines := bufio.NewScanner(out); lines.Scan(); {
		last = lines.Text()
		if strings.Contains(last, text) {
			reached <- true
		}
	}
	n.t.Logf("%s: %v after %q", n.name, cmd.Wait(), last)
}

var advice = regexp.MustCompile(`Run (keelson migrate(?: --back)?) on ((?:cp\d, )+)`)

// followStatus runs the command that keelson status names for this node, if any.
func (n *node) followStatus() {
	out, _ := n.try("keelson status --timeout=1s")
	if found := advice.FindStringSubmatch(strings.Join(strings.Fields(out), " ")); found != nil && strings.Contains(found[2], n.name) {
		n.t.Log(out)
		n.says(found[1]+" --yes", "runs on ", "~may be down")
	}
}
