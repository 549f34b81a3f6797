package web

import (
	"bytes"
	"cmp"
	"embed"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	template "github.com/DataDog/datadog-agent/pkg/template/html"

	"github.com/keelson-io/keelson/internal/base/printable"
)

//go:embed assets
var assets embed.FS

// parseTemplates uses a copy of html/template that cannot call methods. The original finds them by name,
// so the linker would keep every exported method in the program.
func parseTemplates(z *zone) *template.Template {
	return template.Must(template.New("").Funcs(templateFuncs(z)).ParseFS(assets, "assets/*.html"))
}

func templateFuncs(z *zone) template.FuncMap {
	return template.FuncMap{
		"clock": z.clock, "clockAfter": z.clockAfter, "zone": z.name, "now": time.Now,
		"text": printable.Line, "bytes": printable.Bytes, "ago": ago, "percent": percent, "stamp": stamp, "lines": linesOf,
		"age": age, "isNamespace": isNamespace, "isDefinition": isDefinition, "revision": revisionText,
		"link": timelineView.Link, "without": timelineView.Without, "before": before, "objects": query.Link,
		"width": (*chart).Width, "height": (*chart).Height, "step": (*chart).Step,
		"previous": objectView.Previous, "older": objectView.Older,
		"compacted": func(c Change) bool { return c.compacted },
		"known":     func(at time.Time) bool { return !at.IsZero() },
	}
}

// Handler serves the page.
func (p *Page) Handler() http.Handler {
	files := http.NewServeMux()
	for _, name := range []string{"style.css", "page.js", "live.js", "keys.js", "resume.js", "icon.svg"} {
		files.HandleFunc("/"+name, func(w http.ResponseWriter, r *http.Request) { http.ServeFileFS(w, r, assets, "assets/"+name) })
	}
	inside := http.NewServeMux()
	inside.Handle("/", files)
	inside.HandleFunc("/{$}", p.overview)
	inside.HandleFunc("/objects", p.objects)
	inside.HandleFunc("/changes", p.changes)
	inside.HandleFunc("/object", p.object)
	inside.HandleFunc("/versions", p.versions)
	inside.HandleFunc("/revision", p.revision)
	inside.Handle(p.guard.dir, http.StripPrefix(strings.TrimSuffix(p.guard.dir, "/"), inside))
	return p.guard.protect(inside, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, pattern := files.Handler(r); pattern != "" {
			files.ServeHTTP(w, r)
			return
		}
		refuse(w, r, "Use the address that keelson web has printed. If it has already been used, restart keelson web.")
	}))
}

// view is the data that every template receives.
type view struct {
	Title, Place string
	Page         string // which of the templates
	Live         bool
	Origin       string // what the place is, unless it is live
	Lost         string // why changes do not come
	Notice       string
	Zone         string // the cookie that the times follow
	Query        query
	Namespaces   []string // for the filter
	Data         any

	// These tell live.js when to fetch the page again.
	Revision int64
	Watched  string // the key whose changes change the page; empty if it is any
	Outages  int64  // that had ended when the page was read
	Still    bool   // writes do not refresh the page
	Read     time.Time
	Failed   bool // a later request may succeed
}

// newView is called before a page reads its data, so that the browser fetches it again if that has changed meanwhile.
func (p *Page) newView(title, page string) view {
	return view{Title: title, Page: page, Read: time.Now(), Outages: p.outages.Load(), Revision: p.index.Load().revisionOf("")}
}

func (p *Page) render(w http.ResponseWriter, r *http.Request, code int, v view) {
	v.Place, v.Live, v.Origin = p.opt.Name, p.opt.Live, cmp.Or(p.opt.Origin, "a copy of the data")
	if lost := p.watchErr.Load(); lost != nil {
		v.Lost = *lost
	}
	if p.opt.Notice != nil && p.opt.Notice.Load() != nil {
		v.Notice = *p.opt.Notice.Load()
	}
	v.Failed = v.Lost != "" || code != http.StatusOK
	zone := zoneOf(r)
	v.Zone = zone.cookie
	var b bytes.Buffer // a half page would look whole
	if err := zone.templates.ExecuteTemplate(&b, "layout.html", v); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(code)
	_, _ = w.Write(b.Bytes())
}

type overview struct {
	Revision              int64
	Objects               int
	Resources, Namespaces shares
	Latest                *timelineView // nil without a History
	Changes, Deletions    []Change
	Nodes                 []Node
	Members               int
	Answering             []string // names of members
	Backups               backupState
	Health                *Health
}

// shares says what fills the store.
type shares struct {
	By    string // "resource" or "namespace"
	Bytes int64  // of the whole store
	List  listing[usageRow]
}

// backupState sums up what the nodes report about scheduled backups.
type backupState struct {
	Known     bool // every member has reported
	Scheduled bool
	Last      time.Time
}

func backupsOf(nodes []Node) (b backupState) {
	b.Known = len(nodes) > 0
	for _, n := range nodes {
		b.Known, b.Scheduled = b.Known && (n.Release != "" || n.Uncounted), b.Scheduled || n.BackupsScheduled
		if n.LastBackup.After(b.Last) {
			b.Last = n.LastBackup
		}
	}
	return b
}

