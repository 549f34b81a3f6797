package decide

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// PendingFinalizers returns the finalizers of operators that a deleted object waits on.
func (o *Live) PendingFinalizers() (names []string) {
	if !o.Terminating() {
		return nil
	}
	for _, finalizer := range model.Finalizers(o.Fields) {
		name := nested.String(finalizer)
		builtin := !o.custom() && (strings.Contains(name, "kubernetes.io") || strings.Contains(name, ".k8s.io"))
		if !builtin && name != "foregroundDeletion" && name != "orphan" {
			names = append(names, name)
		}
	}
	return names
}

func waitsOn(o *Live) string {
	if names := o.PendingFinalizers(); len(names) > 0 {
		return ": it waits on the finalizer " + strings.Join(names, ", ")
	}
	return ""
}

// MayStartProgram reports whether taking a change back could start a program, or return its rights.
func (c *Change) MayStartProgram() bool {
	if c.Routine || !c.Then.exists() || !c.Differs() {
		return false
	}
	if !c.IsWorkload() {
		return c.Is("ServiceAccount", "Role", "ClusterRole", "RoleBinding", "ClusterRoleBinding")
	}
	return nested.Get[int64](c.Now.Fields, "status", "readyReplicas")+nested.Get[int64](c.Now.Fields, "status", "numberReady") == 0
}

// holdOperators keeps an operator away while deleted resources wait on it. It would run their
// finalizers, and so delete what they manage.
func (d *decider) holdOperators() {
	if len(d.Waiting) == 0 {
		return
	}
	starting := slices.DeleteFunc(slices.Clone(d.items), func(it *item) bool { return !it.MayStartProgram() })
	for _, o := range d.Waiting {
		empowered := d.empowered(&o.Object)
		if len(empowered) == 0 && !d.deletedSince(o) { // its operator is long gone
			continue
		}
		for _, it := range starting {
			if it.mayOperate(empowered) {
				it.obstacle = "it may bring back an operator, which would delete what " + o.Title + " manages" + waitsOn(o)
				it.heldFor = append(it.heldFor, o)
			}
		}
	}
}

// deletedSince reports whether the deletion of an object belongs to the incident. A time with whole seconds cannot rule that out.
func (d *decider) deletedSince(o *Live) bool {
	return o.Revision > d.Revision && !change.DeletionBegan(o.Fields).Before(d.Time.Truncate(time.Second))
}

// name is the kind, the namespace and the name of an object.
type name [3]string

// mayOperate reports whether an object is among the empowered ones, or runs as one. If nothing is
// known to be empowered, any stopped workload may be the operator.
func (it *item) mayOperate(empowered map[name]bool) bool {
	if !it.IsWorkload() {
		return empowered[name{it.Resource.Kind, it.Namespace, it.Name}]
	}
	if len(empowered) == 0 {
		return !it.Now.exists() || nested.Get[any](it.Now.Fields, "spec", "replicas") == int64(0)
	}
	spec := it.Then.Fields["spec"]
	account := cmp.Or(nested.String(spec, "template", "spec", "serviceAccountName"), nested.String(spec, "serviceAccountName"), "default")
	return slices.ContainsFunc([]name{
		{"ServiceAccount", it.Namespace, account}, {"User", "", "system:serviceaccount:" + it.Namespace + ":" + account},
		{"Group", "", "system:serviceaccounts"}, {"Group", "", "system:serviceaccounts:" + it.Namespace},
	}, func(n name) bool { return empowered[n] })
}

