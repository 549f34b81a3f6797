package operations

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/activity/audit"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// Object is the net effect of an operation on one object.
type Object struct {
	*Write        // the last one
	Effect string // one of the constants below
	fields []field
}

const (
	created   = "created"
	changed   = "changed"
	deleted   = "deleted"
	replaced  = "replaced"
	transient = "created and deleted"
)

// kinds has the kinds that matter most, in order. The deletion of the first five loses data.
var kinds = []string{
	namespaceKind, definitionKind, "PersistentVolume", "PersistentVolumeClaim", "Secret",
	"Node", "StatefulSet", "Deployment", "DaemonSet", "", "ValidatingWebhookConfiguration", "MutatingWebhookConfiguration",
	"NetworkPolicy", "Ingress", "Service", "ConfigMap",
}

func (o *Object) kindRank() uint { return uint(slices.Index(kinds, o.resource.Kind)) }

// Objects returns the objects of the operation, the most telling first.
func (op *Operation) Objects() (all []*Object) {
	byKey := make(map[string]*Object)
	for _, w := range op.Writes {
		if byKey[w.Key()] == nil {
			byKey[w.Key()] = &Object{Effect: changed}
			all = append(all, byKey[w.Key()])
		}
		byKey[w.Key()].add(w)
	}
	weights := make(map[*Object]weight)
	for _, o := range all {
		slices.SortStableFunc(o.fields, func(a, b field) int { return ComparePaths(a.path, b.path) })
		weights[o] = o.weight()
	}
	slices.SortStableFunc(all, func(a, b *Object) int {
		return cmp.Or(cmp.Compare(weights[a], weights[b]), cmp.Compare(a.kindRank(), b.kindRank()))
	})
	return all
}

func (o *Object) add(w *Write) {
	o.Write = w
	isNew := o.Effect == created || o.Effect == transient
	switch {
	case w.Event() == writers.Deleted && isNew:
		o.Effect = transient
	case w.Event() == writers.Deleted:
		o.Effect = deleted
	case w.Event() == writers.Created && o.Effect == deleted:
		o.Effect = replaced
	case w.Event() == writers.Created:
		o.Effect = created
	}
	for _, f := range w.fields {
		switch i := slices.IndexFunc(o.fields, func(old field) bool { return old.path == f.path }); {
		case i < 0:
			o.fields = append(o.fields, f)
		case o.fields[i].after == f.before:
			o.fields[i].after = f.after
		default: // the excerpts are from different parts of the value
			o.fields[i] = field{f.path, omitted, omitted}
		}
	}
	if o.Effect != changed {
		o.fields = nil
	}
}

func (o *Object) weight() weight {
	switch {
	case o.isRecord():
		return bookkeeping + 1
	case o.Effect == transient, o.Ties.Hook:
		return metadata
	case o.Effect == created:
		return creation
	case o.Effect != changed && o.kindRank() < 5:
		return lostData
	case o.Effect != changed:
		return deletion
	case len(o.fields) == 0:
		return setting
	}
	return o.fields[0].weight()
}

// Pending reports whether the object's deletion had not finished by the end of the period. That of a pod is
// finished by the kubelet, whose writes no operation has.
func (o *Object) Pending() bool {
	return o.Effect == deleted && !o.Removes() && o.resource.Kind != "Pod"
}

// Details says what has happened to the object. Like all texts of this package, they must be escaped for a terminal.
func (o *Object) Details() (texts []string) {
	for _, f := range o.fields {
		texts = append(texts, f.String())
	}
	switch {
	case o.Pending():
		return []string{"deletion began"}
	case len(texts) > 0:
		return texts
	case o.Problem != "":
		return []string{o.Effect, o.Problem}
	}
	return []string{o.Effect}
}

// label is the object's kind and name, with the namespace unless it is the given one.
func (o *Object) label(namespace string) string {
	if o.resource.Name == "" {
		return o.name
	}
	kind := o.Name[:strings.IndexAny(o.Name, "./")]
	if len(kind) > len("networkpolicy") && len(o.resource.Short) > 0 {
		kind = o.resource.Short[0]
	}
	if o.Namespace == "" || o.Namespace == namespace {
		return kind + " " + o.name
	}
	return kind + " " + o.Namespace + "/" + o.name
}

// Description is the row of an operation.
type Description struct {
	User     audit.User
	Headline string
	Details  []string // the most telling first
	Deletes  bool     // an object is gone
}

var helmVerbs = map[helm.Status]string{
	helm.Installing: "installed", helm.Upgrading: "upgraded", helm.RollingBack: "rolled back", helm.Uninstalling: "uninstalled",
}