func (p *Page) overview(w http.ResponseWriter, r *http.Request) {
	v, x := p.newView("Overview", "overview"), p.index.Load()
	keys, revision := x.snapshot()
	o := overview{Revision: revision, Objects: keys.Len()}
	resources, namespaces := x.sums()
	o.Resources = shares{"resource", keys.Size(), pageOf(pager{r.URL, "resources", shortPage}, resources)}
	o.Namespaces = shares{"namespace", keys.Size(), pageOf(pager{r.URL, "namespaces", shortPage}, namespaces)}
	if p.opt.History != nil {
		var found timelineResult
		found, v.Revision = p.latestTimeline(r.Context(), revision)
		o.Latest = new(p.viewTimeline(r, found, shortPage))
		if found.Problem != "" {
			v.Revision = 0 // the browser tries again
		}
	}
	o.Changes, o.Deletions = p.newest(r.Context(), edits, shortPage), p.newest(r.Context(), deletions, shortPage)
	if nodes := p.nodes.Load(); nodes != nil {
		o.Nodes = *nodes
	}
	if p.opt.Health != nil {
		o.Health = p.opt.Health.Load()
	}
	if p.watchErr.Load() != nil && o.Health != nil && o.Health.Well { // the report may be older than the outage
		o.Health, o.Nodes = &Health{Verdict: "Unknown: the page has lost its connection to the server."}, nil
	}
	o.Backups = backupsOf(o.Nodes)
	for _, n := range o.Nodes {
		if n.Uncounted {
			continue
		}
		o.Members++
		if !n.Down {
			o.Answering = append(o.Answering, cmp.Or(n.Name, n.Endpoint))
		}
	}
	v.Data = o
	p.render(w, r, http.StatusOK, v)
}

type objects struct {
	Kinds            listing[kind]
	Objects          listing[*Write]
	Deleted, Routine listing[Change]
}

// Link returns the address of the list of objects with one other parameter.
func (q query) Link(name, value string) string {
	form := url.Values{"q": {q.Text}, "resource": {q.Resource}, "namespace": {q.Namespace}, "sort": {q.Sort}}
	form.Set(name, value)
	return "objects?" + form.Encode()
}

func (p *Page) objects(w http.ResponseWriter, r *http.Request) {
	form := r.URL.Query()
	q := query{Text: form.Get("q"), Resource: form.Get("resource"), Namespace: form.Get("namespace"), Sort: form.Get("sort")}
	v, x := p.newView("Objects", "objects"), p.index.Load()
	o := objects{Objects: pageOf(pager{r.URL, mainList, perPage}, x.find(q))}
	filtered := q != query{Sort: q.Sort}
	o.Deleted = p.list(r.Context(), filter{feed: deletions, query: q, gone: true, collapse: !filtered}, pager{r.URL, "deleted", perPage})
	if filtered {
		o.Routine = p.list(r.Context(), filter{feed: routineDeletions, query: q, gone: true}, pager{r.URL, "routine", perPage})
	}

	anyKind, others := query{Text: q.Text, Namespace: q.Namespace}, []string{q.Resource}
	for g := range x.deletedGroups() {
		if q.Text == "" && anyKind.covers(g) {
			others = append(others, g.resource)
		}
	}
	for _, c := range slices.Concat(o.Deleted.Rows, o.Routine.Rows) {
		others = append(others, c.Resource)
	}
	o.Kinds = pageOf(pager{r.URL, "kinds", maxFeed}, kindsOf(x.find(anyKind), others))
	v.Query, v.Namespaces, v.Data = q, x.namespaces(q.Namespace), o
	p.render(w, r, http.StatusOK, v)
}

type changes struct {
	Feed    string // the parameter that selects it; empty for edits
	Changes listing[Change]
}

func (p *Page) changes(w http.ResponseWriter, r *http.Request) {
	form := r.URL.Query()
	if form.Has("since") && p.opt.History != nil {
		p.timeline(w, r)
		return
	}
	v, q := p.newView("Changes", "changes"), query{Namespace: form.Get("namespace")}
	c, f := changes{}, filter{query: q, collapse: q.Namespace == ""}
	switch {
	case form.Has("deleted"):
		c.Feed, f.feed = "deleted", deletions
	case form.Has("routine"):
		c.Feed, f.feed = "routine", routineDeletions
	case form.Has("status"):
		c.Feed, f.feed = "status", statusUpdates
	}
	c.Changes = p.list(r.Context(), f, pager{r.URL, mainList, perPage})
	v.Query, v.Namespaces, v.Data = q, p.index.Load().namespaces(q.Namespace), c
	p.render(w, r, http.StatusOK, v)
}

type versions struct {
	Key     string
	Changes listing[Change]
}

// viewOfKey is newView for a page that changes only with one key.
func (p *Page) viewOfKey(title, page, key string) view {
	v := p.newView(title, page)
	v.Watched, v.Revision = key, p.index.Load().revisionOf(key)
	return v
}

