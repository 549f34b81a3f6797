package inspect_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestReadingNamesTheVariable(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("configmaps/shop/app", "v1", "ConfigMap", "", "")
	note := "KEELSON_FROM selects the source " + s.Endpoint
	for args, want := range map[string]int{"get cm": 1, "log": 1, "diff": 1, "top": 1, "undelete cm": 1, "get cm --from=" + s.Endpoint: 0} {
		if _, stderr, _ := clitest.Run(t, []string{"KEELSON_FROM=" + s.Endpoint}, strings.Fields(args)...); strings.Count(stderr, note) != want {
			t.Errorf("%s: want %d notes:\n%s", args, want, stderr)
		}
	}
}

func TestHelpNamesRetainedHistory(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"diff", "top"} {
		help := strings.Join(strings.Fields(clitest.MustRun(t, command, "--help")), " ")
		if strings.Count(help, "last compaction") != strings.Count(help, "last compaction, or the start of the retained history") {
			t.Errorf("%s:\n%s", command, help)
		}
	}
}

func TestUnreadableObjectsAreReported(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const key = "/registry/configmaps/shop/app"
	s.Set(key, "k8s:enc:aescbc:v1:key1:\x01\x02")
	for _, args := range []string{"cm/app", "cm -o yaml", "cm -o json"} {
		clitest.Prints(t, clitest.ExitOK, "get -n shop "+args+" --from="+s.Endpoint, "warning: 1 objects cannot be read, such as configmap/app -n shop: encrypted")
	}
	s.Remove(key)
	clitest.Prints(t, clitest.ExitFailed, "undelete cm"+applyFlagsFor(t, s), "configmap/app -n shop: failed: encrypted", "1 failed")
}

