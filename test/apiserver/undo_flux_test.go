package apiserver

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// site is an incident whose namespace has the syncs of testdata/undo/flux.sh.
type site struct {
	incident
	controllers *[]*harness.Process
	certManager *deployed
	original    string // the output of keys
	resumption  string // the commands with which its user resumes the syncs
}

// TestUndoFlux plays incidents beside Flux's real kustomize and helm controllers, and cert-manager. Each must end with the original
// keys, password and volume: for a minute after the rescue, and after the repository is fixed and the syncs are resumed.
func TestUndoFlux(t *testing.T) {
	tier.Scheduled(t, "flux")
	i := startWithDisks(t, "cert-manager")
	i.run(`put kubectl '{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: kubernetes.io/host-path, reclaimPolicy: Retain,
			metadata: {name: kept, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}'; k delete storageclass/disks
		k create deploy cert-manager --image=cert-manager; refuse_late_certificates`)
	i.defineCertManager()
	i.defineFlux()
	i.imitateSources()
	certManager := &deployed{incident: i}
	certManager.start()
	controllers := i.startFlux()
	var sites []*site
	for _, tt := range []struct {
		name string
		play func(*site)
	}{
		// These affect the whole cluster, and so also the earlier sites.
		{"release-crd", (*site).releaseDefinition}, {"certificate-crds", (*site).certificateDefinitions}, {"no-flux", (*site).uninstallFlux},

		{"dropped", (*site).dropped}, {"ca-secret", (*site).deletedKey}, {"patched-path", (*site).patchedPath},
		{"committed-path", (*site).committedPath}, {"deleted-sync", (*site).deletedSync}, {"renamed-sync", (*site).renamedSync},
		{"renamed-release", (*site).renamedRelease}, {"bad-values", (*site).badValues}, {"namespace", (*site).deletedNamespace},
	} {
		t.Run(tt.name, func(sub *testing.T) {
			s := &site{
				incident: incident{i.cluster, sub, tt.name}, controllers: &controllers, certManager: certManager, resumption: "resume",
			}
			s.run("k create ns $NS; bootstrap")
			s.await("settled && app is pvc/db status.phase Bound")
			s.original = s.run("app k create secret generic handmade --from-literal=key=$RANDOM >/dev/null; keys")
			tt.play(s)
			s.wantOriginal()
			s.t, sites = t, append(sites, s)
		})
		if len(controllers) == 0 { // a subtest would stop them when it ends
			controllers = i.startFlux()
		}
	}
	for end := time.Now().Add(time.Minute); time.Now().Before(end) && !t.Failed(); time.Sleep(5 * time.Second) { // nothing must happen
		for _, s := range sites {
			s.wantOriginal()
		}
	}
	for _, s := range sites {
		s.run("fix")
		s.await(`is gitrepository/fleet status.artifact.revision main@sha1:$(repo rev-parse HEAD)`)
		s.run(s.resumption)
	}
	for _, s := range sites {
		s.await("settled")
		s.wantOriginal()
	}
}

func (i incident) defineFlux() {
	list := exec.Command("go", "list", "-f", "{{.Dir}}", "tool")
	list.Dir = "../tools/flux"
	dirs, err := list.Output()
	testaid.Must(i.t, err)
	for dir := range strings.Lines(string(dirs)) {
		i.kubectl(i.t, "", "create", "-f", strings.TrimSpace(dir)+"/config/crd/bases")
	}
	i.run(`export GROUP=source.toolkit.fluxcd.io; for kind in Bucket HelmChart ExternalArtifact; do define $kind; done
		PLURAL=gitrepositories define GitRepository; PLURAL=ocirepositories define OCIRepository`)
	i.await("k get kustomizations,helmreleases,gitrepositories,ocirepositories")
}

