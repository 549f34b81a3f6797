package apply

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// reaction is how long Recheck lets controllers react. Those that watch an object take about a second.
const reaction = 3 * time.Second

// ErrChangedBack means that a write has not lasted.
var ErrChangedBack = errors.New("changed back")

// Trace is what a run has done to an object.
type Trace struct {
	Title, Path string
	Fields      map[string]any // as the run has left it, or before it was Deleted
	Deleted     bool
	New         bool // it is newer than the state to return to, so its deletion is no relapse

	// Lost names the fields in which the current object no longer has what the run has written. It may be nil.
	Lost func(current map[string]any) string
}

// Trace returns the trace of an object that a real run has created. Tasks and Helm's records may end by themselves.
func (o *Object) Trace() (Trace, bool) {
	lasting := !model.Builtin(o.builtinKind()).Disposable && !model.RunsOnce(o.builtinKind(), o.Manifest) && !isRecord(o.Manifest)
	t := Trace{Title: o.Title, Path: o.path(), Fields: o.current}
	if o.is("Secret") { // controllers are expected to continue with other objects
		t.Lost = func(current map[string]any) string { return ReplacedValues(t.Fields, current) }
	}
	answered := o.current["kind"] == o.Manifest["kind"] && model.UID(o.current) != "" // with the object; see lostFields
	return t, o.created && answered && lasting
}

func isRecord(fields map[string]any) bool {
	return helm.RecordOf("", nested.String(fields, "metadata", "name")).Name != ""
}

// ReplacedValues names the entries of a Secret that its successor lacks or has changed, unless they are meant to change.
func ReplacedValues(secret, successor map[string]any) string {
	if model.AccountOf(secret) != "" || isRecord(secret) {
		return ""
	}
	var names []string
	for _, name := range slices.Sorted(maps.Keys(nested.Map(secret, "data"))) {
		if value := nested.String(secret, "data", name); value != "" && value != nested.String(successor, "data", name) {
			names = append(names, "data."+name)
		}
	}
	return strings.Join(names, ", ")
}

// Recheck waits for controllers to react, and reports and counts the objects that they have changed back.
func Recheck(ctx context.Context, c *client.Client, traces []Trace, report func(Outcome)) (count int) {
	if len(traces) == 0 {
		return 0
	}
	jobs.Sleep(ctx, reaction)
	api := NewAPI(c, FieldManager, true)
	for _, t := range traces {
		current, err := api.get(ctx, t.Path)
		if err != nil {
			report(Outcome{Title: t.Title, Result: Noted, Text: "may have been changed back; it cannot be read again: " + err.Error()})
			if Fatal(ctx, err) {
				break
			}
		} else if text := t.relapse(current); text != "" {
			report(Outcome{Title: t.Title, Result: Failed, Text: text, Err: ErrChangedBack})
			count++
		}
	}
	return count
}

// relapse says what has become of the run's work; "" if it has lasted.
func (t Trace) relapse(current map[string]any) string {
	gone, replaced := current == nil || deleting(current), model.UID(current) != model.UID(t.Fields)
	switch {
	case t.Deleted && !gone && replaced:
		return "created again by " + t.writer(current)
	case t.Deleted, t.New && gone:
		return ""
	case gone:
		return "deleted again by " + t.writer(nil)
	case t.Lost == nil || t.Lost(current) == "":
		return ""
	}
	return "changed back by " + t.writer(current) + ": " + t.Lost(current)
}

// writer names who has changed the object since. Kubernetes records nobody for a deletion, so its sync or owner is the suspect.
func (t Trace) writer(current map[string]any) string {
	var names []string
	for _, entry := range model.Entries(current) {
		known := func(old any) bool { return idOf(old) == idOf(entry) && !gainedFields(old, entry) }
		if !model.OfStatus(entry) && (t.Deleted || !slices.ContainsFunc(model.Entries(t.Fields), known)) {
			names = append(names, model.Manager(entry))
		}
	}
	if len(names) == 0 && current != nil {
		names = change.Between(t.Fields, current).By
	}
	suspect := "an unknown writer"
	if sync := gitops.ControllerOf(gitops.SyncOf(t.Fields).Resource).Name; sync != "" {
		suspect += ", probably " + sync
	} else if owners := model.Owners(t.Fields); len(owners) > 0 {
		kind := strings.ToLower(nested.String(owners[0], "kind"))
		suspect += ", probably the controller of " + kind + "/" + nested.String(owners[0], "name")
	}
	return cmp.Or(strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ","), suspect)
}

// gainedFields reports whether a manager has written between two of its entries. One that has only lost fields has not.
func gainedFields(old, entry any) bool {
	return nested.String(old, "time") != nested.String(entry, "time") || len(model.Subtract(model.FieldSet(entry), model.FieldSet(old))) > 0
}
