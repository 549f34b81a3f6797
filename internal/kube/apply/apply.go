// Package apply writes through a Kubernetes API server. Run creates deleted objects. Converge then holds the
// cluster to a run's goals (goal.go, difference.go), and keeps controllers from replacing a restored key (keys.go).
//
// Objects are created in the given order and linked to their owners afterwards. Creating
// owners first would let their controllers fill the gaps with empty volumes and new passwords.
//
// Invariant: a run keeps no state outside the cluster, so it can be killed and repeated. It
// recognizes its earlier work by its field manager, and leaves other objects alone, except for an untouched
// default ServiceAccount, the reservation of a released volume, and the threats to a restored key.
package apply

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/cascade"
	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// Object is an object to restore.
type Object struct {
	Title    string         // names it in reports
	Args     string         // name it in a shell command
	Manifest map[string]any // without owner references, but with a claim's old volume and a custom resource's status
	UID      string         // the one it had
	Type     object.Resource
	Ties     cascade.Ties
	Stored   map[string]any // as it was before its deletion
	Doomed   bool           // the garbage collector will delete it, if it still has that UID
	Err      error          // why it cannot be created; the manifest then only names it

	// LinkedUID is the UID of a restored copy that has had its owners. A reference that this copy
	// lacks was removed on purpose.
	LinkedUID string

	// Enforced means that the object has a Goal even if it exists, because it did not when the user asked for it.
	Enforced bool

	VolumeAdvice string // added to the report of a claim whose volume is gone

	Warnings []string // set by Run: those that the API server sent for its changes
	Written  bool     // set by Run: it has sent a change

	resource resource
	current  map[string]any // in the cluster; nil if it does not exist
	created  bool           // by this run
	made     map[string]any // with created: the API server's answer
	updated  bool           // with created: Kubernetes had created it, and this run has patched it
	failed   bool           // in any step, even after it was created

	statusUnknown bool // the API server dropped the status as an unknown field when it created the object
}

func (o *Object) kind() string { return nested.String(o.Manifest, "kind") }

func (o *Object) name() string { return nested.String(o.Manifest, "metadata", "name") }

func (o *Object) namespace() string { return nested.String(o.Manifest, "metadata", "namespace") }

func (o *Object) path() string { return o.resource.path(o.namespace(), o.name()) }

// builtinKind is empty for a custom resource.
func (o *Object) builtinKind() string { return manifest.BuiltinKind(object.Object{Fields: o.Manifest}) }

// is reports whether the object has one of these built-in kinds.
func (o *Object) is(kinds ...string) bool { return slices.Contains(kinds, o.builtinKind()) }

func (o *Object) custom() bool { return o.is("") }

// Summary counts the objects of a run. One that was created but not completed counts as failed.
type Summary struct{ Created, Updated, Existing, Failed int }

// Options configure a run.
type Options struct {
	Report   func(Outcome)
	DryRun   bool // the API server validates but stores nothing
	NoLinks  bool // a later run restores the owner references
	Managers bool // restore the field managers of all objects, not only of applied ones

	// See API.
	Await  func(error) bool
	Spares func(resource string, fields map[string]any) bool
}

// restorer is one run.
type restorer struct {
	*API
	options Options

	restored   map[string]bool         // old UIDs of all objects of the run
	volumes    map[string]bool         // names of the run's persistent volumes
	namespaces map[string]bool         // those that the run has created
	defined    map[string]bool         // each apiVersion and kind that the run's existing definitions serve
	staying    map[string]bool         // paths of namespaces and definitions that are not being deleted
	missing    map[prerequisite]string // the title of an object that failed
	planned    []*Object               // what a dry run would have created so far
	uncounted  bool                    // waiting for a quota has timed out
}

// Run restores the objects, and reports each outcome. A refused object does not stop it. The
// error says why it stopped early.
func Run(ctx context.Context, client *client.Client, objects []*Object, options Options) (Summary, error) {
	r := &restorer{
		API: NewAPI(client, FieldManager, options.DryRun), options: options, restored: make(map[string]bool),
		volumes: make(map[string]bool), namespaces: make(map[string]bool), defined: make(map[string]bool),
		staying: make(map[string]bool), missing: make(map[prerequisite]string),
	}
	r.Await, r.Spares = options.Await, options.Spares
	var sum Summary
	if _, err := client.Do(ctx, http.MethodGet, "/api", nil); err != nil {
		return sum, fmt.Errorf("%s: %w", client.Server, err)
	}
	for _, o := range objects {
		if r.restored[o.UID] = true; o.is("PersistentVolume") {
			r.volumes[o.name()] = true
		}
	}
	dependents := dependentsOf(objects)
	err := r.each(ctx, objects, func(ctx context.Context, o *Object) error {
		err := r.restore(ctx, o)
		if err == nil && o.created && !options.NoLinks && !options.DryRun {
			r.linkAtOnce(ctx, o, dependents[o.UID])
		}
		return err
	})
	if err == nil && !options.NoLinks {
		err = r.each(ctx, objects, r.link)
	}
	for _, o := range objects {
		switch {
		case o.failed:
			sum.Failed++
		case o.updated:
			sum.Updated++
		case o.created:
			sum.Created++
		case o.current != nil:
			sum.Existing++
		}
	}
	return sum, err
}

