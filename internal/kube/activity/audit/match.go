package audit

import (
	"slices"
	"time"
)

// clockSkew is how far the clocks of keelson and an API server may differ.
const clockSkew = time.Second

const definitions = "customresourcedefinitions"

// matcher collects the requests that may have made each write.
type matcher struct {
	writes     []Write
	resources  map[string]bool
	byObject   map[Object][]int // indexes of writes in order of time, also under their collection
	candidates [][]*request     // by write
}

func newMatcher(writes []Write) *matcher {
	m := &matcher{writes, map[string]bool{definitions: true}, make(map[Object][]int), make([][]*request, len(writes))}
	for i, w := range writes {
		collection := Object{w.Group, w.Resource, w.Namespace, ""}
		m.resources[w.Resource] = true
		m.byObject[w.Object] = append(m.byObject[w.Object], i)
		m.byObject[collection] = append(m.byObject[collection], i)
		if w.Effect == Deleted { // the API server deletes the resources of a deleted definition itself
			definition := Object{"apiextensions.k8s.io", definitions, "", w.Resource + "." + w.Group}
			m.byObject[definition] = append(m.byObject[definition], i)
		}
	}
	for _, list := range m.byObject {
		slices.SortFunc(list, func(a, b int) int { return writes[a].Second.Compare(writes[b].Second) })
	}
	return m
}

func (m *matcher) addLine(line []byte) {
	if m.irrelevant(line) && !isBatch(line) {
		return
	}
	for _, e := range eventsIn(line) {
		if r := e.request(); r != nil {
			m.add(r)
		}
	}
}

func (m *matcher) irrelevant(line []byte) bool {
	if verb := peek(line, `verb":"`); verb != nil && !slices.Contains(writeVerbs, string(verb)) {
		return true
	}
	resource := peek(line, `Ref":{"resource":"`)
	return resource != nil && !m.resources[string(resource)]
}

// add treats a request without a name as one for any object of its collection: the API server may have generated the name.
func (m *matcher) add(r *request) {
	list := m.byObject[r.Object]
	first, _ := slices.BinarySearchFunc(list, r.received.Add(-time.Second-clockSkew), func(i int, at time.Time) int {
		return m.writes[i].Second.Compare(at)
	})
	isCopy := func(other *request) bool { return other.id == r.id }
	for _, i := range list[first:] {
		w := &m.writes[i]
		if w.Second.After(r.completed.Add(clockSkew)) {
			return
		}
		if r.overlaps(w) && r.canMake(w) && !slices.ContainsFunc(m.candidates[i], isCopy) {
			m.candidates[i] = append(m.candidates[i], r)
		}
	}
}

// overlaps checks the exact time. add has allowed for the skew.
func (r *request) overlaps(w *Write) bool {
	return !w.Exact || !r.completed.Before(w.Second) && r.received.Before(w.Second.Add(time.Second))
}

func (r *request) canMake(w *Write) bool {
	updates, deletes := r.verb == "update" || r.verb == "patch", r.verb == "delete" || r.verb == "deletecollection"
	switch {
	case len(w.Managers) > 0 && !slices.Contains(w.Managers, r.manager):
		return false
	case w.Effect == Created:
		return r.verb == "create" || updates && !r.succeeded()
	case w.Effect == Deleted:
		return deletes
	case w.Effect == Finalized:
		return deletes || updates && r.subresource != "status"
	}
	// An update of the status can also set annotations, and a custom resource may lack that subresource.
	return updates && (len(w.Managers) > 0 || (r.subresource == "status") == (w.Effect == StatusUpdated))
}

// users first settles the writes that few requests fit, so that their requests cannot also explain the others.
func (m *matcher) users() []User {
	users, taken := make([]User, len(m.writes)), make(map[*request]bool)
	var specific, vague []int
	for i, w := range m.writes {
		if len(w.Managers) > 0 || w.Effect == Deleted {
			specific = append(specific, i)
		} else {
			vague = append(vague, i)
		}
	}
	claims := make(map[*request]int)
	for _, round := range [][]int{specific, vague} {
		for _, i := range round {
			m.candidates[i] = slices.DeleteFunc(m.candidates[i], func(r *request) bool { return taken[r] })
			for _, r := range m.candidates[i] {
				claims[r]++
			}
		}
		for _, i := range round {
			all := m.candidates[i]
			users[i] = certainUser(all, claims)
			if len(all) == 1 && !all[0].writesMany() {
				taken[all[0]] = true
			}
		}
	}
	return users
}

func (r *request) writesMany() bool {
	return r.verb == "deletecollection" || r.verb == "delete" && r.Resource == definitions
}

// certainUser returns the user of all candidates. If they are claimed by more writes than they can
// have made, the log lacks a request, which may be the right one.
func certainUser(candidates []*request, claims map[*request]int) User {
	succeeded, writes := 0, 1
	for _, r := range candidates {
		if r.user != candidates[0].user {
			return User{}
		}
		if r.succeeded() {
			succeeded++
		}
		if !r.writesMany() {
			writes = max(writes, claims[r])
		}
	}
	if succeeded < writes {
		return User{}
	}
	return candidates[0].user
}
