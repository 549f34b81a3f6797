package lineage

import (
	"fmt"
	"slices"
	"strings"
)

// Relation says whose a backup is, as a writer sees it.
type Relation int

// The relations, from the nearest to the most distant.
const (
	Own        Relation = iota
	OtherPlace          // this machine has made it, of another data location
	Presumed            // see Catalog.Presumed
	Unrecorded          // an earlier release has made it
	OtherMachine
)

// Relation returns whose the backups of a series are.
func (c Catalog) Relation(w Writer, series string) Relation {
	switch {
	case c.wroteAny(series, w.Is):
		return Own
	case c.wroteAny(series, w.SameMachine):
		return OtherPlace
	case c.Of(series).Seq > 0:
		return OtherMachine
	case slices.Contains(c.Presumed, series):
		return Presumed
	}
	return Unrecorded
}

// Elsewhere returns the records of the other locations that w's machine has used in place of w's.
func (c Catalog) Elsewhere(w Writer) Records {
	own := c.Own(w)
	return c.filter(func(r Record) bool {
		other := w.SameMachine(r.Writer) && r.Series != own.Series
		return other && c.Own(r.Writer).Seq == r.Seq && !c.isDrill(r.Series) && !c.usedAfter(own.Series, r)
	})
}

// Choice is the series that a writer should restore.
type Choice struct {
	Record   // zero if there is no backup
	Relation Relation
	Rivals   Records // are as good, so only the operator can choose
	Reset    bool    // a reset has discarded the data, and has no backup yet
	Stranger bool    // the writer has had other data, which has no backup here
}

// Candidates describes the choice and its rivals to people.
func (c Choice) Candidates() string {
	const most = 10
	all := []string{}
	for _, r := range append(Records{c.Record}, c.Rivals[:min(len(c.Rivals), most-1)]...) {
		all = append(all, fmt.Sprintf("%s (origin: %s)", r.Series, r.Origin()))
	}
	return strings.Join(all, " and ")
}

// Choose returns the store that w's machine has had, or else the only one. It never compares revisions.
func (c Catalog) Choose(w Writer) Choice {
	own := c.choices(w, c.storesOf(w))
	if len(own) > 0 {
		return among(own)
	}
	if _, reset := c.Resolve(c.Own(w).Series); reset {
		return Choice{Reset: true}
	}
	all := c.choices(w, c.viableStores())
	if len(all) == 0 { // whatever the records say, a location with backups never passes for an empty one
		all = c.choices(w, c.Records)
	}
	all = prefer(all, func(o Choice) bool { return !c.isDrill(o.Series) })
	all = prefer(all, func(o Choice) bool { // a continuous backup takes only one store
		_, last := c.TimelineOf(o.Record)
		return last
	})
	if !slices.ContainsFunc(all, func(o Choice) bool { return o.Seq > 0 }) {
		all = prefer(all, func(o Choice) bool { return o.Relation == Presumed })
	}
	if len(all) == 0 {
		return Choice{}
	}
	all[0].Stranger = c.Own(w).Exists()
	return among(all)
}

// OtherStore returns a store with backups here whose data does not have this ID, or the zero Record.
// A store that w's reset has discarded does not count.
func (c Catalog) OtherStore(w Writer, id string) Record {
	own := c.Own(w)
	for _, store := range c.viableStores() {
		r, _ := c.Resolve(store.Series)
		_, ships := c.TimelineOf(r)
		// After a reset, other snapshots raise no alarm, but a continuous backup takes only one store.
		harmless := own.Began == Reset && (store.Series == own.Series || !ships)
		superseded := !ships && len(c.Snapshots(r.Series)) == 0 // only an earlier timeline is left
		if r.Exists() && store.Data != id && !harmless && !superseded {
			return r
		}
	}
	return Record{}
}

// storesOf returns the stores that may have the newest data of w.
func (c Catalog) storesOf(w Writer) Records {
	own, elsewhere := c.Own(w), c.Elsewhere(w)
	stores := c.Stores()
	found := stores.filter(func(r Record) bool { return c.wroteAny(r.Series, w.Is) || elsewhere.Of(r.Series).Exists() })
	if !own.Exists() {
		return found
	}
	switch next := c.successor(own.Series); {
	case len(found) > 0:
	case next.Seq == 0: // an earlier release has restored the data
		found = Records{next}
	case next.Began == Restored: // another machine was a stand-in, or a drill
		found = Records{own, next}
	default: // it may be a clone
		found = Records{own}
	}
	return append(found, stores.filter(func(r Record) bool { // another URL may name the same database
		return !w.IsDirectory() && r.Data == own.Data && c.Newest(r.Series).After(c.Newest(own.Series))
	})...)
}

// choices returns the distinct backups of some stores.
func (c Catalog) choices(w Writer, stores Records) (all []Choice) {
	for _, store := range stores {
		r, reset := c.Resolve(store.Series)
		if r.Exists() && !slices.ContainsFunc(all, func(o Choice) bool { return o.Series == r.Series }) {
			all = append(all, Choice{Record: r, Relation: c.Relation(w, r.Series), Reset: reset})
		}
	}
	return all
}

func among(all []Choice) Choice {
	for _, rival := range all[1:] {
		all[0].Rivals = append(all[0].Rivals, rival.Record)
	}
	return all[0]
}

// prefer keeps only the good choices, if there are any.
func prefer(all []Choice, good func(Choice) bool) []Choice {
	if !slices.ContainsFunc(all, good) {
		return all
	}
	return slices.DeleteFunc(all, func(c Choice) bool { return !good(c) })
}
