package apply

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// Reaction is how long after a write a controller's change counts as a reaction to it.
const Reaction = time.Minute

// Goal is the part of a run's target that concerns one object. Its fields are fixed before the first write.
type Goal struct {
	Title, Path string
	Type        object.Resource
	Optional    bool // the object is newer than the state to return to, so it may be deleted
	Autoscaled  bool // any number of replicas but zero will do

	Evidence *writers.Evidence // nil if only the names of writers are known
	Reactors []string          // unknown programs that are expected to react to the run's other writes

	// Managers returns the managedFields that the object gets after a write. If it is nil, they are those of the last write.
	Managers func(current map[string]any) []any

	before map[string]any // as the user has seen it; nil if it did not exist
	want   map[string]any // nil if it must not exist
	last   map[string]any // as the run has last left it; nil if somebody else has created it
	covers func(change.Field) bool
	remove func(ctx context.Context, current map[string]any) error

	marksOnly bool // all its fields are metadata; a goal without any continues an interrupted run
}

// Revert makes it the goal that an object has the fields in which want differs from before.
func (g *Goal) Revert(before, want map[string]any) {
	fields := change.Leaves(before, want)
	g.before, g.last, g.want = before, before, want
	g.covers = func(f change.Field) bool { return slices.ContainsFunc(fields, f.Overlaps) }
	g.marksOnly = len(fields) > 0 && !slices.ContainsFunc(fields, func(f change.Field) bool { return !f.Under("metadata") })
}

// Guard makes it the goal that a Secret keeps the values that it has now, or else has earlier ones.
func (g *Goal) Guard(now, earlier map[string]any) {
	g.last, g.want = now, earlier
	g.covers = func(f change.Field) bool { return f.Under("data") && Restores(earlier, f) }
}

// Remove makes it the goal that a deleted object stays away. remove deletes a successor.
func (g *Goal) Remove(deleted map[string]any, remove func(ctx context.Context, current map[string]any) error) {
	g.before, g.last, g.remove = deleted, deleted, remove
}

// Before returns the object from which Revert has started.
func (g *Goal) Before() map[string]any { return g.before }

// Goal returns the goal for an object of a real run, or nil if it has none. Tasks and Helm's records may end by themselves.
func (o *Object) Goal() *Goal {
	lasting := !model.Builtin(o.builtinKind()).Disposable && !model.RunsOnce(o.builtinKind(), o.Manifest) && !isRecord(o.Manifest)
	answered := o.current["kind"] == o.Manifest["kind"] && model.UID(o.current) != "" // with the object; see lostFields
	if !lasting || !answered || !o.created && !o.Enforced {
		return nil
	}
	g := &Goal{Title: o.Title, Path: o.path(), Type: o.Type, want: o.Manifest}
	g.covers = func(f change.Field) bool { return f.After != nil && Restores(o.Stored, f) }
	if made, err := AsStored(o.made); o.created && err == nil { // it has what admission has changed
		g.want, g.last = made, nested.Clone(made)
		later := slices.DeleteFunc(entriesSince(o.Stored, o.current), func(entry any) bool { return model.Manager(entry) == FieldManager })
		model.SetEntries(g.last, without(model.Entries(o.current), later))
	}
	return g
}

// Restores reports whether a field belongs to the target of a deleted object: a value of a Secret, or a field that only people's
// tools had set. Controllers are expected to continue with the rest, such as a lock, and autoscalers with the replicas.
func Restores(stored map[string]any, f change.Field) bool {
	if stored["kind"] == "Secret" && f.Under("data") {
		return nested.String(f.In(stored)) != "" && !changesByItself(stored)
	}
	holders := f.Holders(stored)
	byTools := len(holders) > 0 && !slices.ContainsFunc(holders, func(name string) bool { return !writers.IsTool(name) })
	return byTools && !f.Under("status") && !f.Under("spec", "replicas")
}

func changesByItself(secret map[string]any) bool {
	return model.AccountOf(secret) != "" || isRecord(secret)
}

func isRecord(fields map[string]any) bool {
	return helm.RecordOf("", nested.String(fields, "metadata", "name")).Name != ""
}

// ReplacesValues reports whether a successor lacks or has changed an entry of a Secret that is not meant to change.
func ReplacesValues(secret, successor map[string]any) bool {
	return secret["kind"] == "Secret" && slices.ContainsFunc(change.Leaves(successor, secret), func(f change.Field) bool {
		return f.Under("data") && Restores(secret, f)
	})
}

// Reacted reports whether a run has created an object, and nobody has written to it after the time for a reaction.
func Reacted(fields map[string]any) bool {
	return managedBy(fields, "manager", FieldManager) && change.Last(fields).At.Sub(change.Created(fields).At) <= Reaction
}