func (i incident) startFlux() (all []*harness.Process) {
	dir := os.Getenv("KEELSON_FLUX_BIN")
	if dir == "" {
		i.t.Fatal("KEELSON_FLUX_BIN is not set: run make test-flux")
	}
	for _, name := range []string{"kustomize-controller", "helm-controller"} {
		p := harness.StartProcess(i.t, i.dir, name, "env", "HOME="+i.dir, "TMPDIR="+i.dir, "KUBECONFIG="+i.kubeconfig,
			filepath.Join(dir, name), "--metrics-addr=0", "--health-addr="+harness.FreeAddress(i.t),
			"--requeue-dependency=2s", "--max-retry-delay=5s")
		all = append(all, p)
		i.t.Cleanup(func() {
			if i.t.Failed() {
				i.t.Logf("end of the log of %s:\n%s", name, p.LogTail(10))
			}
		})
	}
	return all
}

// deployed is the process of the Deployment cert-manager. No kubelet runs, so the test stops and starts it.
type deployed struct {
	incident
	process *harness.Process
}

func (d *deployed) start() {
	d.process = d.startCertManager(ownedSecrets)
}

func (s *site) wantOriginal() {
	s.t.Helper()
	if got := s.run("keys"); got != s.original {
		s.t.Errorf("%s has\n%s\nwant\n%s", s.namespace, got, s.original)
	}
}

// rescue takes the next steps of a dry run, or if there are none, the undo itself.
func (s *site) rescue(undo string, says ...string) string {
	s.t.Helper()
	plan := s.run(undo + " --dry-run")
	if !strings.Contains(plan, "Next steps:") {
		return s.run(undo, says...)
	}
	return s.follow(strings.ReplaceAll(plan, " --dry-run", ""), says...)
}

// operation returns the undo of the first row that has a text.
func (s *site) operation(since, text string) string {
	s.t.Helper()
	rows := s.run("keelson log -A --operations" + since)
	row := regexp.MustCompile(`(?m)^(\d+) .*` + text).FindStringSubmatch(rows)
	if row == nil {
		s.t.Fatalf("no row has %q:\n%s", text, rows)
	}
	return "keelson undo -A --yes --operation=" + row[1]
}

// resumesAsPrinted checks that a sync has returned suspended, and notes the command for later.
func (s *site) resumesAsPrinted(out string) {
	s.t.Helper()
	s.run("is kustomization/team spec.suspend true")
	printed := regexp.MustCompile(`kubectl .*/team .*"suspend":(null|false).*`).FindString(out)
	if printed == "" {
		s.t.Fatalf("no command resumes the sync:\n%s", out)
	}
	s.resumption = printed + `
		edit kubectl kustomization/root 'spec: {suspend: null}'; app edit kubectl helmrelease/db 'spec: {suspend: null}'`
}

func (s *site) releaseDefinition() {
	s.run("k delete crd/helmreleases.helm.toolkit.fluxcd.io")
	s.await("app gone secret/db pvc/db")
	s.run("keelson undelete crd/helmreleases.helm.toolkit.fluxcd.io --apply", "secret/db -n "+s.namespace+"-app: created")
	s.await("settled")
}

// certificateDefinitions holds the definition for a while: once it is gone, the garbage collector cannot look up the Secrets' owners.
func (s *site) certificateDefinitions() {
	const certificates, requests = "crd/certificates.cert-manager.io", "k delete crd/certificaterequests.cert-manager.io"
	for _, tt := range []struct {
		mistake, rescue string
		uninstalls      bool
	}{
		{mistake: requests},
		{mistake: "NS=cert-manager k delete deploy/cert-manager; " + requests, uninstalls: true},
		{mistake: "true", rescue: "keelson undelete --apply " + certificates},
	} {
		s.run("edit kubectl " + certificates + " 'metadata: {finalizers: [keelson.test/hold]}'")
		undo := s.undoAll()
		if tt.uninstalls {
			s.certManager.process.Kill()
		}
		s.run(tt.mistake + "; k delete --wait=false " + certificates)
		s.await(`[ -z "$(kubectl get secrets -A -o name | grep -E '/(ca|web)$')" ]`)
		s.run("edit kubectl " + certificates + " 'metadata: {finalizers: null}'")
		s.await("gone " + certificates)
		if tt.rescue == "" {
			s.run(undo)
		} else {
			s.run(tt.rescue, "~cannot return")
		}
		if tt.uninstalls {
			s.run("NS=cert-manager k get deploy/cert-manager")
			s.certManager.start()
		}
		s.await("settled")
		s.wantOriginal()
	}
}

