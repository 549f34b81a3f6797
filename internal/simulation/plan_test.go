package simulation

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/server/v3/storage/wal"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/testaid"
)

// plan is a site's life. Its text is the seed of the site, followed by the steps: "7 kill:1 +partition:2".
type plan struct {
	seed  uint64
	steps []step
}

type step struct {
	name     string // "any" lets the seed choose among the incidents that fit
	seed     uint64
	overlaps bool // it begins before the previous one has ended
}

const anyIncident = "any"

func randomPlan(seed uint64, length int) plan {
	p, random := plan{seed: seed}, rand.New(rand.NewPCG(seed, 1))
	for range length {
		p.steps = append(p.steps, step{anyIncident, random.Uint64N(1e6), random.IntN(5) < 2})
	}
	return p
}

func (p plan) String() string {
	words := []string{fmt.Sprint(p.seed)}
	for _, s := range p.steps {
		words = append(words, fmt.Sprintf("%s%s:%d", map[bool]string{true: "+"}[s.overlaps], s.name, s.seed))
	}
	return strings.Join(words, " ")
}

func parsePlan(text string) (p plan) {
	words := strings.Fields(text)
	p.seed = must(strconv.ParseUint(words[0], 10, 64))
	for _, word := range words[1:] {
		word, overlaps := strings.CutPrefix(word, "+")
		name, seed, _ := strings.Cut(word, ":")
		p.steps = append(p.steps, step{name, must(strconv.ParseUint(seed, 10, 64)), overlaps})
	}
	return p
}

// outcome is the last line of a child's output.
type outcome struct {
	Played string // the plan, as far as it has begun
	Rule   rule   // that was broken, if any
	Text   string
}

const outcomePrefix = "outcome: "

// fail ends the process, since the servers of a failed site may not stop.
func (w *world) fail(broken rule, format string, args ...any) {
	w.note("BROKEN: %s: %s", broken, fmt.Sprintf(format, args...))
	w.exit(outcome{Rule: broken, Text: fmt.Sprintf(format, args...)})
}

func (w *world) exit(o outcome) {
	o.Played = w.played.String()
	fmt.Printf("%s%s\n", outcomePrefix, must(json.Marshal(o)))
	os.Exit(0)
}

// play is the main function of a child.
func play(t *testing.T, p plan, dir string) {
	system.Forbid()
	wal.SegmentSizeBytes = 512 << 10 // each start reads and allocates whole segments
	packaged, today := string(must(os.ReadFile(testaid.Path("packaging/keelson.yaml")))), time.Now().Round(0)
	synctest.Test(t, func(*testing.T) {
		time.Sleep(time.Until(today)) // the times of files are real
		w := newWorld(dir, packaged, randomSite(rand.New(rand.NewPCG(p.seed, 0))))
		w.played.seed, w.clients.random = p.seed, rand.New(rand.NewPCG(p.seed, 2))
		w.note("%v", w.site)
		w.install()
		var running []<-chan struct{}
		finish := func() {
			if len(running) > 0 {
				w.await(running...)
				w.settle()
			}
			running = nil
		}
		for _, s := range p.steps {
			if !s.overlaps {
				finish()
			}
			a := &actor{world: w, random: rand.New(rand.NewPCG(s.seed, 0))}
			in, fits := w.choose(s)
			if in.scope == calm {
				finish()
			}
			if !fits || !a.begin(in, len(running) > 0) {
				continue
			}
			w.played.steps = append(w.played.steps, step{in.name, s.seed, len(running) > 0})
			w.note("=== %s", w.played)
			running = append(running, w.background(func() { a.play(in) }))
			if in.scope == calm {
				finish()
			}
		}
		finish()
		w.exit(outcome{})
	})
}

func (w *world) fits(in incident) bool { return in.fits == nil || in.fits(w) }

func (w *world) choose(s step) (_ incident, fits bool) {
	var choices []incident
	// Each plan favors a few incidents, so that they meet each other often. This is known as swarm testing.
	favor := rand.New(rand.NewPCG(w.played.seed, 3))
	for _, in := range incidents {
		isNamed := s.name == in.name || s.name == anyIncident && (!s.overlaps || in.scope != calm)
		if weight := in.weight * oneOf(favor, 1, 1, 1, 1, 1, 15); isNamed && w.fits(in) {
			choices = append(choices, slices.Repeat([]incident{in}, weight)...)
		}
	}
	if len(choices) == 0 {
		return incident{}, false
	}
	return oneOf(rand.New(rand.NewPCG(s.seed, 1)), choices...), true
}

// begin waits for the incident's moment, and reports whether it still fits then.
func (a *actor) begin(in incident, overlaps bool) bool {
	a.pause(map[bool]time.Duration{false: 5 * time.Second, true: 30 * time.Second}[overlaps])
	a.overlapped = a.overlapped || overlaps
	if in.scope == wholeSite {
		for slices.ContainsFunc(a.machines, isBusy) {
			a.sleep(time.Second)
		}
	}
	if !a.fits(in) {
		return false
	}
	if in.scope == wholeSite {
		a.takeAll(a.with(wanted))
	}
	return true
}

func (a *actor) play(in incident) {
	a.needsOperator = a.needsOperator || !slices.Contains(transient, in.name)
	in.play(a)
	for _, m := range a.taken {
		m.busy = false
	}
}
