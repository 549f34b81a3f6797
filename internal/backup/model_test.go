package backup_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/backup/service"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestLineageModel plays random mishaps on three PostgreSQL sites with one bucket. No server may serve older or
// foreign data without saying so, and a site that loses only its disk must get its own data back. A healthy site
// must raise no alarm, and keep no more than its retention and the last snapshot of each ID of an earlier machine.
// internal/simulation does the same for SQLite and Raft.
func TestLineageModel(t *testing.T) {
	tier.Full(t)
	newSiteWithS3(t)
	inEachWorld(t, []string{"postgres"}, func(w *world) { w.play(tier.Cases(16, 4)) })
}

func (w *world) play(steps int) {
	sites := []*modelSite{w.newSite("own"), w.newSite("any"), w.newSite("own")}
	for _, s := range sites {
		w.boot(s, nil)
	}
	harmless := []string{"reboot", "renamed host", "reinstalled system", "moved disk", "clone", "drill", "reset", "restore"}
	mishaps := append(harmless, "dead disk", "new machine", "changed path", "copied config", "copied image", "missing mount", "rollback", "rollback")
	for range steps {
		order, mishap := w.random.Perm(len(sites)), mishaps[w.random.IntN(len(mishaps))]
		s := sites[order[0]]
		w.Logf("%s on %+v", mishap, *s)
		s.harmless = slices.Contains(harmless, mishap)
		w.suffer(mishap, s, sites[order[1]])
	}
}

func (w *world) suffer(mishap string, s, other *modelSite) {
	var meanwhile func()
	switch mishap {
	case "dead disk":
		s.restores++
		w.replace(s.place, "")
		acceptable := []string{s.saved, s.want}
		served := w.boot(s, nil)
		blocked := s.refusal == service.ErrLogLacks || w.pg != nil && s.refusal == service.ErrSeveral // by a copy
		if !blocked && (s.refusal != "" || !slices.Contains(acceptable, served)) {
			w.Fatalf("it serves %q, not one of %q: %v", served, acceptable, s.refusal)
		}
		return
	case "new machine":
		w.newMachine(s)
		s.place = w.newPlace("")
		w.crowded[s.prefix] = true // a reset leaves the old machine as a site
	case "renamed host":
		s.machine = w.name("m")
		s.kept += 1 + s.restores
	case "reinstalled system":
		s.id = w.name("id")
		s.kept += 1 + s.restores
	case "moved disk":
		w.newMachine(s)
		s.kept += 1 + s.restores
	case "rollback":
		old := w.newPlace(s.place)
		w.boot(s, nil)
		w.replace(s.place, old)
	case "changed path":
		w.crowded[s.prefix] = true
		s.place = w.newPlace("")
		w.boot(s, nil)
		if s.refusal != service.ErrElsewhere && s.origin == "own" {
			w.Fatalf("the data lies in the old location: %v", s.refusal)
		}
		return
	case "copied config":
		s.prefix, w.crowded[other.prefix] = other.prefix, true
	case "copied image":
		*s = *w.newSite(s.origin)
		s.prefix, w.crowded[other.prefix] = other.prefix, true
	case "clone":
		*s = modelSite{place: w.newPlace(other.place), prefix: other.prefix, origin: s.origin, want: other.want, harmless: true}
		w.newMachine(s)
		w.crowded[s.prefix] = true
	case "drill":
		meanwhile = func() {
			w.crowded[s.prefix] = true
			alone := *w
			alone.continuous = false
			drill := &modelSite{machine: alone.name("drill"), adapter: "drill", place: alone.newPlace(""), prefix: s.prefix, origin: "any"}
			alone.recover(drill, "restore") // --restore-if-empty refuses the backup of a server that runs
			alone.boot(drill, nil)
			w.names = alone.names
		}
	case "missing mount":
		s.restores++
		volume := w.newPlace(s.place)
		w.replace(s.place, "")
		w.boot(s, nil)
		w.replace(s.place, volume)
	case "reset", "restore":
		s.restores++
		w.recover(s, mishap)
	}
	w.boot(s, meanwhile)
}

// TestAnonymousContainer follows the advice for a container that nothing tells from another site's.
func TestAnonymousContainer(t *testing.T) {
	tier.Gate(t)
	newSiteWithS3(t)
	w := newWorld(t, "sqlite", false)
	s := w.newSite("own")
	s.id, s.adapter = "uninitialized", ""
	w.boot(s, nil)
	endpoint, _, stop := w.connect(s)
	clitest.Settles(t, clitest.ExitOK, "status --endpoints="+endpoint, "Set --machine-name")
	stop()
	w.replace(s.place, "")
	if _, _, err := w.start(s); advice.CodeOf(err) != service.ErrForeign {
		t.Fatalf("the start ends with %v", err)
	}
	if _, refusal, _ := w.run(s, "reset --yes"); !strings.Contains(refusal, "first set") {
		t.Fatalf("the reset says %q", refusal)
	}
	w.newMachine(s)
	w.recover(s, "restore")
	w.boot(s, nil)
	w.suffer("dead disk", s, nil)
}