// Describe returns the operation's row.
func (op *Operation) Describe() Description {
	all := op.Objects()
	if !all[0].isRecord() || op.record != nil {
		all = slices.DeleteFunc(all, func(o *Object) bool { return o.isRecord() || op.record != nil && o.Effect == transient })
	}
	d := Description{User: op.actor.user, Deletes: slices.ContainsFunc(all, func(o *Object) bool { return o.Effect == deleted })}
	effect, namespace := shared(all, func(o *Object) string { return o.Effect }), shared(all, func(o *Object) string { return o.Namespace })
	count := query.Count(len(all), "object", "objects")
	first := slices.IndexFunc(all, func(o *Object) bool { return o.Key() == op.Writes[0].Key() })
	switch {
	case op.record != nil:
		d.Headline = fmt.Sprintf("%s %s/%s%s, %s", cmp.Or(helmVerbs[op.action], changed), op.release.Namespace, op.release.Name, op.outcome(), count)
		d.Details = details(all, op.release.Namespace, map[helm.Status]string{helm.Installing: created, helm.Uninstalling: deleted}[op.action])
	case op.run != nil:
		d.Headline, d.Details = fmt.Sprintf("synced %s, %s", op.run, count), details(all, namespace, "")
	case len(all) == 1:
		d.Headline = effect + " " + all[0].label("") + unfinished(all[0].Pending())
		if len(all[0].fields) > 0 {
			d.Details = details(all, namespace, effect)
		}
	case first >= 0 && all[first].Effect == deleted && all[first].sync.Name != "":
		d.Headline = all[first].deletedWith(len(all) - 1)
		d.Details = details(slices.Delete(all, first, first+1), "", deleted)
	case effect == deleted && all[0].isContainer():
		d.Headline, d.Details = all[0].deletedWith(len(all)-1), details(all[1:], all[0].name, effect)
	default:
		d.Headline = cmp.Or(effect, changed) + " " + count
		if namespace != "" {
			d.Headline += " in " + namespace
		}
		d.Details = details(all, namespace, effect)
	}
	d.Headline = strings.TrimPrefix(op.program()+" "+d.Headline, " ")
	return d
}

func (o *Object) deletedWith(others int) string {
	return "deleted " + o.label("") + unfinished(o.Pending()) + " with " + query.Count(others, "object", "objects")
}

func (op *Operation) program() string {
	switch {
	case op.actor.manager == kubectlApply:
		return "kubectl apply"
	case strings.HasPrefix(op.actor.manager, "kubectl-"):
		return "kubectl"
	case op.record != nil:
		return cmp.Or(op.actor.manager, "helm")
	}
	return op.actor.manager
}

func (op *Operation) outcome() string {
	if op.record.Ties.Status == helm.Failed {
		return " (failed)"
	}
	return unfinished(op.atWork())
}

func unfinished(is bool) string {
	if is {
		return " (unfinished)"
	}
	return ""
}

// shared returns the value that all objects have, apart from those with none.
func shared(all []*Object, value func(*Object) string) (common string) {
	for _, o := range all {
		common = cmp.Or(common, value(o))
		if value(o) != "" && value(o) != common {
			return ""
		}
	}
	return common
}

// details lists the changes of sorted objects. The headline has already named a namespace and an effect.
func details(all []*Object, namespace, effect string) (texts []string) {
	type detail struct {
		weight
		text string
	}
	var found []detail
	names := make(map[string][]string) // of the objects with each changed field
	for _, o := range all {
		if len(o.fields) == 0 {
			found = append(found, detail{o.weight(), strings.TrimPrefix(o.Effect+" "+o.label(namespace), effect+" ")})
		}
		for _, f := range o.fields {
			text := f.String()
			if names[text] == nil {
				found = append(found, detail{f.weight(), text})
			}
			names[text] = slices.Compact(append(names[text], o.name))
		}
	}
	slices.SortStableFunc(found, func(a, b detail) int { return cmp.Compare(a.weight, b.weight) })
	for _, d := range found {
		switch in := names[d.text]; {
		case d.weight >= bookkeeping && found[0].weight < bookkeeping:
		case len(in) == 0 || len(all) == 1:
			texts = append(texts, d.text)
		case len(in) == 1:
			texts = append(texts, d.text+" ("+in[0]+")")
		default:
			texts = append(texts, fmt.Sprintf("%s (%d objects)", d.text, len(in)))
		}
	}
	return texts
}
