package web

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/net/html"
)

// store is a Place whose values are all text.
type store struct {
	writes []Write
	text   string
	after  []Change // come when the page follows it

	scans      atomic.Int64 // calls of Writes
	unreadable error        // their result
}

func (s *store) Load(_ context.Context, fn func(Write)) (revision int64, err error) {
	for _, w := range s.writes {
		fn(w)
		revision = w.Revision
	}
	return revision, nil
}

func (s *store) Writes(_ context.Context, scope Scope, fn func(Write)) error {
	s.scans.Add(1)
	for _, w := range s.writes {
		matches := scope.Match == nil || scope.Match(w.Item)
		if matches && w.Revision > scope.After && cmp.Or(scope.Key, w.Key) == w.Key {
			w.Deferred = true
			fn(w)
		}
	}
	return s.unreadable
}

func (s *store) Describe(_ context.Context, writes []Write) ([]Change, error) {
	changes := make([]Change, len(writes))
	for i, w := range writes {
		changes[i] = Change{Write: w, By: s.text, Text: s.text}
	}
	return changes, nil
}

func (s *store) Object(_ context.Context, key string, revision, against int64) (*Object, error) {
	for _, w := range s.writes {
		if w.Key == key {
			c := Change{Write: w, By: s.text, Text: s.text}
			return &Object{Item: w.Item, Changes: []Change{c, c}, Shown: c, Text: s.text, Command: s.text, Against: against, Before: s.text, After: "other\n" + s.text}, nil
		}
	}
	return nil, fmt.Errorf("%w: %s", ErrNotFound, key)
}

func (s *store) Follow(ctx context.Context, _ int64, fn func(Change)) error {
	for _, c := range s.after {
		fn(c)
	}
	<-ctx.Done()
	return ctx.Err()
}

func (s *store) Nodes(context.Context) []Node {
	return []Node{{Endpoint: s.text, Name: s.text, Version: s.text, Release: s.text, Problems: []string{s.text}}}
}

// write is one of a deployment, or of a plain key.
func write(namespace, name string, revision int64) Write {
	if namespace == "" {
		return Write{Item: Item{Key: name, Resource: "/", Name: name}, Revision: revision, Size: 1}
	}
	return Write{Item: Item{
		Key: "/registry/deployments/" + namespace + "/" + name, Resource: "deployments.apps", Kind: "deployment.apps", Namespace: namespace, Name: name,
	}, Revision: revision, Size: revision}
}

// browser asks a page as a browser does, with the cookie that it was given.
type browser struct {
	t      *testing.T
	page   *Page
	server *httptest.Server
	cookie *http.Cookie
}

func open(t *testing.T, s *store, opt Options) *browser {
	t.Helper()
	page, err := New(t.Context(), s, opt)
	if err != nil {
		t.Fatal(err)
	}
	b := &browser{t: t, page: page, server: httptest.NewServer(page.Handler())}
	t.Cleanup(b.server.Close)
	return b
}

// enter uses the address that the command prints.
func (b *browser) enter() *browser {
	b.t.Helper()
	resp, _ := b.get("/?"+b.page.Query(), nil)
	if len(resp.cookies) != 1 {
		b.t.Fatalf("%d: %d cookies", resp.code, len(resp.cookies))
	}
	b.cookie = resp.cookies[0]
	return b
}

// answer is what comes back: code, header and cookies.
type answer struct {
	code    int
	header  http.Header
	cookies []*http.Cookie
}

