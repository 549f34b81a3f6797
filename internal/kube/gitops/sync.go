package gitops

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/model"
)

// Sync is a program that applies an object again and again.
type Sync struct {
	Link           // of the object that can suspend it; zero if there is none
	Warning string // for someone who changes the object
}

// SyncOf returns what applies an object; zero if nothing does.
func SyncOf(fields map[string]any) Sync {
	const (
		changesBack = " manages it, and will change it back unless you suspend the sync or revert the commit"
		fixFile     = ", and will change it back unless you fix the file"
	)
	for _, l := range Trackers(fields) {
		switch l.Resource {
		case Applications:
			return Sync{l, "Argo CD" + changesBack}
		case Kustomizations, HelmReleases:
			return Sync{l, "Flux" + changesBack}
		case Addons:
			return Sync{Warning: "k3s or RKE2 applies it at each start from " + l.Name + ".yaml in its directory server/manifests" + fixFile}
		}
	}
	switch {
	case managedBy(fields, "argocd-controller"):
		return Sync{Warning: "Argo CD" + changesBack}
	case managedBy(fields, "fleetagent"):
		return Sync{Warning: "Fleet" + changesBack}
	case model.Mark(fields, k0sStack) != "":
		return Sync{Warning: "k0s applies it from its directory manifests/" + model.Mark(fields, k0sStack) + fixFile}
	}
	return Sync{}
}

// automation has the path of Argo CD's policy for automatic syncs.
var automation = map[string][]string{
	Applications:    {"spec", "syncPolicy", "automated"},
	ApplicationSets: {"spec", "template", "spec", "syncPolicy", "automated"},
}

func annotation(name string) []string { return []string{"metadata", "annotations", name} }

// controllers match the workloads that people scale to zero to stop all syncs of a resource.
var controllers = map[string]*regexp.Regexp{
	Applications:    regexp.MustCompile(`argo-?cd-application-controller$`),
	ApplicationSets: regexp.MustCompile(`argo-?cd-applicationset-controller$`),
	Kustomizations:  regexp.MustCompile(`^kustomize-controller$`),
	HelmReleases:    regexp.MustCompile(`^helm-controller$`),
}

// RunBy returns the resource whose syncs a workload of this name runs, or "".
func RunBy(workload string) string {
	for resource, name := range controllers {
		if name.MatchString(workload) {
			return resource
		}
	}
	return ""
}

// Suspensions returns the fields by which an object stops a sync.
func Suspensions(resource string, fields map[string]any) (paths [][]string) {
	add := func(suspends bool, path ...string) {
		if suspends {
			paths = append(paths, path)
		}
	}
	spec, automated := nested.Map(fields, "spec"), nested.Map(fields, automation[resource]...)
	if path := automation[resource]; path != nil {
		add(automated == nil || automated["enabled"] == false, path...)
	}
	add(strings.HasSuffix(resource, ".toolkit.fluxcd.io") && spec["suspend"] == true, "spec", "suspend")
	add(strings.HasSuffix(resource, ".fleet.cattle.io") && spec["paused"] == true, "spec", "paused")
	add(spec["replicas"] == int64(0) && RunBy(nested.String(fields, "metadata", "name")) != "", "spec", "replicas")
	for _, mark := range [][2]string{
		{"argocd.argoproj.io/skip-reconcile", "true"}, {kustomize + "reconcile", "disabled"},
		{"helmcharts.helm.cattle.io/unmanaged", "true"},
	} {
		for _, place := range []string{"annotations", "labels"} {
			add(nested.String(fields, "metadata", place, mark[0]) == mark[1], "metadata", place, mark[0])
		}
	}
	return paths
}

// Restraints returns the Suspensions, and the fields by which a running sync tolerates manual changes.
func Restraints(resource string, fields map[string]any) [][]string {
	paths := Suspensions(resource, fields)
	if automated := nested.Map(fields, automation[resource]...); automation[resource] != nil && automated["selfHeal"] != true {
		paths = append(paths, slices.Concat(automation[resource], []string{"selfHeal"}))
	}
	for _, path := range [][]string{{"spec", "ignoreApplicationDifferences"}, {"spec", "syncPolicy", "applicationsSync"}} {
		if resource == ApplicationSets && nested.Get[any](fields, path...) != nil {
			paths = append(paths, path)
		}
	}
	return paths
}

// Suspend returns the merge patch that suspends a sync.
func Suspend(resource string) string {
	const manual = `{"spec":{"syncPolicy":{"automated":null}}}`
	switch resource {
	case Applications:
		return manual
	case ApplicationSets:
		return `{"spec":{"template":` + manual + `}}`
	}
	return `{"spec":{"suspend":true}}`
}

