// Package gitops knows how Argo CD, Flux, Helm, Fleet, k3s and k0s track their objects, and how their syncs run and stop.
// It is pure. A resource is named as RESOURCE.GROUP.
// The table in controllers.go has a row for each known controller, including cert-manager.
//
// To add a tool, give its controllers rows there, teach Marks, Trackers and Identities its labels, and add its field manager to
// tools in internal/kube/activity/writers.
//
// A Link is to these tools what an owner reference is to the garbage collector: an object whose Trackers
// include one of another object's Identities can be pruned when that object is changed or deleted.
package gitops

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

const releases = "releases" // of Helm, which has no resource for them

// IsSync reports whether the controller of a resource applies other objects.
func IsSync(resource string) bool { return controllers[resource].applies }

// Link names an object that tracks others, or a Helm release. Argo CD usually leaves out the namespace.
type Link struct{ Resource, Namespace, Name string }

func (l Link) String() string { return l.Resource + "/" + l.Namespace + "/" + l.Name }

// ReleaseLink returns the link to a Helm release.
func ReleaseLink(r helm.Release) Link { return Link{releases, r.Namespace, r.Name} }

const (
	trackingID = "argocd.argoproj.io/tracking-id"
	instance   = "argocd.argoproj.io/instance"
	kustomize  = "kustomize.toolkit.fluxcd.io/"
	fluxHelm   = "helm.toolkit.fluxcd.io/"
	rancher    = "objectset.rio.cattle.io/owner-"
	k0sStack   = "k0s.k0sproject.io/stack"
)

// Marks are the labels and annotations that only a chart or a sync sets.
var Marks = []string{"meta.helm.sh/release-name", trackingID, instance, kustomize + "name", k0sStack}

var appliers = regexp.MustCompile(`^(argocd(-application)?-controller|(helm|kustomize)-controller|fleetagent|deploy@.*)$`)

// IsApplier reports whether a field manager is that of a sync.
func IsApplier(manager string) bool { return appliers.MatchString(manager) }

func managedBy(fields map[string]any, name string) bool {
	return slices.ContainsFunc(model.Entries(fields), func(entry any) bool { return model.Manager(entry) == name })
}

// Trackers returns the links that an object has, those to a sync first.
func Trackers(fields map[string]any) []Link {
	mark := func(name string) string { return model.Mark(fields, name) }
	record := helm.RecordOf(nested.String(fields, "metadata", "namespace"), nested.String(fields, "metadata", "name"))
	release := cmp.Or(record, helm.ReleaseOf(fields))
	links := []Link{
		applicationOf(fields),
		{Kustomizations, mark(kustomize + "namespace"), mark(kustomize + "name")},
		{HelmReleases, mark(fluxHelm + "namespace"), mark(fluxHelm + "name")},
		ReleaseLink(release),
	}
	if version, kind, found := strings.Cut(mark(rancher+"gvk"), ", Kind="); found {
		group, _, _ := strings.Cut(version, "/")
		links = append(links, Link{strings.ToLower(kind) + "s." + group, mark(rancher + "namespace"), mark(rancher + "name")})
	}
	return append([]Link(nil), slices.DeleteFunc(links, func(l Link) bool { return l.Name == "" })...)
}

func applicationOf(fields map[string]any) Link {
	name, _, _ := strings.Cut(cmp.Or(model.Mark(fields, trackingID), model.Mark(fields, instance)), ":")
	if name == "" && managedBy(fields, "argocd-controller") { // most charts set this label too
		name = model.Mark(fields, "app.kubernetes.io/instance")
	}
	if namespace, name, qualified := strings.Cut(name, "_"); qualified {
		return Link{Applications, namespace, name}
	}
	return Link{Applications, "", name}
}

// Identities returns the links that refer to an object. It has none unless it is a sync.
func Identities(resource string, fields map[string]any) []Link {
	if !IsSync(resource) || fields == nil {
		return nil
	}
	self := Link{resource, nested.String(fields, "metadata", "namespace"), nested.String(fields, "metadata", "name")}
	if release := controllers[resource].release; release != nil {
		return append([]Link{self}, release(self, nested.Map(fields, "spec"))...)
	}
	if resource == Applications {
		return []Link{self, {resource, "", self.Name}}
	}
	return []Link{self}
}

var guards = map[string]*regexp.Regexp{
	"argocd.argoproj.io/sync-options": regexp.MustCompile(`\b(Prune|Delete)=(false|confirm)`),
	"helm.sh/resource-policy":         regexp.MustCompile(`keep`),
	kustomize + "prune":               regexp.MustCompile(`(?i)disabled`),
	"objectset.rio.cattle.io/prune":   regexp.MustCompile(`false`),
}

// IsGuard reports whether a label or annotation is known to keep a tool from deleting its object.
func IsGuard(name, value string) bool { return guards[name] != nil && guards[name].MatchString(value) }