// versions lists all versions of a key.
func (p *Page) versions(w http.ResponseWriter, r *http.Request) {
	key := r.URL.Query().Get("key")
	v := p.viewOfKey("Versions", "versions", key)
	l, err := pageOfScan(pager{r.URL, mainList, perPage}, func(yield func(Change)) error {
		return p.place.Writes(r.Context(), Scope{Key: key}, func(w Write) { yield(Change{Write: w}) })
	})
	if err != nil {
		p.fail(w, r, http.StatusBadGateway, err)
		return
	}
	l.Rows = p.describe(r.Context(), l.Rows)
	v.Data = versions{key, l}
	p.render(w, r, http.StatusOK, v)
}

type objectView struct {
	*Object
	Pairs         []pair
	Unordered     bool // some of Contents were deleted in a gap of the history
	With, Earlier listing[Change]
}

func (p *Page) object(w http.ResponseWriter, r *http.Request) {
	form := r.URL.Query()
	key := form.Get("key")
	v := p.viewOfKey("", "object", key)
	var numbers [2]int64
	for i, name := range []string{"revision", "against"} {
		if text := form.Get(name); text != "" {
			n, err := strconv.ParseInt(text, 10, 64)
			if err != nil || n < 0 {
				p.fail(w, r, http.StatusBadRequest, fmt.Errorf("%s=%q is no revision", name, text))
				return
			}
			numbers[i] = n
		}
	}
	found, err := p.place.Object(r.Context(), key, numbers[0], numbers[1])
	switch {
	case errors.Is(err, ErrNotFound):
		p.fail(w, r, http.StatusNotFound, err)
		return
	case err != nil:
		p.fail(w, r, http.StatusBadGateway, err)
		return
	}
	o := objectView{Object: found}
	o.With = pageOf(pager{r.URL, "contents", perPage}, found.Contents)
	o.Earlier = pageOf(pager{r.URL, "earlier", perPage}, found.DeletedEarlier)
	o.Unordered = slices.ContainsFunc(found.Contents, func(c Change) bool { return c.Unseen != 0 })
	if found.Against != 0 {
		o.Pairs = compare(found.Before, found.After)
	}
	v.Title, v.Data = found.Name, o
	p.render(w, r, http.StatusOK, v)
}

type failure struct {
	Lines []string
	Key   string // that the request is about
}

func (p *Page) fail(w http.ResponseWriter, r *http.Request, code int, err error) {
	v := p.newView(http.StatusText(code), "failure")
	v.Data = failure{strings.Split(err.Error(), "\n"), r.URL.Query().Get("key")}
	p.render(w, r, code, v)
}

// revision lets live.js poll for changes.
func (p *Page) revision(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Keelson-Outages", fmt.Sprint(p.outages.Load()))
	code := http.StatusOK
	if p.watchErr.Load() != nil {
		code = http.StatusBadGateway
	}
	w.WriteHeader(code)
	fmt.Fprint(w, p.index.Load().revisionOf(r.URL.Query().Get("key")))
}

// percent is the width of a bar.
func percent(part, whole int64) string {
	return fmt.Sprintf("%.2f%%", 100*float64(part)/float64(max(whole, 1)))
}

func stamp(at time.Time) string { return at.UTC().Format(time.RFC3339) }

// revisionText returns the revision of a write, or the range that contains it, as keelson log does.
func revisionText(w Write) string {
	if w.earliest() < w.Revision {
		return fmt.Sprintf("%d-%d", w.earliest(), w.Revision)
	}
	return fmt.Sprint(w.Revision)
}

// ago says how long ago something was, as kubectl does.
func ago(at time.Time) string {
	d := time.Since(at)
	switch {
	case d < 0:
		return "now"
	case d < 2*time.Minute:
		return fmt.Sprintf("%.0f s ago", d.Seconds())
	case d < 2*time.Hour:
		return fmt.Sprintf("%.0f min ago", d.Minutes())
	case d < 48*time.Hour:
		return fmt.Sprintf("%.0f h ago", d.Hours())
	}
	return fmt.Sprintf("%.0f days ago", d.Hours()/24)
}

// age is the short form of ago, as in the AGE column of kubectl.
func age(at time.Time) string {
	d := max(time.Since(at), 0)
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < 2*time.Hour:
		return fmt.Sprintf("%dm", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", int(d.Hours()))
	}
	return fmt.Sprintf("%dd", int(d.Hours()/24))
}

// Title returns the object's name as kubectl prints it.
func (i Item) Title() string {
	if i.Kind == "" {
		return i.Name
	}
	return i.Kind + "/" + i.Name
}

// Previous returns the revision of the version before that of a line, or 0.
func (o objectView) Previous(i int) int64 {
	if i+1 >= len(o.Changes) || o.Changes[i].Deleted || o.Changes[i+1].Deleted {
		return 0
	}
	return o.Changes[i+1].Revision
}

// Older reports whether row i needs its own link for a comparison with the newest version.
// Row 1 is already compared with it by row 0.
func (o objectView) Older(i int) bool {
	return i > 1 && !o.Changes[i].Deleted && !o.Changes[0].Deleted
}
