package query

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
)

// Inquiry collects the evidence for verdicts. It searches the whole store, so that a writer has the same
// role for every namespace and period, but it stops once all writers in question are settled.
type Inquiry struct {
	*writers.Evidence
	store *Store

	open      map[string]bool // the writers in question
	untracked map[string]bool // the keys in question, whose objects have no managers

	// Both are sets of directories, whose versions may show that an object is rewritten.
	written   map[string]bool
	encrypted map[string]bool // the history's index has no writers for them

	previous map[string]seenVersion // by key
}

type seenVersion struct {
	revision int64
	kubemeta.Meta
}

// NewInquiry returns an inquiry without questions.
func (o *Store) NewInquiry() *Inquiry {
	return &Inquiry{
		Evidence: writers.NewEvidence(), store: o, open: make(map[string]bool), untracked: make(map[string]bool),
		written: make(map[string]bool), encrypted: make(map[string]bool), previous: make(map[string]seenVersion),
	}
}

// Ask announces a call of Judge.
func (q *Inquiry) Ask(s *writers.Subject, event writers.Event, by []string) {
	for _, name := range slices.Concat(by, s.Managers) {
		if !q.Settled(name) {
			q.open[name] = true
		}
	}
	if len(by)+len(s.Managers) == 0 && event == writers.Changed {
		q.untracked[s.Key] = true
		q.written[directory(s.Key)] = true
	}
}

func directory(key string) string { return key[:strings.LastIndexByte(key, '/')+1] }

// Run reads the evidence, the cheapest first.
func (q *Inquiry) Run(ctx context.Context) error {
	all := past.Prefix(q.store.Prefix)
	for _, search := range []func() error{
		func() error { return q.store.Live(ctx, past.In(past.Prefix(all.From+"leases/")), 0, q.addCurrent) },
		func() error { return q.store.Live(ctx, past.In(all), 0, q.addCurrent) },
		func() error { return q.addHistory(ctx, past.PickLatest, q.encrypted) },
		func() error { return q.addHistory(ctx, past.PickWrites, map[string]bool{all.From: true}) },
	} {
		if len(q.open) == 0 {
			break
		}
		if err := search(); err != nil && !Denied(err) {
			return err
		}
		maps.DeleteFunc(q.open, func(name string, _ bool) bool { return q.Settled(name) })
	}
	if len(q.open)+len(q.untracked) == 0 {
		return nil
	}
	return q.addHistory(ctx, past.PickIndex, q.written)
}

func (q *Inquiry) addCurrent(v *past.Version) error {
	q.addValue(v)
	return nil
}

// addValue decodes only the objects of the writers in question.
func (q *Inquiry) addValue(v *past.Version) kubemeta.Meta {
	plain, _ := q.store.Keys.Decrypt(string(v.Key), v.Value) // an unreadable value shows nothing
	meta := kubemeta.Read(plain)
	if !slices.ContainsFunc(meta.Managers(), func(name string) bool { return q.open[name] && !q.Settled(name) }) {
		return meta
	}
	e := q.store.Peek(v)
	q.AddObject(e.FullTitle(), e.Object.Fields, v.Revision > v.Created)
	if len(plain) != len(v.Value) {
		q.encrypted[directory(e.Key)] = true
	}
	return meta
}

func (q *Inquiry) addHistory(ctx context.Context, pick past.Pick, directories map[string]bool) error {
	if len(directories) == 0 {
		return nil
	}
	var ranges []past.Range
	for prefix := range directories {
		ranges = append(ranges, past.Prefix(prefix))
	}
	return q.store.Versions(ctx, past.Selection{Ranges: MergeRanges(ranges), Pick: pick}, func(v *past.Version) error {
		if v.Tally == nil {
			q.addVersion(v)
		} else if q.open[v.Tally.Writer] {
			q.addTally(q.store.ParseKey(v))
		}
		return nil
	})
}

func (q *Inquiry) addTally(e *Entry) {
	if e.Resource.Kind == "Lease" {
		q.AddRenewals(e.FullTitle(), e.Tally.Writer, e.Tally.Count)
	} else {
		q.written[directory(e.Key)] = true
	}
}

func (q *Inquiry) addVersion(v *past.Version) {
	key := string(v.Key)
	before, now := q.previous[key], seenVersion{revision: v.Revision}
	if v.Revision <= before.revision || v.Deleted || v.Thinned > 0 { // the searches overlap
		return
	}
	brief := v.Brief
	if brief == nil {
		now.Meta = q.addValue(v)
		brief = &past.Brief{Status: now.Intent != 0 && now.Intent == before.Intent}
		brief.Writer, _ = now.Writer(before.Meta, v.Time.Unix())
	}
	q.previous[key] = now
	if !brief.Status && v.Created != v.Revision {
		q.AddEdit(key, q.store.ParseKey(v).FullTitle(), brief.Writer, cmp.Or(v.Time, time.Unix(now.LastWrite(), 0)))
	}
}