// Enforces reports whether a running sync takes back changes without a new commit, and whether it then also deletes objects.
func Enforces(resource string, fields map[string]any) (heals, prunes bool) {
	switch resource {
	case Applications:
		automated := nested.Map(fields, automation[resource]...)
		return automated["selfHeal"] == true, automated["selfHeal"] == true && automated["prune"] == true
	case Kustomizations: // it prunes only what it has applied in its previous run
		return true, false
	case HelmReleases:
		return nested.String(fields, "spec", "driftDetection", "mode") == "enabled", false
	}
	return false, false
}

// Resumes reports whether a running sync lifts the suspension of one that it applies. Flux removes the fields that kubectl has set.
func Resumes(resource string, suspended map[string]any) bool {
	return resource == Kustomizations && !Exempt(suspended) && slices.ContainsFunc(model.Entries(suspended), func(entry any) bool {
		return strings.HasPrefix(model.Manager(entry), "kubectl") && model.FieldSet(entry, "f:spec", "f:suspend") != nil
	})
}

// Exempt reports whether a sync tolerates changes to an object that it has applied.
func Exempt(fields map[string]any) bool {
	hook := helm.IsHook(fields) || model.Mark(fields, "argocd.argoproj.io/hook") != ""
	return hook || model.Mark(fields, kustomize+"reconcile") == "disabled" || model.Mark(fields, fluxHelm+"driftDetection") == "disabled"
}

// Inputs returns the part of a sync or source that says what to apply, rather than when and how.
func Inputs(fields map[string]any) map[string]any {
	spec := nested.Clone(nested.Map(fields, "spec"))
	policies := []string{"syncPolicy", "revisionHistoryLimit", "info", "suspend", "interval", "timeout", "prune", "driftDetection"}
	for _, name := range policies {
		delete(spec, name)
		delete(nested.Map(spec, "template", "spec"), name)
	}
	return spec
}

// FluxSources is the API group of Flux's repositories.
const FluxSources = "source.toolkit.fluxcd.io"

// Source returns the name of the object from which Flux reads the manifests or the chart, or "".
func Source(fields map[string]any) string {
	return cmp.Or(nested.String(fields, "spec", "sourceRef", "name"), nested.String(fields, "spec", "chartRef", "name"),
		nested.String(fields, "spec", "chart", "spec", "sourceRef", "name"))
}

// Triggers returns the fields that only ask for one run of a sync. They are no setting that could be taken back.
func Triggers(resource string) [][]string {
	switch {
	case resource == Applications:
		return [][]string{{"operation"}, annotation("argocd.argoproj.io/refresh"), annotation("argocd.argoproj.io/hydrate")}
	case strings.HasSuffix(resource, ".toolkit.fluxcd.io"):
		return [][]string{annotation("reconcile.fluxcd.io/requestedAt"), annotation("reconcile.fluxcd.io/forceAt")}
	}
	return nil
}

// Progress is what one version of an Application or a Kustomization says about its current or last run.
type Progress struct {
	Running   bool
	Commit    string // abbreviated; or a chart's version
	Namespace string // which the run may create, without a link
}

var commitHash = regexp.MustCompile(`(?:sha\d+:)?\b([0-9a-f]{7})[0-9a-f]{33,}\b`)

// ProgressOf returns zero for other resources.
func ProgressOf(resource string, fields map[string]any) (p Progress) {
	switch status := nested.Map(fields, "status"); resource {
	case Applications:
		p.Running, p.Namespace = fields["operation"] != nil, nested.String(fields, "spec", "destination", "namespace")
		run := nested.Map(status, "operationState", "syncResult")
		if p.Running {
			run = nested.Map(fields, "operation", "sync")
		}
		var commits []string // of several sources
		for _, commit := range nested.List(run, "revisions") {
			commits = append(commits, nested.String(commit))
		}
		p.Commit = cmp.Or(strings.Join(slices.Compact(commits), ","), nested.String(run, "revision"))
	case Kustomizations:
		p.Commit = cmp.Or(nested.String(status, "lastAttemptedRevision"), nested.String(status, "lastAppliedRevision"))
		p.Running = p.Commit != nested.String(status, "lastAppliedRevision") ||
			slices.ContainsFunc(nested.List(status, "conditions"), func(c any) bool {
				return nested.String(c, "type") == "Reconciling" && nested.String(c, "status") == "True"
			})
	}
	p.Commit = commitHash.ReplaceAllString(p.Commit, "$1")
	return p
}
