package cmd

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
)

func TestUndeleteClaimWithoutItsVolume(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const matched, provisioned = `,"pv.kubernetes.io/bound-by-controller":"yes"`, `,"volume.kubernetes.io/storage-provisioner":"csi"`
	for name, tt := range map[string]struct{ annotations, spec, note string }{
		"pinned":  {"", "", "stays pending until the volume"},
		"static":  {matched, "", "binds that one instead"},
		"dynamic": {provisioned, "", "gets a new, empty volume: volume v is gone; if a free volume matches"},
		"cloned":  {matched + provisioned, `,"dataSource":{"name":"old"}`, "the content of its data source old"},
	} {
		key := "/registry/persistentvolumeclaims/shop/" + name
		s.object(key, "v1", "PersistentVolumeClaim", `"annotations":{"pv.kubernetes.io/bind-completed":"yes"`+tt.annotations+"},", `,"spec":{"volumeName":"v"`+tt.spec+"}")
		s.remove(key)
		if out := s.undeletes("-n shop pvc/"+name, name, exitOK, tt.note); strings.Contains(out, "volumeName") != (name == "pinned") {
			t.Errorf("%s: got\n%s", name, out)
		}
	}
	s.object("/registry/persistentvolumes/v", "v1", "PersistentVolume", "",
		`,"spec":{"persistentVolumeReclaimPolicy":"Delete","claimRef":{"namespace":"shop","name":"static","uid":"u"}},"status":{"phase":"Failed"}`)
	s.undeletes("-n shop pvc/static", "static", exitOK, "set its reclaim policy to Retain at once")
	s.object("/registry/persistentvolumes/v", "v1", "PersistentVolume", "",
		`,"spec":{"persistentVolumeReclaimPolicy":"Retain","claimRef":{"namespace":"shop","name":"static","uid":"u"}},"status":{"phase":"Failed"}`)
	s.undeletes("-n shop pvc/static", "static", exitOK, `"value":"Failed"`)
	for _, spec := range []string{`"Delete"`, `"Retain"`, `"Recycle","claimRef":{"namespace":"shop","name":"static"}`} {
		s.object("/registry/persistentvolumes/v", "v1", "PersistentVolume", "", `,"spec":{"persistentVolumeReclaimPolicy":`+spec+"}")
		s.undeletes("-n shop pvc/static", "static", exitOK, "claim static may not get its data back: volume v is free")
	}
}

func TestUndeleteSaysWhereElseToLook(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.deleted("configmaps/shop/app", "v1", "ConfigMap", "", "")
	s.undeletes("cm", "", exitFailed, "to search namespaces other than default, use -n or -A")
	s.undeletes("cm -A", "app", exitOK)
	s.object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	_, err := s.Compact(t.Context(), 4)
	must(t, err)
	s.undeletes("cm/app -n shop", "", exitFailed, "if it has replaced an object that was deleted by revision 4, a backup may have that one")
}

func TestUndeleteUnfinishedCronRun(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/jobs/shop/a", "batch/v1", "Job", `"ownerReferences":[{"apiVersion":"batch/v1","kind":"CronJob","controller":true}],`, "")
	s.remove("/registry/jobs/shop/a")
	s.undeletes("-n shop job/a", "", exitFailed, "only its next scheduled run", "any of: controlled")
	s.undeletes("-n shop job/a --include=controlled", "a", exitOK)
}

func TestMaskedSecretWithoutDataIsInvalid(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/secrets/shop/a", "v1", "Secret", `"annotations":{"a":"b"},`, "")
	s.remove("/registry/secrets/shop/a")
	for flag, invalid := range map[string]bool{"": true, "--show-secrets": false} {
		if out := s.undeletes("-n shop secret/a "+flag, "a", exitOK); strings.Contains(out, "\ndata:\n  needs-show-secrets: '***'") != invalid {
			t.Errorf("%q: got\n%s", flag, out)
		}
	}
}

func TestDiffOfMissingObject(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", "")
	s.remove("/registry/configmaps/shop/a")
	diff := "diff -n shop --from=" + s.endpoint
	prints(t, exitUsage, diff+" deploy/typo", `not found on either side: deployments.apps "typo"`)
	prints(t, exitOK, diff+" deploy")
	prints(t, exitFailed, diff+" cm/a --revision=2")
	prints(t, exitFailed, diff+" cm/a --to-revision=2")
}

// TestApplyOnLaggingServer uses an API server that serves no beta version, and whose account
// "default" appears only at the second look.
func TestApplyOnLaggingServer(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const token, account = `,"type":"kubernetes.io/service-account-token"`, `"annotations":{"kubernetes.io/service-account.name":%q},`
	keys := []string{"/registry/secrets/shop/ci", "/registry/secrets/shop/stray", "/registry/devicetaintrules/gpu"}
	s.object(keys[0], "v1", "Secret", fmt.Sprintf(account, "default"), token)
	s.object(keys[1], "v1", "Secret", fmt.Sprintf(account, "gone"), token)
	s.object(keys[2], "resource.k8s.io/v1beta2", "DeviceTaintRule", "", "")
	for _, key := range keys {
		s.remove(key)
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
	must(t, os.WriteFile(file, []byte("current-context: x\ncontexts: [{name: x, context: {cluster: c}}]\nclusters: [{name: c, cluster: {server: '"+api.URL+"'}}]\n"), 0o600))
	prints(t, exitFailed, "undelete -n shop secret/ci secret/stray devicetaintrule/gpu --apply --kubeconfig="+file+" --from="+s.endpoint,
		"secret/ci -n shop: created", "its ServiceAccount gone does not exist", "gpu: created")
}
