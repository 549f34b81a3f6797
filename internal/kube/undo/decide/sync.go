package decide

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/model"
)

// The resources that enforce a repository.
const (
	applications   = "applications.argoproj.io"
	kustomizations = "kustomizations.kustomize.toolkit.fluxcd.io"
	helmReleases   = "helmreleases.helm.toolkit.fluxcd.io"
)

// SyncResources lists the values of Sync.Resource.
var SyncResources = []string{applications, kustomizations, helmReleases}

// Sync is a program that applies an object again and again.
type Sync struct {
	Resource        string // of the object that can suspend it; empty if there is none
	namespace, name string // of that object, as far as they are known
	warning         string
}

// SyncOf returns what applies an object; zero if nothing does.
func SyncOf(fields map[string]any) Sync {
	const (
		changesBack = " manages it, and will change it back unless you suspend the sync or revert the commit"
		fixFile     = ", and will change it back unless you fix the file"
	)
	mark := func(name string) string { return model.Mark(fields, name) }
	managedBy := func(names ...string) bool { return writers.Names(names).Match(writers.Managers(fields)...) }
	flux := func(resource, group string) Sync {
		return Sync{resource, mark(group + "/namespace"), mark(group + "/name"), "Flux" + changesBack}
	}
	application, _, _ := strings.Cut(cmp.Or(mark("argocd.argoproj.io/tracking-id"), mark("argocd.argoproj.io/instance")), ":")
	switch {
	case application != "", managedBy("argocd-controller"):
		s := Sync{Resource: applications, name: cmp.Or(application, mark("app.kubernetes.io/instance")), warning: "Argo CD" + changesBack}
		if namespace, name, qualified := strings.Cut(s.name, "_"); qualified {
			s.namespace, s.name = namespace, name
		}
		return s
	case mark("kustomize.toolkit.fluxcd.io/name") != "":
		return flux(kustomizations, "kustomize.toolkit.fluxcd.io")
	case mark("helm.toolkit.fluxcd.io/name") != "":
		return flux(helmReleases, "helm.toolkit.fluxcd.io")
	case managedBy("fleetagent"):
		return Sync{warning: "Fleet" + changesBack}
	case strings.HasSuffix(mark("objectset.rio.cattle.io/owner-gvk"), "Kind=Addon"):
		return Sync{warning: "k3s or RKE2 applies it at each start from " + mark("objectset.rio.cattle.io/owner-name") + ".yaml in its directory server/manifests" + fixFile}
	case mark(writers.K0sStack) != "":
		return Sync{warning: "k0s applies it from its directory manifests/" + mark(writers.K0sStack) + fixFile}
	}
	return Sync{}
}

// suspension returns the field by which an object suspends a sync, or nil.
func suspension(o *Object, fields map[string]any) []string {
	automated := []string{"spec", "syncPolicy", "automated"}
	switch spec := nested.Map(fields, "spec"); {
	case model.Mark(fields, "argocd.argoproj.io/skip-reconcile") == "true":
		return []string{"metadata", "annotations", "argocd.argoproj.io/skip-reconcile"}
	case o.resourceName() == applications && (nested.Map(fields, automated...) == nil || nested.Map(fields, automated...)["enabled"] == false):
		return automated
	case strings.HasSuffix(o.Resource.Group, ".toolkit.fluxcd.io") && spec["suspend"] == true:
		return []string{"spec", "suspend"}
	case model.Mark(fields, "kustomize.toolkit.fluxcd.io/reconcile") == "disabled":
		return []string{"metadata", "annotations", "kustomize.toolkit.fluxcd.io/reconcile"}
	case o.Resource.Group == "fleet.cattle.io" && spec["paused"] == true:
		return []string{"spec", "paused"}
	case spec["replicas"] == int64(0) && syncControllers.MatchString(o.Name):
		return []string{"spec", "replicas"}
	}
	return nil
}

// syncControllers matches the workloads that people scale to zero to stop all syncs.
var syncControllers = regexp.MustCompile(`argo-?cd-application-controller$|^(kustomize|helm)-controller$`)

// adviseOnSyncs warns of the syncs that would take the steps back, and says how to suspend them.
func (d *decider) adviseOnSyncs() {
	for _, s := range d.plan.Steps {
		sync := SyncOf(s.Newest())
		if sync == (Sync{}) || s.Action == Complete {
			continue
		}
		chain := d.syncChain(sync)
		var commands []Command
		for _, o := range slices.Backward(chain) {
			switch {
			case suspension(&o.Object, o.Fields) != nil:
			case o.resourceName() == applications:
				commands = append(commands, o.patch(`{"spec":{"syncPolicy":{"automated":null}}}`))
				if model.IsOwned(o.Fields) {
					s.Notes = append(s.Notes, "an ApplicationSet may take back the suspension of "+o.Title+": remove syncPolicy.automated from its template")
				}
			default:
				commands = append(commands, o.patch(`{"spec":{"suspend":true}}`))
			}
		}
		if len(chain) == 0 || len(commands) > 0 {
			s.Notes = append(s.Notes, sync.warning)
		}
		d.plan.Advise(Advice{Why: "Suspend the sync until the repository is fixed", Commands: commands, Again: true})
	}
}

// syncChain returns the object of a sync, and those that would in turn take back its suspension.
func (d *decider) syncChain(s Sync) (chain []*Live) {
	for {
		i := slices.IndexFunc(d.Live, func(o *Live) bool {
			return o.Name == s.name && o.resourceName() == s.Resource && cmp.Or(s.namespace, o.Namespace) == o.Namespace
		})
		if i < 0 || slices.Contains(chain, d.Live[i]) || d.Live[i].Terminating() {
			return chain
		}
		chain = append(chain, d.Live[i])
		s = SyncOf(d.Live[i].Fields)
	}
}