// each runs a step for all objects. It stops at a failure that the remaining ones would share.
func (r *restorer) each(ctx context.Context, objects []*Object, step func(context.Context, *Object) error) error {
	for _, o := range objects {
		writes := r.writes
		err := step(ctx, o)
		o.Written = o.Written || r.writes > writes
		if err == nil {
			continue
		}
		r.options.Report(Failure(o.Title, err))
		if o.failed = true; o.current == nil {
			r.noteMissing(o)
		}
		if Fatal(ctx, err) {
			return err
		}
	}
	return nil
}

// restore creates an object unless it exists, and restores its status.
func (r *restorer) restore(ctx context.Context, o *Object) (err error) {
	apiVersion := nested.String(o.Manifest, "apiVersion")
	group, _, _ := strings.Cut(apiVersion, "/")
	defined := r.defined[apiVersion+" "+o.kind()]
	err = retry(ctx, func(err error) bool { return defined && !r.dryRun && errors.Is(err, errNotServed) }, func() (err error) {
		o.resource, err = r.locate(ctx, o.Manifest)
		return err
	})
	if defined && r.dryRun && errors.Is(err, errNotServed) {
		r.assumeCreated(o, "its definition")
		return nil
	} else if err != nil {
		return err
	}
	if o.current, err = r.get(ctx, o.path()); err != nil {
		return err
	}
	if o.current == nil {
		if err := r.create(ctx, o, defined); err != nil {
			return err
		}
	}
	if !o.created {
		if err := r.checkContainers(ctx, o, group); err != nil {
			o.current = nil
			return err
		}
		o.Enforced = o.Enforced || r.namespaces[o.namespace()] // a controller has filled the new namespace
		if err := r.keep(ctx, o); err != nil {
			return err
		}
	}
	if o.is("CustomResourceDefinition") {
		r.define(o)
	}
	return r.complete(ctx, o)
}

// define records what a definition serves. One that already existed may differ from the manifest.
func (r *restorer) define(o *Object) {
	spec := nested.Map(o.current, "spec")
	if o.created {
		spec = nested.Map(o.Manifest, "spec")
	}
	for _, version := range nested.List(spec, "versions") {
		if nested.Get[bool](version, "served") {
			r.defined[nested.String(spec, "group")+"/"+nested.String(version, "name")+" "+nested.String(spec, "names", "kind")] = true
		}
	}
}

// assumeCreated reports an object that a dry run cannot validate, because it needs one that a real run would have created.
func (r *restorer) assumeCreated(o *Object, needs string) {
	o.created = true
	r.options.Report(Outcome{Title: o.Title, Result: Done, Text: "would be created (not validated: " + needs + " does not exist yet)"})
}

func (r *restorer) note(o *Object, text string) {
	r.options.Report(Outcome{Title: o.Title, Result: Noted, Text: text})
}

// did reports a change, which a dry run has not made.
func (r *restorer) did(o *Object, result Result, change string) {
	if r.dryRun {
		change = "would be " + change
	}
	if len(r.dropped) > 0 {
		result = Noted
		slices.Sort(r.dropped)
		change += ", but WITHOUT fields that the API server does not know: " + strings.Join(slices.Compact(r.dropped), ", ")
		r.dropped = nil
	}
	for _, text := range r.warnings {
		if !slices.Contains(o.Warnings, text) {
			o.Warnings = append(o.Warnings, text)
		}
	}
	r.warnings = nil
	r.options.Report(Outcome{Title: o.Title, Result: result, Text: change})
}

// ours reports whether this run or an earlier one created the object.
func (o *Object) ours() bool {
	return o.created || o.current != nil && model.UID(o.current) != o.UID && managedBy(o.current, "manager", FieldManager)
}

// managedBy reports whether an entry of managedFields has the value in a field.
func managedBy(fields map[string]any, name, value string) bool {
	return slices.ContainsFunc(model.Entries(fields), func(entry any) bool { return nested.String(entry, name) == value })
}

func deleting(fields map[string]any) bool {
	return nested.String(fields, "metadata", "deletionTimestamp") != ""
}
