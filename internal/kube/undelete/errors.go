package undelete

import (
	"errors"
	"fmt"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/query"
)

// ErrNotFound means that the history has no version of a named object. It is also an query.ErrNotStored.
var ErrNotFound = query.ErrNotStored.Errorf("not found")

// OlderAdvice also records that the plan may lack something.
func (p *planner) OlderAdvice(pronoun string) string {
	p.plan.Truncated = true
	return p.Store.OlderAdvice(pronoun)
}

func (p *planner) notFound(t query.Target) error {
	if p.pastVersion() {
		return p.absentThen("not found: " + t.Label + ",")
	}
	newest, compacted := p.Revisions()
	return fmt.Errorf("%w: %s, in revisions %d to %d of %s; %s", ErrNotFound, t.Label, compacted, newest, p.Name, p.OlderAdvice("it"))
}

func (p *planner) notDeleted(t query.Target) error {
	err := fmt.Errorf("%s was not deleted; for a past version use --revision or --at (keelson log lists them)", t.Label)
	if _, compacted := p.Revisions(); compacted > 1 {
		return query.ErrNotStored.Errorf("%w; if it has replaced an object that was deleted by revision %d, %s", err, compacted, p.OlderAdvice("that one"))
	}
	return err
}

func (p *planner) nothingFound() error {
	if len(p.candidates) > 0 && len(p.Labels) > 0 {
		return fmt.Errorf("%s found, but none matches the label selector", query.Count(len(p.candidates), "object", "objects"))
	}
	if p.pastVersion() {
		return p.absentThen("no objects found")
	}
	newest, compacted := p.Revisions()
	return query.ErrNotStored.Errorf("no deleted objects found in revisions %d to %d of %s; %s%s",
		compacted, newest, p.Name, p.OlderAdvice("them"), p.Hint)
}

// absentThen explains that --revision or --at has selected nothing. People often give the time of the deletion.
func (p *planner) absentThen(what string) error {
	return fmt.Errorf("%s at revision %d of %s; for objects that were already deleted then, omit --revision and --at, "+
		"or choose an earlier revision (keelson log lists them)", what, p.Revision, p.Name)
}

// incomplete returns an error for the objects that were requested, but have no manifest.
func (p *planner) incomplete() (err error) {
	if len(p.refused) > 0 {
		err = fmt.Errorf("named, but left out: %s", strings.Join(p.refused, ", "))
	}
	if len(p.unreadable) == 0 {
		return err
	}
	return errors.Join(err, fmt.Errorf("%s cannot be read; for damaged ones, try an earlier --revision (keelson log lists them)"+
		"%s:\n%s", query.Count(len(p.unreadable), "object", "objects"), p.keyAdvice, strings.Join(p.unreadable, "\n")))
}
