package gitops

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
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
		if name := controllers[l.Resource].Name; name != "" {
			return Sync{l, name + changesBack}
		}
		if l.Resource == Addons {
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

func annotation(name string) []string { return []string{"metadata", "annotations", name} }

// RunBy returns the resource whose syncs a workload of this name runs, or "".
func RunBy(workload string) string {
	for resource, c := range controllers {
		if c.workload != nil && c.workload.MatchString(workload) {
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
	spec := nested.Map(fields, "spec")
	if path := controllers[resource].automation; path != nil {
		automated := nested.Map(fields, path...)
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
	if path := controllers[resource].automation; path != nil && nested.Map(fields, path...)["selfHeal"] != true {
		paths = append(paths, slices.Concat(path, []string{"selfHeal"}))
	}
	for _, path := range [][]string{{"spec", "ignoreApplicationDifferences"}, {"spec", "syncPolicy", "applicationsSync"}} {
		if resource == ApplicationSets && nested.Get[any](fields, path...) != nil {
			paths = append(paths, path)
		}
	}
	return paths
}

// Suspension returns the field that suspends a sync, and the value with which it does.
func Suspension(resource string) (path []string, value any) {
	if path := controllers[resource].automation; path != nil {
		return path, nil
	}
	return []string{"spec", "suspend"}, true
}

// Patch returns the merge patch that gives a field a value.
func Patch(path []string, value any) string {
	for _, name := range slices.Backward(path) {
		value = map[string]any{name: value}
	}
	text, _ := json.Marshal(value) // it was decoded from JSON
	return string(text)
}

// Enforces reports whether a running sync takes back changes without a new commit, and whether it then also deletes objects.
func Enforces(resource string, fields map[string]any) (heals, prunes bool) {
	if enforces := controllers[resource].enforces; enforces != nil {
		return enforces(nested.Map(fields, "spec"))
	}
	return false, false
}

// Dropped reports whether the last run of a sync no longer had an object in its repository.
func Dropped(resource string, sync, applied map[string]any) bool {
	lists := controllers[resource].lists
	return lists != nil && !lists(nested.Map(sync, "status"), applied)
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
	policies := []string{
		"syncPolicy", "revisionHistoryLimit", "info", "suspend", "interval", "timeout", "prune", "driftDetection",
		"retryInterval", "wait", "healthChecks", "healthCheckExprs", "dependsOn", "maxHistory",
	}
	for _, name := range policies {
		delete(spec, name)
		delete(nested.Map(spec, "template", "spec"), name)
	}
	return spec
}

// Interval returns the pause between two runs of a sync or source; 0 if it names none.
func Interval(fields map[string]any) time.Duration {
	interval, _ := time.ParseDuration(nested.String(fields, "spec", "interval"))
	return interval
}

// FluxSources is the API group of Flux's repositories.
const FluxSources = "source.toolkit.fluxcd.io"

// SourceOf returns the object from which Flux reads the manifests or the chart, or zero.
func SourceOf(fields map[string]any) Link {
	for _, path := range [][]string{{"sourceRef"}, {"chartRef"}, {"chart", "spec", "sourceRef"}} {
		if ref := nested.Map(nested.Map(fields, "spec"), path...); ref != nil {
			plural := strings.Replace(strings.ToLower(nested.String(ref, "kind"))+"s", "repositorys", "repositories", 1)
			namespace := cmp.Or(nested.String(ref, "namespace"), nested.String(fields, "metadata", "namespace"))
			return Link{plural + "." + FluxSources, namespace, nested.String(ref, "name")}
		}
	}
	return Link{}
}

// InputsOf returns the source of a sync, and the ConfigMaps and Secrets from which Flux takes its values.
func InputsOf(fields map[string]any) (links []Link) {
	if source := SourceOf(fields); source.Name != "" {
		links = append(links, source)
	}
	namespace, spec := nested.String(fields, "metadata", "namespace"), fields["spec"]
	for _, ref := range slices.Concat(nested.List(spec, "valuesFrom"), nested.List(spec, "postBuild", "substituteFrom")) {
		links = append(links, Link{strings.ToLower(nested.String(ref, "kind")) + "s", namespace, nested.String(ref, "name")})
	}
	return links
}

// Fetched returns the commit that a source offers to its syncs, abbreviated as in Progress.
func Fetched(source map[string]any) string {
	return commitHash.ReplaceAllString(nested.String(source, "status", "artifact", "revision"), "$1")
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
	if progress := controllers[resource].progress; progress != nil {
		p = progress(fields)
	}
	p.Commit = commitHash.ReplaceAllString(p.Commit, "$1")
	return p
}
