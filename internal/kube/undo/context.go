package undo

import (
	"bytes"
	"context"
	"slices"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
)

// each calls fn with the selected objects at a revision, without their values and most field managers.
func (o *observer) each(ctx context.Context, s past.Selection, revision int64, fn func(*decide.Live)) error {
	short := *o.Store
	s.Thinned = true
	return o.Live(ctx, s, revision, func(v *past.Version) error {
		// Managers show who is in charge of a claim or Secret, and whether a common label is a link of Argo CD.
		vital := bytes.Contains(v.Key, []byte("/persistentvolumeclaims/")) || bytes.Contains(v.Key, []byte("/secrets/"))
		short.SkipManaged = !vital && !bytes.Contains(v.Value, []byte("argocd-controller"))
		fields := short.PeekWithout(v, unneeded(o.ParseKey(v), short.SkipManaged)...).Object.Fields
		state := decide.State{Version: &past.Version{Revision: v.Revision, Created: v.Created}, Fields: fields}
		fn(&decide.Live{Object: o.objectOf(v.Key, fields), State: state})
		return nil
	})
}

// unneeded returns the large fields of an unchanged object that no decision looks at.
func unneeded(e *query.Entry, skipManaged bool) []string {
	switch {
	case e.Resource.Kind == "CustomResourceDefinition":
		return query.SchemaPaths
	case !writers.IsCustom(e.Resource):
		return nil
	case skipManaged && !gitops.Knows(e.Group()): // those of a sync show who has suspended it
		return []string{"status", "metadata." + model.ManagersField}
	}
	return []string{"status"}
}

func (o *observer) addLive(live *decide.Live) { o.cluster.Live = append(o.cluster.Live, live) }

// readLive reads the unchanged objects that decisions refer to.
func (o *observer) readLive(ctx context.Context) error {
	wanted := map[string]bool{"namespaces": true, "horizontalpodautoscalers.autoscaling": true}
	definitions, releases := make(map[string]bool), make(map[helm.Release]bool)
	for _, c := range o.changes {
		if c.Routine || len(c.Edits) == 0 {
			continue
		}
		if c.Moved() {
			definitions[c.Resource.Name+"."+c.Resource.Group] = true
		}
		releases[helm.ReleaseOf(c.Newest())] = true
	}
	delete(releases, helm.Release{})
	return o.each(ctx, o.where(func(e *query.Entry) bool {
		record := helm.RecordOf(e.Namespace, e.Name)
		runsSyncs := e.Resource.Group == "apps" && gitops.RunBy(e.Name) != ""
		syncs := runsSyncs || gitops.IsSync(e.Group())
		return syncs || wanted[e.Group()] || e.Resource.Group == decide.AdmissionGroup || definitions[e.Name] || releases[record]
	}), 0, o.addLive)
}

// readWaiting reads the objects that wait on finalizers, and who may remove those.
func (o *observer) readWaiting(ctx context.Context) error {
	vanishing := slices.ContainsFunc(o.cluster.Changes, (*decide.Change).Vanishing) // a step may have to wait for it
	if !vanishing && !o.selects(func(c *decide.Change) bool { return c.MayStartProgram() || c.Now.Terminating() }) {
		return nil
	}
	candidates := o.where(func(e *query.Entry) bool {
		c := o.changes[e.Key]
		return writers.IsCustom(e.Resource) || c != nil && c.Now.Terminating()
	})
	err := o.Live(ctx, candidates, 0, func(v *past.Version) error {
		if meta := kubemeta.Read(v.Value); meta.Intent != 0 && !meta.Deleting { // spares decoding them all
			return nil
		}
		state := o.stateOf(retain(v))
		if live := (&decide.Live{Object: o.objectOf(v.Key, state.Fields), State: state}); len(live.PendingFinalizers()) > 0 {
			o.cluster.Waiting = append(o.cluster.Waiting, live)
		}
		return nil
	})
	if err != nil || len(o.cluster.Waiting) == 0 {
		return err
	}
	rights := o.where(func(e *query.Entry) bool { return e.Resource.Group == "rbac.authorization.k8s.io" })
	add := func(live *decide.Live) { o.cluster.Rights = append(o.cluster.Rights, live) }
	if err := o.each(ctx, rights, o.Revision, add); err != nil {
		return err
	}
	return o.each(ctx, rights, 0, add)
}

// readGraph reads the namespaces in which owners or dependents matter. From the
// others, it reads the storage, and the objects that can link a step to it.
func (o *observer) readGraph(ctx context.Context) error {
	namespaces := make(map[string]bool)
	for _, c := range o.changes {
		switch {
		case !c.Selected && c.Vanishing():
			namespaces[c.ContentsIn()] = true
		case !c.Selected && c.Vital() && c.Missing() && model.IsOwned(c.Then.Fields): // it may have a successor
			namespaces[c.Namespace] = true
		case c.Routine, !c.Selected, len(c.Edits) == 0 && !c.Differs():
		case c.Missing() && model.Owners(c.Then.Fields) != nil:
			namespaces[""] = true // the owner may be cluster-scoped
		case c.Now.Version == nil:
		case c.Now.Created > o.Revision, c.Now.Terminating(), writers.IsCustom(c.Resource):
			namespaces[c.Namespace] = true
		}
	}
	for _, live := range o.cluster.Waiting {
		namespaces[live.Namespace] = true
	}
	near := func(namespace string) bool { return namespaces[""] || namespaces[namespace] }
	linked := o.selects(func(c *decide.Change) bool {
		return len(c.Edits) > 0 && (c.Instructs() || c.Is("CustomResourceDefinition"))
	})
	hasSyncs := slices.ContainsFunc(o.cluster.Live, func(live *decide.Live) bool { return live.IsSync() })
	needed := o.where(func(e *query.Entry) bool {
		switch e.Resource.Kind {
		case "PersistentVolumeClaim", "PersistentVolume":
			return true
		case "Secret":
			isNeeded := linked && helm.RecordOf(e.Namespace, e.Name) == helm.Release{} && hasSyncs
			return isNeeded || near(e.Namespace)
		case "", "Namespace", "CustomResourceDefinition", "StatefulSet":
			return linked || near(e.Namespace)
		}
		return near(e.Namespace)
	})
	return o.each(ctx, needed, 0, func(live *decide.Live) {
		if near(live.Namespace) {
			o.cluster.Graph.Add(live)
		} else {
			o.cluster.Graph.AddDistant(live)
		}
	})
}
