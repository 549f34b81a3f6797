package lineage

import "slices"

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

// Elsewhere returns the records of the other locations on w's machine that may have w's current data.
func (c Catalog) Elsewhere(w Writer) Records {
	own := c.Own(w)
	return c.filter(func(r Record) bool {
		if r.Writer.Place == w.Place || !w.SameMachine(r.Writer) || c.Own(r.Writer).Seq != r.Seq || c.isDrill(r.Series) {
			return false
		}
		return !own.Exists() || r.Series != own.Series && r.Seq > own.Seq && !c.outlasts(own.Series, r)
	})
}

// Choice is the series that a writer should restore.
type Choice struct {
	Record   // zero if there is no backup
	Relation Relation
	Rival    Record // is as good, so only the operator can choose
	Reset    bool   // a reset has discarded the data, and has no backup yet
	Stranger bool   // the writer has had other data, which has no backup here
}

// Choose returns w's own series, or else the only one. It never compares revisions.
func (c Catalog) Choose(w Writer) Choice {
	own := c.Own(w)
	next := c.successor(own.Series)
	rolledBack := next.Exists() && next.Seq == 0 // an earlier release has restored the data since
	moved := rolledBack || len(c.Elsewhere(w)) > 0
	if choice := c.choice(w, own.Series); !moved && (choice.Exists() || choice.Reset) {
		choice.Rival = c.last(func(r Record) bool {
			twin := r.Series != own.Series && w.Is(r.Writer) && c.newest(r.Series).After(own.Since)
			alias := !w.IsDirectory() && r.Data == choice.Data && c.newest(r.Series).After(c.newest(choice.Series)) // or a clone
			standIn := r.Series == next.Series && r.Began == Restored && r.Served && !c.newest(r.Series).IsZero()
			return twin || alias || standIn
		})
		return choice
	}
	all := c.choices(w, c.candidates())
	if len(all) == 0 { // whatever the records say, a location with backups never passes for an empty one
		all = c.choices(w, c.Records)
	}
	all = prefer(all, func(o Choice) bool { return !c.isDrill(o.Series) })
	all = prefer(all, func(o Choice) bool { return o.Relation <= OtherPlace })
	if !slices.ContainsFunc(all, func(o Choice) bool { return o.Seq > 0 }) {
		all = prefer(all, func(o Choice) bool { return o.Relation == Presumed })
	}
	if len(all) == 0 {
		return Choice{}
	}
	if len(all) > 1 {
		all[0].Rival = all[1].Record
	}
	all[0].Stranger = own.Exists() && !moved
	return all[0]
}

// candidates returns the stores to choose from. A continuous backup has only one writer at a time.
func (c Catalog) candidates() Records {
	if len(c.Timelines) == 0 {
		return c.Stores()
	}
	shipper := c.Of(c.Timelines[len(c.Timelines)-1].Series)
	if now := c.Own(shipper.Writer); now.Exists() {
		return Records{now}
	}
	return Records{shipper}
}

// choices returns the distinct backups of some stores.
func (c Catalog) choices(w Writer, stores Records) (all []Choice) {
	for _, r := range stores {
		choice := c.choice(w, r.Series)
		if choice.Exists() && !slices.ContainsFunc(all, func(o Choice) bool { return o.Series == choice.Series }) {
			all = append(all, choice)
		}
	}
	return all
}

func (c Catalog) choice(w Writer, series string) Choice {
	r, reset := c.Resolve(series)
	return Choice{Record: r, Relation: c.Relation(w, r.Series), Reset: reset}
}

// prefer keeps only the good choices, if there are any.
func prefer(all []Choice, good func(Choice) bool) []Choice {
	if !slices.ContainsFunc(all, good) {
		return all
	}
	return slices.DeleteFunc(all, func(c Choice) bool { return !good(c) })
}
