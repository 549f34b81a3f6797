package writers

import (
	"maps"
	"time"

	"github.com/keelson-io/keelson/internal/kube/model"
)

// A writer keeps rewriting an object if it edits it this often in a row, without a longer pause.
const (
	rewrites = 6
	pause    = 5 * time.Minute
)

// Evidence has what a store shows of its writers. It is used by one goroutine.
type Evidence struct {
	verdicts   map[string]*Verdict // those that hold for any object, by writer; nil if there is none yet
	rewritten  map[string]bool     // keys that keep changing without a recorded writer
	runs       map[string]map[string]run
	installers map[string]bool     // they have deployed a Lease without holding it
	reactions  map[reaction]string // the title of the cause
}

// reaction is the work of one writer on one object.
type reaction struct{ key, writer string }

// run counts the latest edits of one key by one writer.
type run struct {
	edits int
	last  time.Time
}

// NewEvidence returns evidence that knows only names.
func NewEvidence() *Evidence {
	return &Evidence{
		verdicts: make(map[string]*Verdict), rewritten: make(map[string]bool), runs: make(map[string]map[string]run),
		installers: make(map[string]bool), reactions: make(map[reaction]string),
	}
}

func (e *Evidence) known(name string) (Verdict, bool) {
	v, seen := e.verdicts[name]
	if !seen {
		switch {
		case name == VolumeGuard:
			v = &Verdict{Writer: name, Basis: Named}
		case tools.MatchString(name):
			v = &Verdict{Writer: name, Basis: Tool}
		case controllers.MatchString(name):
			v = &Verdict{Writer: name, Basis: Named}
		}
		e.verdicts[name] = v
	}
	if v == nil {
		return Verdict{}, false
	}
	return *v, true
}

// Settled reports whether no further evidence can change the role of a writer.
func (e *Evidence) Settled(name string) bool {
	_, known := e.known(name)
	return known
}

func (e *Evidence) add(v Verdict) {
	if !e.Settled(v.Writer) {
		e.verdicts[v.Writer] = &v
	}
}

// AddObject notes who has written the status of an object, or holds it as a Lease. rewritten is false for its first version.
func (e *Evidence) AddObject(title string, fields map[string]any, rewritten bool) {
	for _, entry := range model.Entries(fields) {
		name, spec := model.Manager(entry), model.FieldSet(entry, "f:spec")
		switch {
		case hasStatus(entry):
			e.add(Verdict{name, WritesStatus, title})
		case fields["kind"] != "Lease":
		case spec["f:holderIdentity"] != nil, spec["f:renewTime"] != nil:
			e.add(Verdict{name, HoldsLease, title})
		case rewritten && len(Managers(fields)) == 1 && !holdsMark(entry, deployMarks): // it has released its lock
			e.add(Verdict{name, HoldsLease, title})
		default:
			e.installers[name] = true
		}
	}
}

// AddRenewals notes the writes to a Lease whose versions were only counted. One write must be
// enough, because it was enough before a compaction dropped its version. It follows AddObject of the current Leases.
func (e *Evidence) AddRenewals(title, writer string, count int64) {
	if count >= rewrites || !e.installers[writer] {
		e.add(Verdict{writer, HoldsLease, title})
	}
}

// AddReaction notes that a writer has changed an object because of a change to another, which stays.
func (e *Evidence) AddReaction(key, writer, cause string) { e.reactions[reaction{key, writer}] = cause }

// AddEdit notes a change to more than the status of an object. writer is empty if none was recorded.
// The edits of a key must come in order.
func (e *Evidence) AddEdit(key, title, writer string, at time.Time) {
	if v, known := e.known(writer); known {
		if v.Basis == Tool { // the others may only be reacting to a person
			delete(e.runs, key)
		}
		return
	}
	if e.runs[key] == nil {
		e.runs[key] = make(map[string]run)
	}
	runs := e.runs[key]
	maps.DeleteFunc(runs, func(_ string, r run) bool { return at.Sub(r.last) > pause })
	runs[writer] = run{runs[writer].edits + 1, at}
	switch {
	case runs[writer].edits < rewrites:
	case writer == "":
		e.rewritten[key] = true
	default:
		e.add(Verdict{writer, Rewrites, title})
	}
}