// open returns the fields of the goal that an object lacks.
func (g *Goal) open(current map[string]any) []change.Field {
	return slices.DeleteFunc(change.Leaves(current, g.want), func(f change.Field) bool {
		scaled := g.Autoscaled && f.Under("spec", "replicas") && f.Before != int64(0)
		return scaled || !g.covers(f)
	})
}

// SetsValues reports whether some of these fields are values of a Secret. Its annotations belong to those: one may be their checksum.
func SetsValues(fields map[string]any, which []change.Field) bool {
	return fields["kind"] == "Secret" && slices.ContainsFunc(which, func(f change.Field) bool { return f.Under("data") })
}

// Next returns what to write in place of the current object. It fails with a Difference if that would overwrite a person's change.
func (g *Goal) Next(current map[string]any) (map[string]any, error) {
	if d := g.compare(current); d != nil && d.Stays {
		return nil, d
	}
	return g.reach(current), nil
}

// reach returns the current object with the fields of the goal.
func (g *Goal) reach(current map[string]any) map[string]any {
	fields := g.open(current)
	if !SetsValues(current, fields) {
		return change.Put(current, g.want, fields)
	}
	for _, f := range change.Leaves(current, g.want) {
		if f.Under("metadata", "annotations") && f.After != nil && g.mayOverwrite(g.writersOf(f, current), current, false) {
			fields = append(fields, f)
		}
	}
	return change.Put(current, g.want, fields)
}

// Refused names the fields that the API server has stored with the very values that were to be taken back, other than defaults.
func (g *Goal) Refused(sent, stored map[string]any) string {
	var paths []string
	for _, f := range change.Leaves(stored, sent) {
		isDefault := f.After == nil && len(f.Holders(g.before)) == 0
		if g.covers(f) && !isDefault && nested.Same(f.Before, f.In(g.before)) {
			paths = append(paths, f.Path)
		}
	}
	return strings.Join(paths, ", ")
}

// Put writes an object, whose UID and resource version are preconditions, and returns it as it is stored.
func (r *API) Put(ctx context.Context, path string, target map[string]any) (map[string]any, error) {
	target = nested.Clone(target)
	entries := slices.DeleteFunc(model.Entries(target), func(entry any) bool { return model.Manager(entry) == r.manager })
	// Without the marker, a write that only removes fields would have no manager.
	model.SetEntries(target, append(entries, Marker(r.manager, target["apiVersion"])))
	stored, err := r.Write(ctx, http.MethodPut, path, target)
	if err != nil {
		return nil, err
	}
	return AsStored(stored)
}

// Finish follows a write of Next's result. From here on, the goal is what the API server has stored of it. It hands the fields
// back to their managers: server-side apply would conflict with the run's own, and could not remove them.
func (g *Goal) Finish(ctx context.Context, api *API, written map[string]any) error {
	earlier := slices.DeleteFunc(slices.Clone(model.Entries(g.last)), model.OfStatus)
	g.want, g.last = written, nested.Clone(written)
	if err := g.Protect(ctx, api); err != nil {
		return err
	}
	return api.Modify(ctx, g.Path, func(current map[string]any) error {
		if current == nil { // Converge reports it
			return nil
		}
		own := func(entry any) bool { return model.Manager(entry) == api.manager }
		entries := append(without(slices.DeleteFunc(slices.Clone(model.Entries(current)), own), earlier), earlier...)
		if g.Managers != nil {
			entries = g.Managers(current)
		}
		later := entriesSince(written, current) // they must still show who has written since
		model.SetEntries(g.last, without(entries, later))
		entries = append(without(entries, later), later...)
		if len(entries) == 0 {
			entries = []any{map[string]any{}} // an empty list would leave them unchanged
		}
		model.SetEntries(current, entries)
		_, err := api.Write(ctx, http.MethodPut, g.Path, current)
		return err
	})
}

// without returns entries of managedFields, except the namesakes of others.
func without(entries, others []any) []any {
	return slices.DeleteFunc(slices.Clone(entries), func(entry any) bool { return idOf(entry).in(others) >= 0 })
}

// entriesSince returns the entries of the managers that have written between two versions. One that has only lost fields has not.
func entriesSince(earlier, current map[string]any) []any {
	return slices.DeleteFunc(slices.Clone(model.Entries(current)), func(entry any) bool {
		return slices.ContainsFunc(model.Entries(earlier), func(old any) bool {
			gained := len(model.Subtract(model.FieldSet(entry), model.FieldSet(old))) > 0
			return idOf(old) == idOf(entry) && nested.String(old, "time") == nested.String(entry, "time") && !gained
		})
	})
}
