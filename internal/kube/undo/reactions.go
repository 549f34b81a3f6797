package undo

import (
	"context"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
)

// promptly is how soon a program that watches a ConfigMap or Secret acts on its change.
const promptly = 10 * time.Second

// suspect is the last edit of an object by a program that looks like a pipeline, but may only restart it or keep it as a copy.
type suspect struct {
	*decide.Change
	writer string
	edit   decide.Edit
	words  map[string]bool // they include the names of the object's inputs
}

// readReactions finds the programs that have answered the change of a ConfigMap or Secret, as reloaders and replicators do.
// If that change stays, they count as controllers. Otherwise their work goes back too, as a pipeline's would.
func (o *observer) readReactions(ctx context.Context) error {
	suspects := o.findSuspects()
	if len(suspects) == 0 {
		return nil
	}
	s := o.where(func(e *query.Entry) bool {
		return model.Builtin(e.Resource.Kind).Settings && slices.ContainsFunc(suspects, func(s suspect) bool { return s.words[e.Name] })
	})
	s.Before, s.Pick, s.After = true, past.PickEdits, o.Revision
	managers := o.NewManagerHistory()
	return o.Versions(ctx, s, func(v *past.Version) error {
		e, line := managers.Describe(v)
		for _, s := range suspects {
			switch {
			case v.Revision <= o.Revision, !s.follows(e, line):
			case o.goesBack(e.Key, line):
				s.Reactors = append(s.Reactors, s.writer)
			default:
				o.cluster.Evidence.AddReaction(s.Key, s.writer, e.FullTitle())
			}
		}
		return nil
	})
}

func (o *observer) findSuspects() (all []suspect) {
	for _, c := range o.changes {
		if !c.Selected || c.Now.Fields == nil || len(c.Edits) == 0 {
			continue
		}
		subject := c.Subject()
		for _, entry := range model.Entries(c.Now.Fields) {
			name := model.Manager(entry)
			fits := c.Is("ConfigMap", "Secret") || c.IsWorkload() && onlyRestarts(model.FieldSet(entry))
			if !fits || o.cluster.Evidence.Writer(name, subject).Basis != writers.NoSign {
				continue
			}
			for _, e := range slices.Backward(c.Edits) {
				if slices.Contains(e.By, name) {
					all = append(all, suspect{c, name, e, namesIn(c)})
					break
				}
			}
		}
	}
	return all
}

// namesIn returns the words by which an object can refer to its input. A copy does so in its metadata.
func namesIn(c *decide.Change) map[string]bool {
	if c.IsWorkload() {
		return model.Words(c.Now.Fields)
	}
	return model.Words(nested.Map(c.Now.Fields, "metadata"))
}

// onlyRestarts reports whether a set of managed fields has nothing but annotations, labels and variables.
func onlyRestarts(set map[string]any) bool {
	for key, part := range set {
		marks := slices.Contains([]string{"f:annotations", "f:labels", "f:env", "f:name", "."}, key)
		if !marks && (len(nested.Map(part)) == 0 || !onlyRestarts(nested.Map(part))) {
			return false
		}
	}
	return true
}

// follows reports whether the edit's last write can be the answer to a write of another object.
func (s suspect) follows(cause *query.Entry, line *query.LogLine) bool {
	if !s.words[cause.Name] || cause.Key == s.Key || slices.Contains(line.By, s.writer) {
		return false
	}
	last := s.edit.Last()
	if line.Revision > last.Revision || line.Time == "" || last.Time.Sub(query.ParseTime(line.Time)) > promptly {
		return false
	}
	if s.IsWorkload() {
		return cause.Namespace == s.Namespace
	}
	data := s.edit.After.Fields["data"]
	return data != nil && nested.Same(cause.Object.Fields["data"], data)
}

// goesBack reports whether the request covers a write, and it is a person's or a pipeline's.
func (o *observer) goesBack(key string, line *query.LogLine) bool {
	c := o.changes[key]
	if c == nil || !c.Selected || c.Excluded || !c.Differs() {
		return false
	}
	requested := o.operation == nil || o.operation.Has(line.Revision)
	requested = requested && (len(o.By) == 0 || o.By.Match(line.By...))
	return requested && o.cluster.Evidence.Judge(c.Subject(), line.Event(), line.By).Role() == writers.Person
}
