package apply

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// Difference says how an object differs from its goal, and who has caused that.
type Difference struct {
	Text  string
	Stays bool // it may be a person's change, or the run cannot take it back
}

func (d *Difference) Error() string { return d.Text }

func isDifference(err error) bool {
	_, is := errors.AsType[*Difference](err)
	return is
}

// compare returns what others have changed in the goal since the run last saw the object, or nil. current is nil if there is none.
func (g *Goal) compare(current map[string]any) *Difference {
	switch gone := current == nil || deleting(current); {
	case gone && (g.want == nil || g.Optional):
		return nil
	case gone:
		return &Difference{"deleted by " + suspect(g.want), true}
	case g.want == nil:
		by := writers.Managers(current)
		return &Difference{"created again by " + g.name(by), !g.mayOverwrite(by, current, true)}
	}
	var d Difference
	paths := make(map[string][]string) // by what has happened to them
	for _, f := range g.open(current) {
		if g.last != nil && nested.Same(f.Before, f.In(g.last)) {
			continue
		}
		by, back := g.writersOf(f, current), g.before != nil && nested.Same(f.Before, f.In(g.before))
		event := "changed by " + g.name(by)
		if back {
			event = "changed back by " + g.name(by)
		}
		paths[event], d.Stays = append(paths[event], f.Path), d.Stays || !g.mayOverwrite(by, current, back)
	}
	if len(paths) == 0 {
		return nil
	}
	var texts []string
	for _, event := range slices.Sorted(maps.Keys(paths)) {
		texts = append(texts, event+": "+strings.Join(paths[event], ", "))
	}
	d.Text = strings.Join(texts, "; ")
	return &d
}

// writersOf returns who has changed a field since the run's last write. Kubernetes records nobody for a removal.
func (g *Goal) writersOf(f change.Field, current map[string]any) []string {
	if f.Before == nil && model.UID(current) == model.UID(g.last) {
		return nil
	}
	since, holders := writers.Managers(model.OnlyEntries(entriesSince(g.last, current))), f.Holders(current)
	if len(holders) == 0 { // it is missing from a successor, or is a list that several share
		return since
	}
	both := slices.DeleteFunc(slices.Clone(holders), func(name string) bool { return !slices.Contains(since, name) })
	if len(both) == 0 {
		return holders
	}
	return both
}

// mayOverwrite reports whether a later change is not a person's. An unknown program may be a pipeline that brings a fix,
// unless it has only brought back what the user wants gone.
func (g *Goal) mayOverwrite(by []string, current map[string]any, back bool) bool {
	evidence := cmp.Or(g.Evidence, writers.NewEvidence())
	subject := writers.NewSubject("", g.Title, g.Type, g.want, current)
	return len(by) > 0 && !slices.ContainsFunc(by, func(name string) bool {
		v := evidence.Writer(name, subject)
		reacts := v.Basis == writers.NoSign && (back || slices.Contains(g.Reactors, name))
		return v.Role() == writers.Person && !reacts
	})
}

func (g *Goal) name(by []string) string {
	if len(by) == 0 {
		return suspect(g.last)
	}
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(by))), ",")
}

// suspect stands for a writer that Kubernetes has not recorded. An object's sync or owner is the likely one.
func suspect(fields map[string]any) string {
	const unknown = "an unknown writer"
	if sync := gitops.ControllerOf(gitops.SyncOf(fields).Resource).Name; sync != "" {
		return unknown + ", probably " + sync
	}
	if owners := model.Owners(fields); len(owners) > 0 {
		return unknown + ", probably the controller of " + titleOf(owners[0], nested.String(owners[0], "name"))
	}
	return unknown
}

// titleOf names an object, or the one that an owner reference points to.
func titleOf(fields any, name string) string {
	return strings.ToLower(nested.String(fields, "kind")) + "/" + name
}
