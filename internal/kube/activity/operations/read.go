// Package operations groups the writes of people and pipelines by the command that made them,
// such as a Helm upgrade, a sync, a kubectl apply or the deletion of a namespace.
//
//	observe (read.go, warnings.go) ─▶ group (group.go, helm.go, sync.go) ─▶ explain (describe.go, fields.go)
//
// The revision of any of its writes identifies an operation. Package writers says who is a person.
package operations

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/cascade"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// Write is a write by a person or pipeline.
type Write struct {
	*query.LogLine // without Fields

	resource object.Resource
	name     string // of the object, or the key
	at       time.Time
	record   helm.Release // if the object is its record
	fields   []field
	deletion *cascade.Node // of which it is a step

	sync    gitops.Link // if the object is one
	trigger bool        // it only starts or ends a run of a sync
	routine bool        // a controller has made it, or it is outside the selection; it only explains other writes
}

// Report has what happened in a period.
type Report struct {
	Operations []*Operation      // the oldest first
	Activities []*query.Activity // the same changes by object, followed by those of controllers
	Writers    []string          // the users and programs of all operations, whoever was selected
	Encrypted  bool              // some writes could not be read, so their operations may be split
}

// Scope selects what the arguments of a command name. A namespace includes its own object, whose deletion explains the others.
func Scope(o *query.Store, what query.Targets, named bool) past.Selection {
	if !named && !o.AllNamespaces && !o.Raw {
		what = append(slices.Clip(what), query.KeyTarget(o.Prefix+"namespaces/"+o.Namespace))
	}
	return what.Selection()
}

// Read returns the selected changes. If by is set, it keeps the whole of each operation in which they had a part.
func Read(ctx context.Context, o *query.Store, s past.Selection, by writers.Names) (*Report, error) {
	selected, wider := func(key string) bool { return s.Match == nil || s.Match([]byte(key)) }, s
	if s.Match != nil { // the deletion of a definition explains that of its resources, and a sync the writes to its objects
		definitions := []byte(o.Prefix + "apiextensions.k8s.io/customresourcedefinitions/")
		wider.Match = func(key []byte) bool {
			return s.Match(key) || bytes.HasPrefix(key, definitions) || syncAt(o, string(key)).Name != ""
		}
	}
	var writes []*Write
	summary := o.NewSummary(by)
	deleted := newDeletions()
	add := func(l *query.LogLine, edit bool) {
		deletion := deleted.add(l)
		edit = edit && (selected(l.Key()) || l.Event() == writers.Deleted)
		if edit || showsProgress(syncAt(o, l.Key()), l) {
			w := newWrite(o, *l)
			w.routine, w.deletion, writes = !edit, deletion, append(writes, w)
		}
	}
	summary.OnRoutine = func(l *query.LogLine) { add(l, false) }
	summary.OnEdit = func(l *query.LogLine) { add(l, true) }
	activities, _, err := summary.Read(ctx, wider, true)
	if err != nil {
		return nil, err
	}
	for _, w := range writes {
		w.routine = w.routine || summary.ByController(w.LogLine)
	}
	writes = slices.DeleteFunc(writes, func(w *Write) bool { return w.routine && w.sync.Name == "" })
	if err := complete(ctx, *o, slices.DeleteFunc(slices.Clone(writes), func(w *Write) bool { return w.routine })); err != nil {
		return nil, err
	}
	if err := complete(ctx, *o, aroundRuns(writes)); err != nil {
		return nil, err
	}
	all := slices.DeleteFunc(group(writes, deleted.roots()), func(op *Operation) bool {
		return !slices.ContainsFunc(op.Writes, func(w *Write) bool { return selected(w.Key()) }) ||
			!slices.ContainsFunc(op.Writes, func(w *Write) bool { return w.IsBy(by) })
	})
	r := &Report{Operations: all, Activities: slices.DeleteFunc(activities, func(a *query.Activity) bool { return !selected(a.Key()) })}
	for _, w := range slices.DeleteFunc(writes, func(w *Write) bool { return w.routine }) {
		r.Writers = append(r.Writers, cmp.Or(w.User.String(), writers.Text(w.By)))
		r.Encrypted = r.Encrypted || w.Ties.Encrypted
	}
	slices.Sort(r.Writers)
	r.Writers = slices.Compact(r.Writers)
	return r, nil
}