// empowered returns the roles, bindings and subjects with which a pod may remove the finalizers of an object.
func (d *decider) empowered(o *Object) map[name]bool {
	roles, found := make(map[name]bool), make(map[name]bool)
	for _, role := range d.Rights {
		if slices.ContainsFunc(nested.List(role.Fields, "rules"), o.writableUnder) {
			roles[name{role.Resource.Kind, role.Namespace, role.Name}] = true
		}
	}
	for _, b := range d.Rights {
		role := name{nested.String(b.Fields, "roleRef", "kind"), "", nested.String(b.Fields, "roleRef", "name")}
		if role[0] == "Role" {
			role[1] = b.Namespace
		}
		if !roles[role] || cmp.Or(b.Namespace, o.Namespace) != o.Namespace || strings.HasPrefix(b.Name, "system:controller:") {
			continue
		}
		for _, s := range nested.List(b.Fields, "subjects") {
			subject := name{nested.String(s, "kind"), "", nested.String(s, "name")}
			if subject[0] == "ServiceAccount" {
				subject[1] = cmp.Or(nested.String(s, "namespace"), b.Namespace)
			} else if !strings.HasPrefix(subject[2], "system:serviceaccount") {
				continue
			}
			found[subject], found[role], found[name{b.Resource.Kind, b.Namespace, b.Name}] = true, true, true
		}
	}
	return found
}

func (o *Object) writableUnder(rule any) bool {
	has := func(list string, values ...string) bool {
		return slices.ContainsFunc(nested.List(rule, list), func(v any) bool { return v == "*" || slices.Contains(values, nested.String(v)) })
	}
	return has("apiGroups", o.Resource.Group) && has("resources", o.Resource.Name) && has("verbs", "update", "patch")
}

// adviseOnDeletions says how to finish the deletions that block the plan, without losing data.
func (d *decider) adviseOnDeletions() {
	blocking := slices.DeleteFunc(slices.Clone(d.items), func(it *item) bool { return !it.refused })
	var retain, release, wait, afterwards []Command
	for _, o := range d.Waiting {
		if slices.ContainsFunc(blocking, func(it *item) bool { return it.waitsFor(o) }) {
			retain = append(retain, d.retainBelow(o.Fields)...)
			release = append(release, o.withoutFinalizers())
			if d.deletedSince(o) && !d.selects(o.Key) {
				wait = append(wait, d.awaitDeletion(&o.Object))
				afterwards = append(afterwards, o.undo(""))
			}
		}
	}
	stop := Advice{Why: "Stop the pods that use the deleted claims", Again: true}
	for _, it := range blocking {
		if !it.Now.Terminating() {
			continue
		}
		retain = append(retain, d.retainBelow(it.Now.Fields)...)
		switch it.Resource.Kind {
		case "PersistentVolume":
			retain = append(retain, d.retain(it.Name)...)
			continue // it stays as long as its claim does
		case "PersistentVolumeClaim":
			retain = append(retain, d.retain(model.VolumeOf(it.Now.Fields))...)
			d.stopPods(&stop, &it.Object)
		}
		wait = append(wait, d.awaitDeletion(&it.Object))
	}
	d.plan.Advise(Advice{Why: "Retain the volumes now, or they are erased with their claims", Commands: retain})
	d.plan.Advise(Advice{Why: "Remove the finalizers, so that no operator deletes what these objects manage", Commands: release, Again: true})
	d.plan.Advise(stop)
	d.plan.Advise(Advice{Why: "Wait until the deletions have finished", Commands: wait, Again: true, Afterwards: afterwards})
}

// waitsFor reports whether an object with pending finalizers keeps this one from going back.
func (it *item) waitsFor(o *Live) bool {
	contains := []name{{"Namespace", "", o.Namespace}, {"CustomResourceDefinition", "", o.resourceName()}}
	within := it.Key == o.Key || slices.Contains(contains, name{it.Resource.Kind, "", it.Name})
	return within && it.Now.Terminating() || slices.Contains(it.heldFor, o)
}

// withoutFinalizers returns the command that removes the pending finalizers. Those of Kubernetes stay.
func (o *Live) withoutFinalizers() Command {
	pending := o.PendingFinalizers()
	rest := slices.DeleteFunc(slices.Clone(model.Finalizers(o.Fields)), func(name any) bool {
		return slices.Contains(pending, nested.String(name))
	})
	return o.patch(`{"metadata":{"finalizers":` + ValueText(rest) + `}}`)
}
