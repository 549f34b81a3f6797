package undelete

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/cascade"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// candidate is a version that may be restored. It stays encoded, to save memory.
type candidate struct {
	version
	key, namespace, name string
	resource             object.Resource

	// How it was selected.
	named   bool // an argument names it
	latest  bool // a backup ends with it, so no later version needs to be indexed
	earlier bool // it was deleted before its namespace or definition
	doomed  bool // it still exists, but its owner was deleted
	tooOld  bool // it was deleted before Request.Since

	followed bool // it went with another candidate

	// Its deletion, and the other objects with its key.
	end         *version // its tombstone, if it was selected by that
	gapAfter    int64    // it may have changed in a gap of the history after this revision
	former      []int64  // a revision of each earlier object, the oldest first
	replacement bool     // see originals
	again       int64    // a revision of the object that was created in the successor of its namespace or definition
	successor   presence

	owner    string        // the UID of the owner that it is restored with, or else of its first
	owners   []string      // all their UIDs
	stripped []any         // see findStrippedOwners
	node     *cascade.Node // set by selectDependents

	caveat        string   // a warning that applies if it is restored
	missingClaims []string // of a StatefulSet: possibly deleted, and not restored with it
}

// presence says whether a deleted object has been created again.
type presence int

const (
	absent presence = iota
	present
	terminating // it exists again, but is being deleted
)

func (c *candidate) exists() bool { return c.successor != absent }

func (p *planner) presenceOf(now *past.Version) presence {
	if deleting(p.Peek(now).Object) {
		return terminating
	}
	return present
}

func (p *planner) newCandidate(key string, v *version) *candidate {
	e := p.parse(key)
	c := &candidate{version: *v, key: key, namespace: e.Namespace, name: e.Name, resource: e.Resource}
	for _, ref := range v.ownerRefs {
		c.owners = append(c.owners, nested.String(ref, "uid"))
		c.owner = c.owners[0]
	}
	return c
}

// lastDeleted returns the last object that an indexed key has lost up to a revision, or nil.
// lost means that the key is gone, but that its versions are compacted.
func (p *planner) lastDeleted(key string, until int64) (c *candidate, lost bool) {
	h := p.index[key]
	for i, l := range slices.Backward(h) {
		if l.end == nil || l.end.revision > until {
			continue
		}
		intact := h[:i+1].lastKnown().intact
		exists := slices.ContainsFunc(h[i+1:].writes(), func(v *version) bool { return v.revision <= until })
		if intact == nil {
			return nil, !exists
		}
		c = p.newCandidate(key, intact)
		if c.end = l.end; exists {
			c.successor = present
		}
		for _, v := range h[:i+1].versions() {
			if v.revision > c.revision {
				c.gapAfter = cmp.Or(c.gapAfter, v.unseen)
			}
		}
		return c, false
	}
	return nil, false
}

// add selects a candidate, unless its key has one already. It returns the one that is selected.
func (p *planner) add(c *candidate) *candidate {
	if p.byKey[c.key] == nil {
		p.byKey[c.key], p.candidates = c, append(p.candidates, c)
	}
	return p.byKey[c.key]
}

// addState selects the objects that existed at a revision.
func (p *planner) addState(ctx context.Context, what query.Targets, revision int64) (found []*candidate, err error) {
	s := what.Selection()
	s.Thinned = true // such an object counts as unreadable
	newest, compacted := p.Revisions()
	err = p.Live(ctx, s, revision, func(v *past.Version) error {
		state := p.versionOf(v)
		state.readableAt = readableAt(v.Revision, v.Unseen, cmp.Or(revision, newest), compacted)
		c := p.add(p.newCandidate(string(v.Key), state))
		c.latest = c.latest || revision == 0 && c.revision == v.Revision
		c.earlier, found = false, append(found, c)
		return nil
	})
	return found, err
}

// read decodes the object that a key held at a revision; 0 is the newest. It returns nil if there was none.
func (p *planner) read(ctx context.Context, key string, revision int64) (e *query.Entry, err error) {
	err = p.Live(ctx, past.In(past.Key(key)), revision, func(v *past.Version) error {
		e = p.Peek(v)
		return nil
	})
	return e, err
}

func (p *planner) parse(key string) *query.Entry {
	return p.ParseKey(&past.Version{Key: []byte(key)})
}

func (v *version) stored(key string) *past.Version {
	return &past.Version{Key: []byte(key), Value: v.value, Revision: v.revision}
}

// decode returns the unmasked object of a candidate.
func (p *planner) decode(c *candidate) *query.Entry { return p.Peek(c.stored(c.key)) }

// under returns the range of the keys that continue the store's prefix with begin.
func (p *planner) under(begin string) []past.Range {
	return []past.Range{past.Prefix(p.Prefix + begin)}
}

// namespaceUID returns the UID of c's namespace if that is a candidate, or "".
func (p *planner) namespaceUID(c *candidate) string {
	if namespace := p.byKey[p.Prefix+"namespaces/"+c.namespace]; namespace != nil {
		return namespace.uid
	}
	return ""
}

// comesWithNamespace reports whether c went with its namespace, and is restored with everything else in it.
func (p *planner) comesWithNamespace(c *candidate) bool {
	if p.NoContents || p.namespaceUID(c) == "" {
		return false
	}
	return p.nodeOf(c).Began >= p.nodeOf(p.byKey[p.Prefix+"namespaces/"+c.namespace]).Began
}

// loadCandidates indexes the keys of the wanted candidates for historyOf.
func (p *planner) loadCandidates(ctx context.Context, wanted func(*candidate) bool) error {
	var keys []string
	for _, c := range p.candidates {
		keys = append(keys, when(wanted(c), c.key)...)
	}
	return p.loadKeys(ctx, past.PickOutline, p.under(""), keys...)
}

// historyOf returns the history of a candidate's key for the rules about owners, which apply only within the store's prefix.
func (p *planner) historyOf(c *candidate) history {
	if !strings.HasPrefix(c.key, p.Prefix) {
		return nil
	}
	return p.index[c.key]
}
