package web

import (
	"bytes"
	"cmp"
	"embed"
	"errors"
	"fmt"
	"net/http"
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
		"link": timelineView.Link, "linkBefore": timelineView.Before, "listed": timelineView.Listed,
		"width": (*chart).Width, "height": (*chart).Height, "step": (*chart).Step,
		"previous": objectView.Previous, "older": objectView.Older,
		"compacted": func(c Change) bool { return c.compacted },
		"known":     func(at time.Time) bool { return !at.IsZero() },
	}
}

// Handler serves the page.
func (p *Page) Handler() http.Handler {
	files := http.NewServeMux()
	for _, name := range []string{"style.css", "page.js", "resume.js", "icon.svg"} {
		files.HandleFunc("/"+name, func(w http.ResponseWriter, r *http.Request) { http.ServeFileFS(w, r, assets, "assets/"+name) })
	}
	inside := http.NewServeMux()
	inside.Handle("/", files)
	inside.HandleFunc("/{$}", p.overview)
	inside.HandleFunc("/objects", p.objects)
	inside.HandleFunc("/changes", p.changes)
	inside.HandleFunc("/object", p.object)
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
	Revision     int64
	Watched      string // the key whose changes change the page; empty if it is any
	Query        query
	Namespaces   []string // for the filter
	Data         any
}

func (p *Page) render(w http.ResponseWriter, r *http.Request, code int, v view) {
	v.Place, v.Live, v.Origin = p.opt.Name, p.opt.Live, cmp.Or(p.opt.Origin, "a copy of the data")
	if lost := p.watchErr.Load(); lost != nil {
		v.Lost = *lost
	}
	if p.opt.Notice != nil && p.opt.Notice.Load() != nil {
		v.Notice = *p.opt.Notice.Load()
	}
	if v.Revision == 0 {
		v.Revision = p.index.Load().revisionOf("")
	}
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

// Lengths of lists.
const (
	overviewRows = 10  // on the overview
	perPage      = 100 // of a list
)

type overview struct {
	Revision              int64
	Objects               int
	Bytes                 int64
	Resources, Namespaces []usageRow
	MoreResources         int
	MoreNamespaces        int
	Latest                *timelineView // nil without a History
	Changes, Deletions    []Change
	Nodes                 []Node
	Members               int
	Answering             []string // names of members
	Backups               backupState
	Health                *Health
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
	x := p.index.Load()
	keys, revision := x.snapshot()
	o := overview{Revision: revision, Objects: keys.Len(), Bytes: keys.Size()}
	o.Resources, o.Namespaces = x.sums()
	o.MoreResources, o.MoreNamespaces = max(len(o.Resources)-overviewRows, 0), max(len(o.Namespaces)-overviewRows, 0)
	o.Resources, o.Namespaces = o.Resources[:len(o.Resources)-o.MoreResources], o.Namespaces[:len(o.Namespaces)-o.MoreNamespaces]
	if p.opt.History != nil {
		var latest timelineView
		latest, revision = p.latestTimeline(r.Context(), revision)
		latest.Chart = chartOf(latest.Found, zoneOf(r).location)
		o.Latest = &latest
	}
	o.Changes = p.complete(r.Context(), x.last(edits, "", overviewRows))
	o.Deletions = p.complete(r.Context(), x.last(deletions, "", overviewRows))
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
		if o.Members++; !n.Down {
			o.Answering = append(o.Answering, cmp.Or(n.Name, n.Endpoint))
		}
	}
	p.render(w, r, http.StatusOK, view{Title: "Overview", Page: "overview", Revision: revision, Data: o})
}

type list struct {
	Found           int
	Kinds           []kind
	Objects         []*Write
	Deleted         []Change
	From, To        int // of those that are found, from 1
	Before, Further int // numbers of pages; 0 is none
}

func (p *Page) objects(w http.ResponseWriter, r *http.Request) {
	form := r.URL.Query()
	q := query{Text: form.Get("q"), Resource: form.Get("resource"), Namespace: form.Get("namespace"), Sort: form.Get("sort")}
	x := p.index.Load()
	revision := x.revisionOf("")
	found := x.find(q)
	l := list{Found: len(found), Kinds: kindsOf(x.find(query{Text: q.Text, Namespace: q.Namespace}), q.Resource)}
	page, _ := strconv.Atoi(form.Get("page"))
	page = min(max(page, 1), max((len(found)+perPage-1)/perPage, 1))
	from, to := (page-1)*perPage, min(page*perPage, len(found))
	l.Objects, l.From, l.To, l.Before = found[from:to], from+1, to, page-1
	if to < len(found) {
		l.Further = page + 1
	} else {
		l.Deleted = x.findDeleted(q)
		l.Deleted = p.complete(r.Context(), l.Deleted[:min(len(l.Deleted), perPage)])
	}
	p.render(w, r, http.StatusOK, view{Title: "Objects", Page: "objects", Revision: revision, Query: q, Namespaces: x.namespaces(q.Namespace), Data: l})
}

type changes struct {
	Deleted, Routine, Status bool
	Changes                  []Change
}

func (p *Page) changes(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Has("since") && p.opt.History != nil {
		p.timeline(w, r)
		return
	}
	x := p.index.Load()
	revision := x.revisionOf("")
	form := r.URL.Query()
	q := query{Namespace: form.Get("namespace")}
	c, f := changes{}, edits
	switch {
	case form.Has("deleted"):
		c.Deleted, f = true, deletions
	case form.Has("routine"):
		c.Routine, f = true, routineDeletions
	case form.Has("status"):
		c.Status, f = true, statusUpdates
	}
	c.Changes = p.complete(r.Context(), x.last(f, q.Namespace, maxChanges))
	p.render(w, r, http.StatusOK, view{Title: "Changes", Page: "changes", Revision: revision, Query: q, Namespaces: x.namespaces(q.Namespace), Data: c})
}

type objectView struct {
	*Object
	Pairs     []pair
	Unordered bool // some of Contents were deleted in a gap of the history
}

func (p *Page) object(w http.ResponseWriter, r *http.Request) {
	form := r.URL.Query()
	key := form.Get("key")
	v := view{Page: "object", Watched: key, Revision: p.index.Load().revisionOf(key)}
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
	o.Unordered = slices.ContainsFunc(found.Contents, func(c Change) bool { return c.Unseen != 0 })
	if found.Against != 0 {
		o.Pairs = compare(found.Before, found.After)
	}
	v.Title, v.Data = found.Name, o
	p.render(w, r, http.StatusOK, v)
}

func (p *Page) fail(w http.ResponseWriter, r *http.Request, code int, err error) {
	p.render(w, r, code, view{Title: http.StatusText(code), Page: "failure", Data: strings.Split(err.Error(), "\n")})
}

// revision lets page.js poll for changes.
func (p *Page) revision(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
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
