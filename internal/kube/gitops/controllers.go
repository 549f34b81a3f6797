package gitops

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// The resources whose controllers apply other objects.
const (
	Applications    = "applications.argoproj.io"
	ApplicationSets = "applicationsets.argoproj.io"
	Kustomizations  = "kustomizations.kustomize.toolkit.fluxcd.io"
	HelmReleases    = "helmreleases.helm.toolkit.fluxcd.io"
	HelmCharts      = "helmcharts.helm.cattle.io"
	Addons          = "addons.k3s.cattle.io"
)

// Controller has the facts about the controller of one resource. The zero value is an unknown one. Its functions may be nil.
type Controller struct {
	Name     string         // for people
	Program  string         // in the log, if the objects mark their runs
	workload *regexp.Regexp // people scale it to zero to stop all its work

	// For a sync:
	applies    bool
	automation []string // the policy without which it runs only on request; otherwise spec.suspend stops it
	release    func(self Link, spec map[string]any) []Link
	enforces   func(spec map[string]any) (heals, prunes bool)
	progress   func(fields map[string]any) Progress
	lists      func(status, applied map[string]any) bool

	// For an object whose controller generates a Secret, even without owning it:
	output string // the field of its spec that names the Secret

	// For the requests from which a controller fills Secrets:
	request   string // their GROUP/KIND
	issues    string // the annotation, on both, that says for which object
	key       string // the entry that it replaces unless that matches its newest request
	temporary string // the label of the Secrets that it needs only until a request is answered
}

// controllers has what keelson knows about particular controllers, by resource.
var controllers = map[string]Controller{
	Applications: {
		Name: "Argo CD", Program: "argocd", workload: regexp.MustCompile(`argo-?cd-application-controller$`),
		applies: true, automation: []string{"spec", "syncPolicy", "automated"},
		enforces: applicationEnforces, progress: applicationProgress, lists: applicationLists,
	},
	ApplicationSets: {
		workload: regexp.MustCompile(`argo-?cd-applicationset-controller$`),
		applies:  true, automation: []string{"spec", "template", "spec", "syncPolicy", "automated"},
	},
	Kustomizations: {
		Name: "Flux", Program: "flux", workload: regexp.MustCompile(`^kustomize-controller$`),
		applies: true, progress: kustomizationProgress, lists: kustomizationLists,
		enforces: func(map[string]any) (bool, bool) { return true, false }, // it prunes only what its previous run has applied
	},
	HelmReleases: {
		Name: "Flux", workload: regexp.MustCompile(`^helm-controller$`), applies: true, release: fluxRelease,
		enforces: func(spec map[string]any) (bool, bool) {
			return nested.String(spec, "driftDetection", "mode") == "enabled", false
		},
	},
	HelmCharts: {applies: true, release: k3sRelease},
	Addons:     {applies: true},

	"certificates.cert-manager.io": {output: "secretName"},
	"certificaterequests.cert-manager.io": {
		Name: "cert-manager", request: "cert-manager.io/CertificateRequest",
		issues: "cert-manager.io/certificate-name", key: "tls.key", temporary: "cert-manager.io/next-private-key",
	},
}

// ControllerOf returns the row of a resource.
func ControllerOf(resource string) Controller { return controllers[resource] }

// OutputOf returns the name of the Secret that an object's controller generates for it, or "".
func OutputOf(resource string, fields map[string]any) string {
	if field := controllers[resource].output; field != "" {
		return nested.String(fields, "spec", field)
	}
	return ""
}

// IsTemporary reports whether a Secret's controller deletes it by itself, once it has stored the values elsewhere.
func IsTemporary(secret map[string]any) bool {
	for _, c := range controllers {
		if c.temporary != "" && model.Mark(secret, c.temporary) == "true" && model.IsOwned(secret) {
			return true
		}
	}
	return false
}

// IsRequest reports whether a controller fills Secrets from objects of a GROUP/KIND.
func IsRequest(kind string) bool {
	for _, c := range controllers {
		if c.request == kind {
			return true
		}
	}
	return false
}

// RequestsFor returns the resource of the requests from which a controller has filled a Secret, or "".
func RequestsFor(secret map[string]any) string {
	for resource, c := range controllers {
		if c.issues != "" && model.Mark(secret, c.issues) != "" {
			return resource
		}
	}
	return ""
}

// Rejects reports whether a newer request makes the controller replace the key in an earlier version of a Secret. now may be nil.
func (c Controller) Rejects(request, earlier, now map[string]any) bool {
	sameKey := nested.String(earlier, "data", c.key) == nested.String(now, "data", c.key)
	return !sameKey && model.Mark(request, c.issues) == model.Mark(earlier, c.issues)
}

func applicationEnforces(spec map[string]any) (heals, prunes bool) {
	automated := nested.Map(spec, "syncPolicy", "automated")
	heals = automated["selfHeal"] == true
	return heals, heals && automated["prune"] == true
}

func applicationProgress(fields map[string]any) (p Progress) {
	p.Running, p.Namespace = fields["operation"] != nil, nested.String(fields, "spec", "destination", "namespace")
	run := nested.Map(fields, "status", "operationState", "syncResult")
	if p.Running {
		run = nested.Map(fields, "operation", "sync")
	}
	var commits []string // of several sources
	for _, commit := range nested.List(run, "revisions") {
		commits = append(commits, nested.String(commit))
	}
	p.Commit = cmp.Or(strings.Join(slices.Compact(commits), ","), nested.String(run, "revision"))
	return p
}

func applicationLists(status, applied map[string]any) bool {
	return slices.ContainsFunc(nested.List(status, "resources"), func(entry any) bool {
		same := nested.String(entry, "kind") == applied["kind"] && nested.String(entry, "name") == nested.String(applied, "metadata", "name")
		return same && !nested.Get[bool](entry, "requiresPruning")
	})
}

func kustomizationProgress(fields map[string]any) (p Progress) {
	status := nested.Map(fields, "status")
	p.Commit = cmp.Or(nested.String(status, "lastAttemptedRevision"), nested.String(status, "lastAppliedRevision"))
	p.Running = p.Commit != nested.String(status, "lastAppliedRevision") ||
		slices.ContainsFunc(nested.List(status, "conditions"), func(c any) bool {
			return nested.String(c, "type") == "Reconciling" && nested.String(c, "status") == "True"
		})
	return p
}

func kustomizationLists(status, applied map[string]any) bool {
	group, _, _ := strings.Cut(nested.String(applied, "apiVersion"), "/")
	metadata := nested.Map(applied, "metadata")
	id := nested.String(metadata, "namespace") + "_" + nested.String(metadata, "name") + "_" + group + "_" + nested.String(applied, "kind")
	return slices.ContainsFunc(nested.List(status, "inventory", "entries"), func(entry any) bool { return nested.String(entry, "id") == id })
}

func fluxRelease(self Link, spec map[string]any) []Link {
	target := nested.String(spec, "targetNamespace")
	name := cmp.Or(nested.String(spec, "releaseName"), strings.TrimPrefix(target+"-"+self.Name, "-"))
	records := cmp.Or(nested.String(spec, "storageNamespace"), self.Namespace)
	return []Link{{releases, cmp.Or(target, self.Namespace), name}, {releases, records, name}}
}

func k3sRelease(self Link, spec map[string]any) []Link {
	return []Link{{releases, cmp.Or(nested.String(spec, "targetNamespace"), self.Namespace), self.Name}}
}
