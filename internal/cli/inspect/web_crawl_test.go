package inspect_test

import (
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

const (
	crowdDeletions = 10_000
	crowdVersions  = 130
	crowdGroups    = 25
)

// crowd fills a store so that each list has several pages.
func crowd(s *clitest.Store) {
	now := time.Now().UTC()
	by := func(manager string, ago int) string {
		return fmt.Sprintf(`"managedFields":[{"manager":%q,"operation":"Update","time":%q,"fieldsV1":{"f:data":{}}}],`,
			manager, now.Add(-time.Duration(ago)*time.Second).Format(time.RFC3339))
	}
	putDeleted(s, "secrets/shop/needle", "v1", "Secret", "", "") // the only one of its kind
	for batch := range crowdDeletions / 100 {
		var puts, deletes []clientv3.Op
		for i := range 100 {
			name := fmt.Sprintf("hay-%05d", batch*100+i)
			value := fmt.Sprintf(`{"apiVersion":"v1","kind":"ConfigMap","metadata":{"namespace":"shop","name":%q}}`, name)
			key := "/registry/configmaps/shop/" + name
			puts, deletes = append(puts, clientv3.OpPut(key, value)), append(deletes, clientv3.OpDelete(key))
		}
		for _, ops := range [][]clientv3.Op{puts, deletes} {
			testaid.Must(s.T, clitest.ErrOf(s.Txn(s.T.Context()).Then(ops...).Commit()))
		}
	}
	s.Object("/registry/namespaces/old", "v1", "Namespace", "", "")
	for i := range crowdVersions {
		data := fmt.Sprintf(`,"data":{"n":"%d"}`, i)
		s.Object("/registry/configmaps/blog/busy", "v1", "ConfigMap", by("kubectl-edit", 20*(crowdVersions-i)), data)
		s.Object(fmt.Sprint("/registry/configmaps/blog/many-", i), "v1", "ConfigMap", by("kube-controller-manager", 0), `,"data":{}`)
		putDeleted(s, fmt.Sprint("configmaps/old/inside-", i), "v1", "ConfigMap", "", "")
	}
	s.Remove("/registry/namespaces/old")
	for i := range crowdGroups {
		s.Object(fmt.Sprintf("/registry/events/team-%d/e", i), "v1", "Event", "",
			fmt.Sprintf(`,"type":"Warning","reason":"Failed","lastTimestamp":%[1]q,"firstTimestamp":%[1]q`, now.Format(time.RFC3339)))
		s.Set(fmt.Sprintf("/app-%d/key", i), "value")
	}
}

// crawler follows the links of the web UI.
type crawler struct {
	seen    map[string]bool
	perKind map[string]int
	todo    []*url.URL
	keys    map[string]bool // to which a link leads
}

// Each kind of link is followed this often.
const crawlsPerKind = 2

// kindOf returns what distinguishes a link from those that differ only in their values, and the number of its parameters.
func kindOf(link *url.URL) (kind string, parameters int) {
	var names []string
	for name, values := range link.Query() {
		if values[0] != "" || slices.Contains([]string{"since", "deleted", "routine", "status"}, name) {
			names = append(names, strings.TrimRight(name, "0123456789"))
		}
	}
	slices.Sort(names)
	return link.Path + "?" + strings.Join(names, "&"), len(names)
}

var anchors = regexp.MustCompile(`<a\b[^>]*\bhref="([^"]*)"`)

// add notes the links of a page.
func (c *crawler) add(t *testing.T, page *url.URL, markup string) {
	for _, m := range anchors.FindAllStringSubmatch(markup, -1) {
		link, err := page.Parse(html.UnescapeString(m[1]))
		testaid.Must(t, err)
		link.Fragment = ""
		key := link.Query().Get("key")
		c.keys[key] = true
		kind, parameters := kindOf(link)
		isVersion := kind == "/object?key&revision" && strings.HasSuffix(key, "/busy")
		unusual := parameters <= 2 && c.perKind[kind] < crawlsPerKind
		if wanted := isVersion || unusual; !wanted || c.seen[link.String()] {
			continue
		}
		c.perKind[kind]++
		c.seen[link.String()] = true
		c.todo = append(c.todo, link)
	}
}

// TestWebCrawl follows the UI's own links on a large store. None is broken, no list ends in silence, and they lead to everything.
func TestWebCrawl(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := clitest.NewStore(t)
	crowd(s)
	v := clitest.Visit(t, s.Endpoint)
	matches(t, v, "/objects?q=needle", "secret/needle", "!No objects found")
	matches(t, v, "/objects?namespace=shop", `secrets +0`)
	matches(t, v, "/objects?resource=configmaps", "1 to 100 of 131", "configmap/inside-129")
	matches(t, v, "/changes?deleted&page=51", "5001 to 5100 of 10002", `(?s)/hay-05000 .*/hay-04901 `, "~hay-05001", "~hay-04900")
	matches(t, v, "/changes?deleted&page=101", "hay-00000", "secret/needle")

	c := &crawler{seen: make(map[string]bool), perKind: make(map[string]int), keys: make(map[string]bool), todo: []*url.URL{{Path: "/"}}}
	silent := regexp.MustCompile(`and \d+ (more|earlier)|keelson log [^<]*lists|omitted\. *</p>\s*</section>`)
	for pages := 0; len(c.todo) > 0; pages++ {
		if pages > 2000 {
			t.Fatalf("the links do not end: %v", c.perKind)
		}
		page := c.todo[0]
		c.todo = c.todo[1:]
		markup := v.HTML(page.String(), http.StatusOK)
		if end := silent.FindString(markup); end != "" {
			t.Errorf("%s has %q without a link", page, end)
		}
		c.add(t, page, markup)
	}
	count := func(found map[string]bool, part string) (n int) {
		for text := range found {
			if strings.Contains(text, part) {
				n++
			}
		}
		return n
	}
	for part, want := range map[string]int{"/hay-00000": 1, "/needle": 1, "/inside-": crowdVersions, "/events/": crowdGroups} {
		if got := count(c.keys, part); got != want {
			t.Errorf("links lead to %d of %d keys with %s", got, want, part)
		}
	}
	if got := count(c.seen, "busy&revision="); got < crowdVersions {
		t.Errorf("links lead to %d of %d versions", got, crowdVersions)
	}
	t.Logf("%d pages", len(c.seen))
}

// TestWebOldVersions: each version has its own diff, also if the history is so long that the server selects versions.
func TestWebOldVersions(t *testing.T) {
	t.Parallel()
	server := clitest.NewServer(t, "--history-retention=1h")
	s := &clitest.Store{T: t, Client: clitest.Connect(t, server.Endpoint)}
	const key = "/registry/configmaps/blog/busy"
	padding := strings.Repeat("x", 100<<10)
	for i := range crowdVersions { // i is at revision i+2
		s.Object(key, "v1", "ConfigMap", "", fmt.Sprintf(`,"data":{"padding":%q,"n":"%d"}`, padding, i))
	}
	v := clitest.Visit(t, server.Endpoint)
	matches(t, v, "/object?revision=20&key="+key, "Revisions 19 and 20", `"17" → "18"`, "--revision=20 ", "All versions")
	matches(t, v, "/object?against=3&key="+key, "Revisions 3 and 131")
	matches(t, v, "/versions?page=2&key="+key, "101 to 130 of 130", `"17" → "18"`)
	matches(t, v, "/changes", "Read the whole history")
	matches(t, v, "/changes?page=2", "101 to 130 of 130", `"17" → "18"`)
}

// TestWebUndoCoverage: "undo from here" covers what the page shows, and says what it leaves.
func TestWebUndoCoverage(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for i, change := range []struct{ namespace, writer string }{{"shop", "one"}, {"blog", "one"}, {"shop", "two"}, {"blog", "three"}} {
		s.Object("/registry/configmaps/"+change.namespace+"/a", "v1", "ConfigMap",
			managed(change.writer, fmt.Sprint(i+1, "0")), fmt.Sprintf(`,"data":{"n":"%d"}`, i))
	}
	v := clitest.Visit(t, s.Endpoint)
	follow := func(path, pattern string) string {
		t.Helper()
		found := regexp.MustCompile(pattern).FindStringSubmatch(v.HTML(path, http.StatusOK))
		if found == nil {
			t.Fatalf("%s has no %s", path, pattern)
		}
		return "/" + html.UnescapeString(found[1])
	}
	const fromHere, include = `(?s)two changed.*?href="([^"]*)">undo from here`, `href="([^"]*)">include them`
	everything := []string{"keelson undo -A --revision=3 ", "until now in the whole cluster\n", "a -n shop", "a -n blog", "!include them"}
	matches(t, v, follow("/changes?since=", fromHere), everything...)

	plan := follow("/changes?since=&namespace=shop", fromHere)
	matches(t, v, plan, "keelson undo -n shop --revision=3 ", "until now in the namespace shop")
	matches(t, v, plan, "Leaves changes in other namespaces", "~a -n blog")
	matches(t, v, follow(plan, include), everything...)

	plan = follow("/changes?since=&until=1m&by=two", fromHere)
	matches(t, v, plan, "-A --by=two ", "whole cluster, by two, including those after the period", "Leaves changes by other writers")
	matches(t, v, follow(plan, include), "keelson undo -A --revision=3 ", "!include them")

	plan = follow("/changes?since=", `(?s)two changed.*?href="([^"]*)">undo this`)
	matches(t, v, plan, "Covers this operation in the whole cluster", "Leaves all other operations")
}

// TestWebPlanIsWhole: the terminal shortens the list of controllers' changes, but a page has no other way to show them.
func TestWebPlanIsWhole(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for i := range 20 {
		s.Object(fmt.Sprintf("/registry/configmaps/shop/c%02d", i), "v1", "ConfigMap", managed("db-operator", "10"), "")
	}
	matches(t, clitest.Visit(t, s.Endpoint), "/changes?since=&revision=1", "Left to controllers", "configmap/c19 -n shop")
}