// TestUndeleteDoesNotTrustBackups: a backup does not know what exists now.
func TestUndeleteDoesNotTrustBackups(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/deployments/shop/web", "apps/v1", "Deployment", `"uid":"u",`, "")
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", `"ownerReferences":[{"apiVersion":"apps/v1","kind":"Deployment","name":"web","uid":"u"}],`, "")
	s.Object("/registry/persistentvolumes/disk", "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"bank","name":"data"}}`)
	s.Object("/registry/persistentvolumeclaims/shop/data", "v1", "PersistentVolumeClaim", "", `,"spec":{"volumeName":"disk"}`)
	from := " -n shop --from=" + s.Save(t.TempDir(), 5, 6)
	clitest.Prints(t, clitest.ExitOK, "undelete cm/app"+from, "without references to their owners; kubectl replace removes these links")
	clitest.Prints(t, clitest.ExitOK, "undelete pvc/data"+from, "belongs to claim bank/data in this source, but may have changed since")
}

func TestUndeleteExplainsWhatIsMissing(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/namespaces/shop", "v1", "Namespace", "", "")
	s.Deleted("jobs/shop/pay", "batch/v1", "Job", "", `,"status":{"conditions":[{"type":"Complete","status":"True"}]}`)
	s.Deleted("configmaps/shop/kube-root-ca.crt", "v1", "ConfigMap", "", "")
	s.Remove("/registry/namespaces/shop")
	s.Undeletes("ns/shop", "shop", clitest.ExitOK, "1 Job (finished)", "any of: earlier,finished")
	s.Undeletes("ns/shop --include=earlier", "shop", clitest.ExitOK, "1 Job (finished)", "1 ConfigMap (recreated by controllers)")
	s.Undeletes("ns/shop --include=earlier,finished", "shop pay", clitest.ExitOK)
	for _, args := range []string{"ns/shop", "ns/shop --revision=3", "jobs -n shop"} {
		s.Undeletes(args+" -l a=b", "", clitest.ExitFailed, "but none matches the label selector")
	}
}

// TestUndeleteAdviceOutlastsApply: the advised revision stays right when the object is restored and deleted once more.
func TestUndeleteAdviceOutlastsApply(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace, late = "/registry/namespaces/shop", "first delete the object that this run has created"
	s.Object(namespace, "v1", "Namespace", "", "")
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", `,"data":{"a":"old"}`)
	s.Remove(namespace)
	s.Remove("/registry/configmaps/shop/app")
	s.Object(namespace, "v1", "Namespace", "", "")
	s.Deleted("configmaps/shop/app", "v1", "ConfigMap", "", `,"data":{"a":"new"}`) // 7 and 8
	s.Undeletes("ns/shop", "app", clitest.ExitOK, "for the newer one, undelete it by name with --revision=7")
	clitest.Prints(t, clitest.ExitFailed, "undelete ns/shop"+applyFlagsFor(t, s), late) // this API server serves no namespaces
	clitest.Prints(t, clitest.ExitOK, "undelete cm/app"+applyFlagsFor(t, s), late)
	if out := clitest.Prints(t, clitest.ExitOK, "undelete cm/app --dry-run"+applyFlagsFor(t, s)); strings.Contains(out, late) {
		t.Errorf("a dry run has created nothing:\n%s", out)
	}
	s.Deleted("configmaps/shop/app", "v1", "ConfigMap", "", `,"data":{"a":"old"}`)
	clitest.Prints(t, clitest.ExitOK, "undelete cm/app -n shop --revision=7 --from="+s.Endpoint, "a: new")
}

// TestUndeleteAdvisesStoredRevisions: the revision that wrote a version may be compacted, or lie between two backups.
func TestUndeleteAdvisesStoredRevisions(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	const app, volume = "/registry/configmaps/shop/app", "/registry/persistentvolumes/disk"
	s.Object(volume, "v1", "PersistentVolume", "", `,"spec":{}`)
	s.Save(dir, 2, 6)
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"old"}`)
	s.Object(volume, "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"data","uid":"u"}}`)
	s.Set("/other", "") // 5
	_, err := s.Compact(t.Context(), 5)
	testaid.Must(t, err)
	s.Remove(app)
	s.Deleted("configmaps/shop/app", "v1", "ConfigMap", "", "")
	s.Save(dir, 8, 12)
	clitest.Prints(t, clitest.ExitOK, "undelete cm/app -n shop --from="+dir, "by name with --revision=5")
	clitest.Prints(t, clitest.ExitOK, "undelete cm/app -n shop --revision=5 --from="+dir, "a: old")
	clitest.Prints(t, clitest.ExitFailed, "undelete pv/disk --revision=2 --from="+dir, "by name with --revision=8")
	clitest.Prints(t, clitest.ExitOK, "undelete pv/disk --revision=8 --from="+dir, "name: data")
	s.Object(volume, "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"data","uid":"v"}}`)
	clitest.Prints(t, clitest.ExitFailed, "undelete pv/disk --revision=5 --from="+s.Endpoint, "keelson get --revision=5")
}

func TestApplyAgainWhileClaimBinds(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("persistentvolumeclaims/shop/data", "v1", "PersistentVolumeClaim", "", `,"spec":{"volumeName":"disk"}`)
	const reserved = "is pending, and its former volume disk is reserved for it"
	for uid, want := range map[string]string{"": reserved, "new": reserved, "other": "does not use its former volume disk"} {
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { // one answer for discovery, claim and volume
			fmt.Fprintf(w, `{"resources":[{"name":"persistentvolumeclaims","kind":"PersistentVolumeClaim","namespaced":true}],"metadata":{"uid":"new"},
				"status":{"phase":"Pending"},"spec":{"claimRef":{"namespace":"shop","name":"data","uid":%q}}}`, uid)
		}))
		t.Cleanup(api.Close)
		file := filepath.Join(t.TempDir(), "kubeconfig")
		testaid.Must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
		clitest.Prints(t, clitest.ExitOK, "undelete pvc/data -n shop --apply --kubeconfig="+file+" --from="+s.Endpoint, want)
	}
}
