package undelete

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/cascade"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// facts is what the rules need to know about a version without decoding it again.
type facts struct {
	err                   error // why it cannot be decoded
	uid                   string
	ownerRefs, finalizers []any
	ties                  cascade.Ties
	selected              bool // it matches the label selector
	deleting              bool // its deletion has begun
	uninstalled           bool // it is the record of a release that helm uninstall has marked
	disposable            bool // a controller's replacement is as good

	held       bool   // of a workload: see manifest.Held
	noSelector bool   // of a Service
	completed  bool   // of a Job
	partner    string // of a claim or volume: the one that it is bound to
	ephemeral  []any  // of a pod: its ephemeral volumes
}

func factsOf(store *query.Store, e *query.Entry) *facts {
	o := e.Object
	metadata, spec := nested.Map(o.Fields, "metadata"), nested.Map(o.Fields, "spec")
	labels := nested.Map(metadata, "labels")
	f := &facts{
		err:         e.Err,
		uid:         nested.String(metadata, "uid"),
		ownerRefs:   model.Owners(o.Fields),
		ties:        cascade.TiesOf(e.Resource, e.Namespace, e.Name, o.Fields),
		finalizers:  nested.List(metadata, "finalizers"),
		selected:    store.Labels.Matches(o),
		deleting:    deleting(o),
		uninstalled: labels["owner"] == "helm" && helm.StatusOf(o.Fields).Removes(),
		disposable:  disposable(e),
		held:        manifest.Held(o),
		noSelector:  o.Kind() == "Service" && len(nested.Map(spec, "selector")) == 0,
		completed:   isJob(e.Resource) && slices.ContainsFunc(nested.List(o.Fields, "status", "conditions"), completes),
		partner:     partner(o),
	}
	for _, volume := range nested.List(spec, "volumes") {
		if nested.Map(volume, "ephemeral") != nil {
			f.ephemeral = append(f.ephemeral, volume)
		}
	}
	return f
}

// leaving reports whether Kubernetes or Helm has begun to remove the object.
func (f *facts) leaving() bool { return f.deleting || f.uninstalled }

// version is a write or a tombstone; see past.Version.
type version struct {
	*facts                    // nil for a tombstone
	revision, created, unseen int64
	time                      time.Time
	readableAt                int64  // a revision that selects it; see readableAt
	value                     []byte // nil unless it may be restored; see lifetime
}

func (p *planner) versionOf(v *past.Version) *version {
	one := &version{revision: v.Revision, created: v.Created, unseen: v.Unseen, time: v.Time}
	if c := p.byKey[string(v.Key)]; c != nil && c.revision == v.Revision && !v.Deleted {
		one.facts, one.value = c.facts, c.value
	} else if !v.Deleted {
		one.facts, one.value = factsOf(p.Store, p.Peek(v)), bytes.Clone(v.Value)
	}
	return one
}

// before returns the last revision that is known to precede the version.
func (v *version) before() int64 { return cmp.Or(v.unseen, v.revision-1) }

// readableAt returns a revision at which a version can be read that was current up to last.
// The revision that wrote it may lie in a gap between two backups, or be compacted.
func readableAt(revision, unseen, last, compacted int64) int64 {
	if unseen != 0 {
		return last
	}
	return max(revision, compacted) // a compaction keeps older versions that are current
}

// lifetime is one object, from its creation to its deletion.
//
// Invariant: only intact, final and versions from a gap keep their values.
type lifetime struct {
	writes []*version // empty if they are all compacted, or in a gap
	end    *version   // the tombstone, if there is one

	// intact is the last write before the removal began, or else the first. During its deletion,
	// a pod looks as if it had finished by itself, and a Helm release cannot be upgraded.
	intact *version
	final  *version // the last write that Helm has not marked, or else the first
}

func (l *lifetime) add(v *version) {
	first, superseded := len(l.writes) == 0, []*version{l.intact, l.final, v}
	if !first && reflect.DeepEqual(v.facts, l.final.facts) {
		v.facts = l.final.facts // most writes change no fact
	}
	l.writes = append(l.writes, v)
	if first || !v.leaving() {
		l.intact = v
	}
	if first || !v.uninstalled {
		l.final = v
	}
	for _, old := range superseded {
		if old != nil && old != l.intact && old != l.final && old.unseen == 0 {
			old.value = nil
		}
	}
}