// uninstallFlux does what flux uninstall does, which leaves the applications running.
func (s *site) uninstallFlux() {
	undo := s.undoAll()
	for _, p := range *s.controllers {
		p.Kill()
	}
	*s.controllers = nil
	s.run(`kubectl get kustomizations,helmreleases -A \
			-o jsonpath='{range .items[*]}{.metadata.namespace} {.kind}/{.metadata.name}{"\n"}{end}' |
			while read -r namespace sync; do NS=$namespace edit flux $sync 'metadata: {finalizers: null}'; done
		kubectl delete $(kubectl get crds -o name | grep toolkit.fluxcd.io)`)
	s.run(undo, "~returns suspended")
}

// dropped removes a Kustomization, and moves its namespace to a directory that nothing applies.
func (s *site) dropped() {
	undo := s.undoAll()
	s.run("repo rm -q cluster/team.yaml team/namespace.yaml; push")
	s.await("gone kustomization/team && gone ns/$APP")
	s.resumesAsPrinted(s.rescue(undo, "returns suspended"))
}

func (s *site) deletedKey() {
	undo, since := s.undo(), s.since()
	s.run("app k delete secret/ca")
	s.await("app is certificate/ca status.revision 2 && app gone certificaterequest/ca-1")
	s.run("keelson log -n $APP --operations"+since, "deleted secret "+s.namespace+"-app/ca", "~/ca-")
	s.rescue(strings.Replace(undo, "$NS", "$APP", 1))
}

func (s *site) patchedPath() {
	s.run("edit flux kustomization/root 'spec: {suspend: true}'") // it would correct the path
	since := s.since()
	s.run("edit kubectl-edit kustomization/team 'spec: {path: ./bare}'")
	s.await("app gone secret/ca secret/web secret/db pvc/db helmrelease/db")
	s.run(s.operation(since, "./bare"), "recreate  secret/ca")
	s.await("settled")
}

func (s *site) committedPath() {
	undo := s.undoAll()
	s.run(`file cluster/team.yaml "$(kustomization team ./bare)"; push`)
	s.await("app gone secret/ca secret/web secret/db pvc/db helmrelease/db")
	s.rescue(undo)
}

// deletedSync is the harmless twin of dropped: the repository has not changed.
func (s *site) deletedSync() {
	since := s.since()
	s.run("k delete kustomization/root")
	s.await("gone kustomization/team && gone ns/$APP")
	s.run(s.operation(since, "deleted kustomization"), "~returns suspended")
	s.await("settled")
}

// renamedSync gives the new Kustomization nothing to apply, so that it does not race with the pruning by the old one.
func (s *site) renamedSync() {
	undo := s.undoAll()
	s.run(`file cluster/team.yaml "$(kustomization crew ./missing)"; push`)
	s.await("gone kustomization/team && gone ns/$APP")
	s.resumesAsPrinted(s.rescue(undo, "returns suspended"))
}

func (s *site) renamedRelease() {
	undo := s.undoAll()
	s.run("release 'releaseName: orders'; push")
	s.await("app gone secret/db pvc/db && app is pvc/orders status.phase Bound && app ready helmrelease/db")
	s.rescue(undo)
}

func (s *site) badValues() {
	undo := s.undoAll()
	s.run("release 'values: {external: true}'; push")
	s.await("app gone secret/db pvc/db && app ready helmrelease/db")
	s.rescue(undo)
}

func (s *site) deletedNamespace() {
	s.run("edit flux kustomization/team 'spec: {suspend: true}'") // it would be faster than any person
	for _, tt := range []struct{ object, gone string }{{"certificate/ca -n $APP", "secret/ca"}, {"ns/$APP", "ns/$APP"}} {
		s.run("kubectl delete " + tt.object)
		s.await("app gone " + tt.gone)
		s.run("keelson undelete --apply "+tt.object, "~NOT RESTORED")
		s.await("app ready helmrelease/db")
		s.wantOriginal()
	}
	undo := s.undoAll()
	s.run("kubectl delete ns/$APP")
	s.run(undo)
}
