package inspect_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestUndeleteClaimWithoutItsVolume(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const matched, provisioned = `,"pv.kubernetes.io/bound-by-controller":"yes"`, `,"volume.kubernetes.io/storage-provisioner":"csi"`
	for name, tt := range map[string]struct{ annotations, spec, note string }{
		"pinned":  {"", "", "stays pending until the volume"},
		"static":  {matched, "", "binds that one instead"},
		"dynamic": {provisioned, "", "gets a new, empty volume: volume v is gone; if a free volume matches"},
		"cloned":  {matched + provisioned, `,"dataSource":{"name":"old"}`, "the content of its data source old"},
	} {
		key := "/registry/persistentvolumeclaims/shop/" + name
		s.Object(key, "v1", "PersistentVolumeClaim", `"annotations":{"pv.kubernetes.io/bind-completed":"yes"`+tt.annotations+"},", `,"spec":{"volumeName":"v"`+tt.spec+"}")
		s.Remove(key)
		if out := s.Undeletes("-n shop pvc/"+name, name, clitest.ExitOK, tt.note); strings.Contains(out, "volumeName") != (name == "pinned") {
			t.Errorf("%s: got\n%s", name, out)
		}
	}
	s.Object("/registry/persistentvolumes/v", "v1", "PersistentVolume", "",
		`,"spec":{"persistentVolumeReclaimPolicy":"Delete","claimRef":{"namespace":"shop","name":"static","uid":"u"}},"status":{"phase":"Failed"}`)
	s.Undeletes("-n shop pvc/static", "static", clitest.ExitOK, "set its reclaim policy to Retain at once")
	s.Object("/registry/persistentvolumes/v", "v1", "PersistentVolume", "",
		`,"spec":{"persistentVolumeReclaimPolicy":"Retain","claimRef":{"namespace":"shop","name":"static","uid":"u"}},"status":{"phase":"Failed"}`)
	s.Undeletes("-n shop pvc/static", "static", clitest.ExitOK, `"value":"Failed"`)
	for _, spec := range []string{`"Delete"`, `"Retain"`, `"Recycle","claimRef":{"namespace":"shop","name":"static"}`} {
		s.Object("/registry/persistentvolumes/v", "v1", "PersistentVolume", "", `,"spec":{"persistentVolumeReclaimPolicy":`+spec+"}")
		s.Undeletes("-n shop pvc/static", "static", clitest.ExitOK, "claim static may not get its data back: volume v is free")
	}
}

func TestUndeleteSaysWhereElseToLook(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("configmaps/shop/app", "v1", "ConfigMap", "", "")
	s.Undeletes("cm", "", clitest.ExitFailed, "to search namespaces other than default, use -n or -A")
	s.Undeletes("cm -A", "app", clitest.ExitOK)
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	_, err := s.Compact(t.Context(), 4)
	testaid.Must(t, err)
	s.Undeletes("cm/app -n shop", "", clitest.ExitFailed, "if it has replaced an object that was deleted by revision 4, a backup may have that one")
}

func TestUndeleteUnfinishedCronRun(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/jobs/shop/a", "batch/v1", "Job", `"ownerReferences":[{"apiVersion":"batch/v1","kind":"CronJob","controller":true}],`, "")
	s.Remove("/registry/jobs/shop/a")
	s.Undeletes("-n shop job/a", "", clitest.ExitFailed, "only its next scheduled run", "any of: controlled")
	s.Undeletes("-n shop job/a --include=controlled", "a", clitest.ExitOK)
}

func TestMaskedSecretWithoutDataIsInvalid(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/secrets/shop/a", "v1", "Secret", `"annotations":{"a":"b"},`, "")
	s.Remove("/registry/secrets/shop/a")
	for flag, invalid := range map[string]bool{"": true, "--show-secrets": false} {
		if out := s.Undeletes("-n shop secret/a "+flag, "a", clitest.ExitOK); strings.Contains(out, "\ndata:\n  needs-show-secrets: '***'") != invalid {
			t.Errorf("%q: got\n%s", flag, out)
		}
	}
}

func TestDiffOfMissingObject(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", "")
	s.Remove("/registry/configmaps/shop/a")
	diff := "diff -n shop --from=" + s.Endpoint
	clitest.Prints(t, clitest.ExitUsage, diff+" deploy/typo", `not found on either side: deployments.apps "typo"`)
	clitest.Prints(t, clitest.ExitOK, diff+" deploy")
	clitest.Prints(t, clitest.ExitFailed, diff+" cm/a --revision=2")
	clitest.Prints(t, clitest.ExitFailed, diff+" cm/a --to-revision=2")
}

// TestApplyOnLaggingServer uses an API server that serves no beta version, and whose account
// "default" appears only at the second look.
func TestApplyOnLaggingServer(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const token, account = `,"type":"kubernetes.io/service-account-token"`, `"annotations":{"kubernetes.io/service-account.name":%q},`
	keys := []string{"/registry/secrets/shop/ci", "/registry/secrets/shop/stray", "/registry/devicetaintrules/gpu"}
	s.Object(keys[0], "v1", "Secret", fmt.Sprintf(account, "default"), token)
	s.Object(keys[1], "v1", "Secret", fmt.Sprintf(account, "gone"), token)
	s.Object(keys[2], "resource.k8s.io/v1beta2", "DeviceTaintRule", "", "")
	for _, key := range keys {
		s.Remove(key)
	}
	var mu sync.Mutex
	looks := 0
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		body, _ := io.ReadAll(r.Body)
		switch path := r.URL.Path; {
		case r.Method == http.MethodPost:
			if looks < 2 || strings.Contains(string(body), "beta") {
				t.Errorf("after %d looks at the account, %s got %s", looks, path, body)
			}
		case strings.HasSuffix(path, "/serviceaccounts/default"):
			if looks++; looks < 2 {
				w.WriteHeader(http.StatusNotFound)
			}
		case path != "/api" && !strings.HasSuffix(path, "/v1"):
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, `{"resources":[{"name":"secrets","kind":"Secret","namespaced":true},{"name":"devicetaintrules","kind":"DeviceTaintRule"}]}`)
	}))
	defer api.Close()
	file := t.TempDir() + "/config"
	testaid.Must(t, os.WriteFile(file, []byte("current-context: x\ncontexts: [{name: x, context: {cluster: c}}]\nclusters: [{name: c, cluster: {server: '"+api.URL+"'}}]\n"), 0o600))
	clitest.Prints(t, clitest.ExitFailed, "undelete -n shop secret/ci secret/stray devicetaintrule/gpu --apply --kubeconfig="+file+" --from="+s.Endpoint,
		"secret/ci -n shop: created", "its ServiceAccount gone does not exist", "gpu: created")
}
