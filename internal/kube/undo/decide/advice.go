package decide

import (
	"reflect"
	"slices"

	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// Advice is a next step for the user.
type Advice struct {
	Why      string
	Commands []Command
	Finally  []Command // they follow all Commands, also those of merged advice

	Again      bool      // the undo must then be repeated
	Afterwards []Command // they follow that
}

// Command is a run of kubectl, or else an undo to the same revision.
type Command struct {
	Kubectl []string

	Objects   []string // empty: the whole namespace
	Namespace string
	Include   Reason
	Unbounded bool // it takes back a later change, such as an earlier command of the same advice
}

// Advise adds advice, unless it has no command. It merges advice that has the same purpose.
func (p *Plan) Advise(a Advice) {
	if len(a.Commands)+len(a.Finally) == 0 {
		return
	}
	i := slices.IndexFunc(p.Advice, func(other Advice) bool { return other.Why == a.Why })
	if i < 0 {
		i = len(p.Advice)
		p.Advice = append(p.Advice, Advice{Why: a.Why, Again: a.Again})
	}
	to := &p.Advice[i]
	to.Commands = appendNew(to.Commands, a.Commands)
	to.Finally = appendNew(to.Finally, a.Finally)
	to.Afterwards = appendNew(to.Afterwards, a.Afterwards)
}

// Offer adds a command that the user may want later.
func (p *Plan) Offer(why string, c Command) {
	i := slices.IndexFunc(p.Options, func(other Advice) bool { return other.Why == why })
	if i < 0 {
		i = len(p.Options)
		p.Options = append(p.Options, Advice{Why: why})
	}
	p.Options[i].Commands = append(p.Options[i].Commands, c)
}

func appendNew(all, more []Command) []Command {
	for _, c := range more {
		if !slices.ContainsFunc(all, func(other Command) bool { return reflect.DeepEqual(c, other) }) {
			all = append(all, c)
		}
	}
	return all
}

func (o *Object) kubectl(verb string, flags ...string) Command {
	args := []string{verb, o.Ref}
	if o.Namespace != "" {
		args = []string{"-n", o.Namespace, verb, o.Ref}
	}
	return Command{Kubectl: append(args, flags...)}
}

func (o *Object) patch(body string) Command { return o.kubectl("patch", "--type=merge", "-p", body) }

// awaitDeletion waits for the definition of an object if that is being deleted too, since kubectl fails on an unknown type.
func (d *decider) awaitDeletion(o *Object) Command {
	for _, it := range d.items {
		if it.Is("CustomResourceDefinition") && it.Name == o.resourceName() && it.going() {
			o = &it.Object
		}
	}
	return o.kubectl("wait", "--for=delete", "--timeout=5m")
}

func (o *Object) undo(include Reason) Command {
	return Command{Objects: []string{o.Ref}, Namespace: o.Namespace, Include: include}
}

// undoAdvised returns the command that brings an object back after the user has deleted it as advised.
func (o *Object) undoAdvised() Command {
	c := o.undo(Controlled)
	c.Unbounded = true
	return c
}

// advise adds the next steps, in the order in which they are safe to take.
func (d *decider) advise() {
	d.adviseOnSyncs()
	d.adviseOnAdopted()
	d.adviseOnDeletions()
	d.adviseOnOutside()
	for _, it := range d.items {
		if it.Is("PersistentVolumeClaim") && !it.Routine && (it.step != nil || it.Now.exists() && (it.Selected || it.left == Outside)) {
			d.checkVolume(it)
		}
	}
	if len(d.plan.Advice) > 0 { // it may also solve the rest
		return
	}
	for _, it := range d.items {
		if it.left == Controlled && it.Is("Secret") && it.Replaced() {
			const why = "If you need the values that a controller has replaced with new ones"
			d.plan.Advise(Advice{Why: why, Commands: []Command{d.undoSecret(&it.Object, Controlled)}})
		}
	}
}

// InstalledKinds are the cluster-scoped kinds that come with an operator.
var InstalledKinds = []string{
	"CustomResourceDefinition", "ClusterRole", "ClusterRoleBinding", "ValidatingWebhookConfiguration", "MutatingWebhookConfiguration", "APIService",
}

// adviseOnOutside names what a recreated workload may lack, and the webhooks that lose their Service.
func (d *decider) adviseOnOutside() {
	recreates := slices.ContainsFunc(d.items, func(it *item) bool { return it.wanted() && it.IsWorkload() && it.going() && it.left == "" })
	a := Advice{Why: "If these objects belong to the same incident, take them back too", Again: true}
	var refs, namespaces []string
	for _, it := range d.items {
		switch {
		case it.Selected:
			if it.Is("Namespace") && it.going() { // the resources of a definition may need it
				namespaces = append(namespaces, it.Ref)
			}
		case it.step != nil, !it.Is(InstalledKinds...), it.reasonToLeave(writers.Deleted, nil) != "":
		case recreates && it.going() && !d.Operation, d.losesService(it.Now.Fields):
			d.leave(Outside, it, "")
			refs = append(refs, it.Ref)
			if it.Now.Terminating() {
				a.Commands = append(a.Commands, d.awaitDeletion(&it.Object))
			}
		}
	}
	if len(refs) > 0 {
		a.Finally = []Command{{Objects: slices.Concat(namespaces, refs)}}
		d.plan.Advise(a)
	}
}

func (d *decider) losesService(configuration map[string]any) bool {
	return slices.ContainsFunc(nested.List(configuration, "webhooks"), func(webhook any) bool {
		ref := nested.Map(webhook, "clientConfig", "service")
		service := name{"Service", nested.String(ref, "namespace"), nested.String(ref, "name")}
		return slices.ContainsFunc(d.plan.Steps, func(s *Step) bool { return s.Action == Delete && service == name{s.Resource.Kind, s.Namespace, s.Name} })
	})
}