func (b *browser) get(path string, change func(*http.Request)) (a answer, page string) {
	b.t.Helper()
	r, err := http.NewRequestWithContext(b.t.Context(), http.MethodGet, b.server.URL+path, http.NoBody)
	if err != nil {
		b.t.Fatal(err)
	}
	if b.cookie != nil {
		r.AddCookie(b.cookie)
	}
	if change != nil {
		change(r)
	}
	resp, err := b.server.Client().Do(r)
	if err != nil {
		b.t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	return answer{resp.StatusCode, resp.Header, resp.Cookies()}, string(body)
}

func TestGuard(t *testing.T) {
	s := &store{writes: []Write{write("shop", "web", 2)}, text: "secret"}
	b := open(t, s, Options{Host: "node-1"})
	if resp, body := b.get("/", nil); resp.code != http.StatusForbidden || strings.Contains(body, "secret") {
		t.Errorf("without a token: %d, %s", resp.code, body)
	}
	if resp, _ := b.get("/?token=wrong", nil); resp.code != http.StatusForbidden || len(resp.cookies) != 0 {
		t.Errorf("with a wrong token: %d", resp.code)
	}
	if resp, _ := b.get("/style.css", nil); resp.code != http.StatusOK {
		t.Errorf("the style, which is no secret: %d", resp.code)
	}
	b.enter()
	if c := b.cookie; !c.HttpOnly || c.SameSite != http.SameSiteStrictMode || !strings.HasPrefix(c.Name, "keelson-") {
		t.Errorf("the cookie is %v", c)
	}
	other := &browser{t: t, page: b.page, server: b.server}
	if resp, _ := other.get("/?"+b.page.Query(), nil); resp.code != http.StatusForbidden || len(resp.cookies) != 0 {
		t.Errorf("the token again: %d", resp.code)
	}
	header := func(name, value string) func(*http.Request) {
		return func(r *http.Request) { r.Header.Set(name, value) }
	}
	host := func(name string) func(*http.Request) { return func(r *http.Request) { r.Host = name } }
	port := b.server.URL[strings.LastIndex(b.server.URL, ":"):]
	for _, tt := range []struct {
		name   string
		change func(*http.Request)
		code   int
	}{
		{"with the cookie", nil, http.StatusOK},
		{"of the page itself", header("Origin", b.server.URL), http.StatusOK},
		{"by the name localhost", host("localhost" + port), http.StatusOK},
		{"by the name that was given", host("node-1" + port), http.StatusOK},
		{"by a name of somebody else", host("evil.example" + port), http.StatusMisdirectedRequest},
		{"of another page", header("Origin", "http://evil.example"), http.StatusForbidden},
		{"of a sandboxed page", header("Origin", "null"), http.StatusForbidden},
		{"of another port", header("Sec-Fetch-Site", "same-site"), http.StatusForbidden},
		{"of another site", header("Sec-Fetch-Site", "cross-site"), http.StatusForbidden},
		{"that writes", func(r *http.Request) { r.Method = http.MethodPost }, http.StatusMethodNotAllowed},
		{"with a wrong cookie", header("Cookie", b.cookie.Name+"=x"), http.StatusForbidden},
	} {
		resp, body := b.get("/", tt.change)
		if resp.code != tt.code || (tt.code != http.StatusOK && strings.Contains(body, "secret")) {
			t.Errorf("a request %s: %d\n%s", tt.name, resp.code, body)
		}
		if resp.header.Get("Content-Security-Policy") != contentSecurityPolicy {
			t.Errorf("a request %s: there is no policy", tt.name)
		}
	}
}

// linksOf returns where a page leads, and reports what the policy forbids, and what a
// store could only have brought in as more than text.
func linksOf(t *testing.T, name, page string) (links []string) {
	t.Helper()
	if strings.ContainsAny(page, "\x00\x1b\u202a\u202e\u2028\r") {
		t.Errorf("%s has characters that nobody sees", name)
	}
	tokens, last := html.NewTokenizer(strings.NewReader(page)), ""
	for tokens.Next() != html.ErrorToken {
		token := tokens.Token()
		if token.Type == html.TextToken {
			continue
		}
		last = token.Data
		script := false
		for _, a := range token.Attr {
			switch {
			case strings.HasPrefix(a.Key, "on"), a.Key == "style":
				t.Errorf("%s: <%s> has %s=%q", name, token.Data, a.Key, a.Val)
			case a.Key == "href", a.Key == "src", a.Key == "action", a.Key == "data-url":
				links = append(links, "/"+strings.TrimPrefix(a.Val, "./"))
				script = script || a.Val == "page.js"
				if u, err := url.Parse(a.Val); err != nil || u.Scheme != "" || strings.HasPrefix(a.Val, "/") { // it would leave the cookie's path
					t.Errorf("%s: <%s> leads to %q", name, token.Data, a.Val)
				}
			}
		}
		if token.Type == html.StartTagToken && (token.Data == "script" && !script || token.Data == "style") || token.Data == "img" && links[len(links)-1] != "/icon.svg" {
			t.Errorf("%s has %s", name, token)
		}
	}
	if last != "html" {
		t.Errorf("%s ends with %s", name, last)
	}
	return links
}

// TestHostile: whatever a store has is text, on every page.
func TestHostile(t *testing.T) {
	for _, text := range []string{
		`</pre></title><script>alert(1)</script>`, `" onload="alert(1)`, `'><img src=x onerror=alert(1)>`, "javascript:alert(1)",
		"{{.}}", "\x1b[31m\x00\u202e\u2028\r\n", "\xff\xfe", "//evil.example/x", "a&b=c#d?e", "", strings.Repeat("x", 20000),
	} {
		gone := write("shop", text+"gone", 5)
		gone.Deleted = true
		s := &store{writes: []Write{write("shop", text, 2), write(text+"-", "web", 3), write("", "/"+text, 4), gone}, text: text}
		b := open(t, s, Options{Name: text, Origin: text, Live: text != "{{.}}" && !strings.HasPrefix(text, "'")}).enter()
		nodes := s.Nodes(t.Context())
		b.page.nodes.Store(&nodes)
		b.page.watchErr.Store(&text)
		looked := map[string]bool{"/object?key=none": true}
		todo := []string{"/"}
		for len(todo) > 0 {
			path := todo[0]
			todo = todo[1:]
			if looked[path] {
				continue
			}
			looked[path] = true
			resp, body := b.get(path, nil)
			name := fmt.Sprintf("%.20q: %.80s", text, path)
			if resp.code != http.StatusOK && !strings.HasPrefix(path, "/revision") { // which says that the server is lost
				t.Errorf("%s: %d", name, resp.code)
			}
			if strings.HasPrefix(resp.header.Get("Content-Type"), "text/html") {
				todo = append(todo, linksOf(t, name, body)...)
			}
		}
		seen := make(map[string]bool)
		for path := range looked {
			if u, err := url.Parse(path); err == nil && u.Path == "/object" {
				seen[u.Query().Get("key")] = true
			}
		}
		for _, w := range s.writes {
			if !seen[w.Key] {
				t.Errorf("%.20q: nothing leads to %.80q", text, w.Key)
			}
		}
		if _, body := b.get("/object?key=none", nil); !strings.Contains(body, "not found") {
			t.Errorf("a key that is not there: %.200s", body)
		}
	}
}

func TestSearch(t *testing.T) {
	x := newIndex(new(atomic.Int64))
	pod := Write{Item: Item{Key: "/registry/pods/shop/web", Resource: "pods", Kind: "pod", Namespace: "shop", Name: "web"}, Revision: 9, Size: 1}
	for _, w := range []Write{
		write("other", "web", 2), write("shop", "web-2", 3), write("shop", "my-web", 4), write("webs", "db", 5), write("", "/config/web", 6), write("shop", "db", 7), pod,
	} {
		x.load(w)
	}
	for text, want := range map[string]string{
		"web":         "other/web shop/web shop/web-2 shop/my-web /config/web webs/db",
		"shop/web":    "shop/web shop/web-2 shop/my-web",
		"deploy web":  "other/web shop/web-2 shop/my-web webs/db",
		"deploy/WEB":  "other/web shop/web-2 shop/my-web",
		"po":          "shop/web",
		"/config/web": "/config/web",
		"db shop":     "shop/db",
		"nothing":     "",
	} {
		var got []string
		for _, w := range x.find(query{Text: text}) {
			got = append(got, strings.TrimPrefix(w.Namespace+"/"+w.Name, "//"))
		}
		if got := strings.ReplaceAll(strings.Join(got, " "), "config", "/config"); got != strings.ReplaceAll(want, "//", "/") {
			t.Errorf("%q finds %s, want %s", text, got, want)
		}
	}
	if found := x.find(query{Resource: "deployments.apps", Namespace: "shop", Sort: "size"}); len(found) != 3 || found[0].Name != "db" {
		t.Errorf("the largest deployments of a namespace: %v", found)
	}
}

// TestFollow: what is written later is on the page, and a list has pages.
func TestFollow(t *testing.T) {
	s := &store{}
	for i := range int64(250) {
		s.writes = append(s.writes, write("shop", fmt.Sprintf("web-%03d", i), i+2))
	}
	gone := write("shop", "web-000", 300)
	gone.Deleted = true
	s.after = []Change{{Write: write("shop", "new", 299), By: "ci", Text: "created"}, {Write: gone, Text: "deleted"}}
	b := open(t, s, Options{Live: true}).enter()
	for path, want := range map[string]string{
		"/objects?q=web": "1 to 100 of 250", "/objects?q=web&page=3": "201 to 250 of 250", "/objects?q=web&page=99": "201 to 250 of 250", "/revision": "251",
		"/revision?key=/registry/deployments/shop/web-000": "2",
	} {
		if _, body := b.get(path, nil); !strings.Contains(body, want) {
			t.Errorf("%s has no %q", path, want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		b.page.Run(ctx)
	}()
	for b.page.index.Load().revisionOf("") < 300 { // the changes come at once
		if t.Context().Err() != nil {
			t.Fatal("the changes do not come")
		}
	}
	cancel()
	<-done
	if _, body := b.get("/changes", nil); !strings.Contains(body, ">new<") || !strings.Contains(body, "created") {
		t.Errorf("the new one is not among the changes:\n%s", body)
	}
	if _, body := b.get("/objects?q=web-000", nil); strings.Contains(body, "No objects found") || !strings.Contains(body, ">web-000<") {
		t.Errorf("what was deleted is not found as that:\n%s", body)
	}
}

func TestCompare(t *testing.T) {
	var got strings.Builder
	for _, p := range compare("a\nb\nc\n", "a\nB\nc\nd\n") {
		fmt.Fprintf(&got, "%s %s|%s\n", p.Kind, p.Before, p.After)
	}
	if want := "same a|a\nchanged b|B\nsame c|c\nadded |d\n"; got.String() != want {
		t.Errorf("%s", got.String())
	}
	if same := compare("a\n", "a\n"); same != nil {
		t.Errorf("the same text has differences: %v", same)
	}
}

// BenchmarkPages: what somebody waits for who types, with 100,000 objects.
func BenchmarkPages(b *testing.B) {
	s := &store{}
	for i := range int64(100000) {
		s.writes = append(s.writes, write(fmt.Sprintf("team-%d", i%200), fmt.Sprintf("web-%05d", i), i+2))
	}
	page, err := New(b.Context(), s, Options{})
	if err != nil {
		b.Fatal(err)
	}
	for _, path := range []string{"/", "/objects?q=w", "/objects?q=team-7/web+deploy", "/objects?sort=size", "/changes"} {
		b.Run(path, func(b *testing.B) {
			for b.Loop() {
				r := httptest.NewRequestWithContext(b.Context(), http.MethodGet, path, http.NoBody)
				r.Host = "localhost"
				r.AddCookie(&http.Cookie{Name: "keelson-", Value: page.guard.cookie})
				w := httptest.NewRecorder()
				if page.Handler().ServeHTTP(w, r); w.Code != http.StatusOK {
					b.Fatal(w.Code)
				}
			}
		})
	}
}
