package web

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"
)

// has checks the HTML of a page. A text that begins with ! must be absent.
func (b *browser) has(path string, texts ...string) {
	b.t.Helper()
	_, page := b.get(path, nil)
	for _, text := range texts {
		if want, negated := strings.CutPrefix(text, "!"); strings.Contains(page, want) == negated {
			b.t.Errorf("%s fails %q:\n%.6000s", path, text, page)
		}
	}
}

// TestFloods: neither status updates nor large namespaces displace other rows, even if they exceed
// the capacity of a feed.
func TestFloods(t *testing.T) {
	s := &store{}
	add := func(w Write) {
		w.Revision = int64(len(s.writes) + 2)
		s.writes = append(s.writes, w)
	}
	add(write("blog", "edited", 0))
	add(Write{Item: write("blog", "removed", 0).Item, Deleted: true})
	for i := range 6 {
		name := fmt.Sprint("shop-", i)
		namespace := Item{Key: "/registry/namespaces/" + name, Resource: "namespaces", Kind: "namespace", Name: name}
		add(Write{Item: namespace, Terminating: true})
		for j := range 2 * maxFeed {
			object := write(name, fmt.Sprint("inside-", j), 0).Item
			add(Write{Item: write("blog", "noisy", 0).Item, StatusOnly: true})
			add(Write{Item: object, Terminating: true})
			add(Write{Item: object, Deleted: true})
		}
		if i < 5 {
			add(Write{Item: namespace, Deleted: true})
		}
	}
	b := open(t, s, Options{}).enter()
	b.has("/", ">edited<", ">removed<", "deletion in progress", "!inside-", "!>noisy<")
	b.has("/changes?status", ">noisy<")
	b.has("/changes?deleted&namespace=shop-5", ">inside-1999<", "!>removed<")
	if _, page := b.get("/changes?deleted", nil); strings.Count(page, "<li>") != 7 {
		t.Errorf("want a row for each namespace and one more:\n%s", page)
	}
}

func TestLists(t *testing.T) {
	old, young := write("shop", "old", 2), write("shop", "young", 3)
	old.Created, young.Created = time.Now().Add(-73*time.Hour), time.Now().Add(-5*time.Hour)
	b := open(t, &store{writes: []Write{old, young, write("blog", "other", 4)}}, Options{}).enter()
	for _, path := range []string{"/objects", "/changes"} {
		b.has(path+"?namespace=shop", `<select name="namespace">`, `<option value="blog">`, `<option value="shop" selected>`, ">young<", "!>other<")
	}
	if _, page := b.get("/objects?sort=age", nil); !regexp.MustCompile(`(?s)>5h<.*>3d<.*title="unknown"`).MatchString(page) {
		t.Errorf("want the youngest first, and an unknown age last:\n%s", page)
	}
}

func TestKindsAndRoutineDeletions(t *testing.T) {
	api := Write{Revision: 2, Item: Item{Key: "/registry/a", Resource: "apiservices.k8s.io", Kind: "apiservice", Name: "v1"}}
	pod := Write{Revision: 4, Item: write("shop", "replaced", 0).Item, Deleted: true, Routine: true}
	b := open(t, &store{writes: []Write{api, write("shop", "web", 3), pod}}, Options{}).enter()
	if _, page := b.get("/objects", nil); !regexp.MustCompile(`(?s)>web<.*>v1<`).MatchString(page) {
		t.Errorf("want workloads first:\n%s", page)
	}
	b.has("/objects?resource=apiservices.k8s.io", "resource=deployments.apps", " selected>apiservices.k8s.io (1)", ">v1<", "!>web<")
	b.has("/objects?namespace=shop", "!apiservices")
	for path, want := range map[string]string{"/": "!", "/objects": "!", "/changes?deleted": "!", "/changes?routine": "", "/objects?q=repl": ""} {
		b.has(path, want+">replaced<")
	}
}

func TestNamesStayWhole(t *testing.T) {
	b := open(t, &store{writes: []Write{write("shop", "web", 2)}}, Options{}).enter()
	for _, path := range []string{"/", "/objects", "/changes"} {
		b.has(path, `<span class="kind word">deployment.apps/</span><span class="word" title="web">web</span>`)
	}
	b.has("/", `<a class="word" title="deployments.apps"`, `<a class="word" title="shop"`)
	if _, css := b.get("/style.css", nil); !regexp.MustCompile(`(?m)^\.word\b.*inline-block; max-width: 100%; overflow-wrap: break-word`).MatchString(css) {
		t.Error("the style cuts names off, or breaks those that would fit")
	}
}

// TestUncertainTimes: a deletion between two backups has only bounds.
func TestUncertainTimes(t *testing.T) {
	b := open(t, &store{}, Options{}).enter()
	gone := Write{Item: write("shop", "web", 0).Item, Revision: 2, Deleted: true}
	after := time.Date(2026, 1, 2, 22, 0, 0, 0, time.UTC)
	b.page.index.Load().follow(Change{Write: gone, After: after, Until: after.Add(3 * time.Hour)})
	b.has("/", "between 2026-01-02 22:00:00 and 2026-01-03 01:00:00 UTC")
}

func TestNoLinksToCompactedVersions(t *testing.T) {
	stuck := Item{Key: "/registry/namespaces/stuck", Resource: "namespaces", Kind: "namespace", Name: "stuck"}
	b := open(t, &store{writes: []Write{
		{Item: stuck, Revision: 2, Terminating: true}, write("shop", "lost", 3), write("shop", "recent", 4),
		{Item: write("shop", "lost", 0).Item, Revision: 5, Deleted: true}, {Item: write("shop", "recent", 0).Item, Revision: 6, Deleted: true},
	}}, Options{}).enter()
	b.page.opt.Compacted.Store(5)
	b.has("/changes", "recent&amp;revision=0", ">lost<", "!lost&amp;revision", `stuck&amp;revision=0">list its contents`)
	b.has("/changes?deleted", "recent&amp;revision=6", ">lost<", "!lost&amp;revision")
}

func TestBackupsOfCluster(t *testing.T) {
	b := open(t, &store{}, Options{Live: true}).enter()
	scheduled := Node{Release: "v1", BackupsScheduled: true}
	made := func(ago time.Duration) Node {
		return Node{Release: "v1", BackupsScheduled: true, LastBackup: time.Now().Add(-ago)}
	}
	for want, nodes := range map[string][]Node{
		" (3 h ago)<":              {made(9 * time.Hour), made(3 * time.Hour), scheduled},
		"Last backup: none yet":    {scheduled},
		"No backups are scheduled": {{Release: "v1"}},
		"Last backup: unknown":     {{Release: "v1"}, {Down: true}},
	} {
		b.page.nodes.Store(&nodes)
		b.has("/", want)
	}
}
