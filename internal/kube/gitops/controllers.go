package gitops

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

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

	issuer *Issuer // for an object whose controller generates a key, even without owning its Secret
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

	"certificates.cert-manager.io": {issuer: &Issuer{
		Name: "cert-manager", APIVersion: "cert-manager.io/v1", Kind: "Certificate", RequestKind: "CertificateRequest", Condition: "Issuing",
		output: "secretName", issuedFor: "cert-manager.io/certificate-name", temporary: "cert-manager.io/next-private-key",
		revision: "cert-manager.io/certificate-revision", answer: "tls.crt",
		work: []string{"nextPrivateKeySecretName"}, scheduled: []string{"Renewing", "Expired", "ManuallyTriggered"},
	}},
}

// ControllerOf returns the row of a resource.
func ControllerOf(resource string) Controller { return controllers[resource] }

// Knows reports whether a resource has a row.
func Knows(resource string) bool {
	_, known := controllers[resource]
	return known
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