// history has the objects that a key has held, the oldest first.
type history []*lifetime

func (h history) add(v *version) history {
	if last := h.last(); len(h) == 0 || last.end != nil || v.facts != nil && last.intact.created != v.created {
		h = append(h, &lifetime{})
	}
	if v.facts == nil {
		h.last().end = v
	} else {
		h.last().add(v)
	}
	return h
}

// last returns the newest lifetime, or an empty one.
func (h history) last() *lifetime {
	if len(h) == 0 {
		return &lifetime{}
	}
	return h[len(h)-1]
}

// lastKnown is last among the lifetimes that have writes.
func (h history) lastKnown() *lifetime {
	for len(h) > 0 && h.last().intact == nil {
		h = h[:len(h)-1]
	}
	return h.last()
}

// of returns the lifetime of a candidate, or an empty one.
func (h history) of(c *candidate) *lifetime {
	i := slices.IndexFunc(h, func(l *lifetime) bool { return l.intact != nil && l.intact.created == c.created })
	return h[:i+1].last()
}

// versions returns the writes and tombstones in order.
func (h history) versions() (all []*version) {
	for _, l := range h {
		if all = append(all, l.writes...); l.end != nil {
			all = append(all, l.end)
		}
	}
	return all
}

func (h history) writes() []*version {
	return slices.DeleteFunc(h.versions(), func(v *version) bool { return v.facts == nil })
}

// load adds the selected keys to the index, unless it has them. If it fails, it adds none.
func (p *planner) load(ctx context.Context, pick past.Pick, ranges []past.Range, match func(key []byte) bool) error {
	found := make(map[string]history)
	missing := func(key []byte) bool { return p.index[string(key)] == nil && match(key) }
	err := p.Versions(ctx, past.Selection{Ranges: ranges, Match: missing, Pick: pick}, func(v *past.Version) error {
		if v.Thinned == 0 || v.Purged { // a purged object counts as unreadable
			found[string(v.Key)] = found[string(v.Key)].add(p.versionOf(v))
		}
		return nil
	})
	if err != nil {
		return err
	}
	for key, h := range found {
		last, compacted := p.Revisions()
		for _, v := range slices.Backward(h.versions()) {
			v.readableAt, last = readableAt(v.revision, v.unseen, last, compacted), v.before()
		}
		p.index[key] = h
	}
	return nil
}

// loadKeys is load for a list of keys. It reads nothing if the index has them all.
func (p *planner) loadKeys(ctx context.Context, pick past.Pick, ranges []past.Range, keys ...string) error {
	missing := make(map[string]bool)
	for _, key := range keys {
		if p.index[key] == nil {
			missing[key] = true
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return p.load(ctx, pick, ranges, func(key []byte) bool { return missing[string(key)] })
}

// deletedKeys returns the selected keys that have a tombstone, and whether each is still gone.
// It decodes nothing, so that the index of a large store can leave out all other keys.
func (p *planner) deletedKeys(ctx context.Context, s past.Selection) (map[string]bool, error) {
	s.Pick = past.PickDeletions
	gone := make(map[string]bool)
	return gone, p.Versions(ctx, s, func(v *past.Version) error {
		if v.Deleted || gone[string(v.Key)] {
			gone[string(v.Key)] = v.Deleted
		}
		return nil
	})
}

// loadDeleted indexes the selected keys that have a tombstone, and returns them in order.
func (p *planner) loadDeleted(ctx context.Context, s past.Selection) ([]string, error) {
	gone, err := p.deletedKeys(ctx, s)
	if err != nil {
		return nil, err
	}
	keys := slices.Sorted(maps.Keys(gone))
	return keys, p.loadKeys(ctx, past.PickOutline, s.Ranges, keys...)
}

// indexed returns the matching keys of the index in order.
func (p *planner) indexed(match func(key []byte) bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.index)), func(key string) bool { return !match([]byte(key)) })
}

// lastWritten decodes the newest version of an indexed key, even a deleted one. It has no Fields if there is none.
func (p *planner) lastWritten(key string) object.Object {
	if v := p.index[key].lastKnown().final; v != nil {
		return p.Peek(v.stored(key)).Object
	}
	return object.Object{}
}