// complete reads the values of the newest writes that a long history has sent in brief, because their object is busy.
func complete(ctx context.Context, o query.Store, writes []*Write) error {
	const most = 1000
	var s past.Selection
	brief := make(map[int64]*Write)
	for _, w := range slices.Backward(writes) {
		if w.IsBrief() && len(brief) < most {
			brief[w.Revision] = w
			s.Ranges = append(s.Ranges, past.Key(w.Key()))
		}
	}
	if len(brief) == 0 {
		return nil
	}
	s.Revisions, o.Audit = slices.Sorted(maps.Keys(brief)), nil
	_, err := o.Log(ctx, s, true, func(lines []*query.LogLine) error {
		for _, l := range lines {
			if w := brief[l.Revision]; w != nil && w.Key() == l.Key() {
				l.User = w.User
				full := newWrite(&o, *l)
				full.routine, full.deletion = w.routine, w.deletion
				*w = *full
			}
		}
		return nil
	})
	return err
}

func newWrite(o *query.Store, l query.LogLine) *Write {
	e := o.ParseKey(&past.Version{Key: []byte(l.Key())})
	w := &Write{LogLine: &l, resource: e.Resource, name: cmp.Or(e.Name, e.Key), at: query.ParseTime(l.Time), record: helm.RecordOf(e.Namespace, e.Name)}
	for _, f := range l.Fields {
		if !query.InStatus(f.Path) && f.Path != query.LastAppliedPath && l.Event() == writers.Changed {
			w.fields = append(w.fields, fieldsOf(f.Path, f.Before, f.After)...)
		}
	}
	w.sync = syncAt(o, l.Key())
	all := len(w.fields)
	w.fields = slices.DeleteFunc(w.fields, func(f field) bool { return isTrigger(e.Group(), f.path) })
	w.trigger = all > 0 && len(w.fields) == 0
	l.Fields = nil // their values may be large
	return w
}

// Find returns the operation among the targets that has the write at a revision. Without targets, it looks in the store's namespace.
func Find(ctx context.Context, o *query.Store, targets query.Targets, revision int64) (_ *Operation, err error) {
	what := targets
	if len(targets) == 0 {
		if what, err = o.FindOrDefault(ctx, nil); err != nil {
			return nil, err
		}
	}
	s, err := around(ctx, o, Scope(o, what, len(targets) > 0), revision)
	if err != nil {
		return nil, err
	}
	report, err := Read(ctx, o, s, nil)
	if err != nil {
		return nil, err
	}
	for _, op := range report.Operations {
		if !op.Has(revision) {
			continue
		}
		if op.release == (helm.Release{}) || o.AllNamespaces || len(targets) > 0 {
			return op, nil
		}
		cluster := *o // a release also has objects outside its namespace
		cluster.AllNamespaces = true
		return Find(ctx, &cluster, nil, revision)
	}
	if _, oldest := o.Revisions(); revision <= oldest {
		return nil, query.ErrNotStored.Errorf("revision %d is not stored: %s", revision, o.HistoryStart())
	}
	return nil, query.ErrArgument.Errorf("no person or pipeline has changed the selected objects at revision %d; "+
		"keelson log --operations lists the operations", revision)
}

// around limits a selection to the period in which the operation of a revision can be.
func around(ctx context.Context, o *query.Store, s past.Selection, revision int64) (past.Selection, error) {
	one := s
	one.Revisions, one.Before = []int64{revision}, true
	err := o.Versions(ctx, one, func(v *past.Version) error {
		if v.Revision != revision || v.Time.IsZero() {
			return nil
		}
		times := []time.Time{v.Time, query.ParseTime(o.LineOf(o.ParseKey(v)).Time)} // by the clocks of keelson and the API server
		slices.SortFunc(times, time.Time.Compare)
		s.Since, s.Until = times[0].Add(-maxDuration), times[1].Add(maxDuration)
		return nil
	})
	return s, err
}
