package cmd

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

const ownedByArgo = `"ownerReferences":[{"apiVersion":"test.io/v1","kind":"Ship","name":"argo","uid":"argo"}],`

func TestUndeleteUnreadableDependents(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	keys := []string{"/registry/secrets/shop/old", "/registry/test.io/ships/shop/argo", "/registry/deployments/shop/web", "/registry/secrets/shop/password"}
	s.put(keys[0], "k8s:enc:aescbc:v1:key:0123456789abcdef0123456789abcdef")
	s.object(keys[1], "test.io/v1", "Ship", `"uid":"argo",`, "") // 3
	s.object(keys[2], "apps/v1", "Deployment", `"uid":"web",`, "")
	s.put(keys[3], "k8s:enc:aescbc:v1:key:0123456789abcdef0123456789abcdef")
	for _, key := range keys {
		s.remove(key)
	}
	s.undeletes("/registry/test.io/ships/shop/argo", "argo", exitFailed, "1 objects cannot be read", "secret/password -n shop: encrypted", "--revision")
	s.undeletes("/registry/test.io/ships/shop/argo --revision=3", "argo", exitOK)
	s.undeletes("deploy/web -n shop", "web", exitOK, "1 unreadable objects, such as secret/password -n shop")
}

func TestUndeleteDependentsNotYetDeleted(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const ship, claim = "/registry/test.io/ships/shop/argo", "/registry/persistentvolumeclaims/shop/data"
	s.object(ship, "test.io/v1", "Ship", `"uid":"argo",`, "")
	s.object(claim, "v1", "PersistentVolumeClaim", `"uid":"data",`+ownedByArgo, "")
	s.remove(ship)
	s.undeletes(ship, "argo", exitOK, "1 PersistentVolumeClaim (their owners were deleted, but", "kubectl edit")
	s.object(claim, "v1", "PersistentVolumeClaim", `"uid":"data","deletionTimestamp":"2026-01-02T03:04:05Z",`+ownedByArgo, "")
	s.undeletes(ship, "argo", exitOK, "1 PersistentVolumeClaim (still being deleted")
	// Warnings precede the first request, which fails.
	api := httptest.NewServer(http.NotFoundHandler())
	defer api.Close()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	if out := prints(t, exitFailed, "undelete "+ship+" --apply --kubeconfig="+file+" --from="+s.endpoint, "writing to"); testaid.Says(t, out, "already being deleted") {
		t.Errorf("a warning about a version that is not restored:\n%s", out)
	}
	s.remove(claim)
	s.undeletes(ship, "data argo", exitOK)
}

func TestUndeleteDependentWithAnotherOwner(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const ship, other = "/registry/test.io/ships/shop/argo", "/registry/configmaps/shop/other"
	owners := strings.Replace(ownedByArgo, "]", `,{"apiVersion":"v1","kind":"ConfigMap","name":"other","uid":"other"}]`, 1)
	s.object(ship, "test.io/v1", "Ship", `"uid":"argo",`, "")
	s.object(other, "v1", "ConfigMap", `"uid":"other",`, "")
	s.object("/registry/configmaps/shop/shared", "v1", "ConfigMap", `"uid":"shared",`+owners, "")
	s.remove(ship)
	if out := prints(t, exitOK, "undelete "+ship+" --from="+s.endpoint, "argo"); strings.Contains(out, "shared") {
		t.Errorf("an object that Kubernetes keeps is treated as deleted:\n%s", out)
	}
	s.remove(other)
	s.undeletes(ship, "argo", exitOK, "1 ConfigMap (their owners were deleted, but")
}

func TestUndeleteServiceWithoutSelector(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const service, endpoints = "/registry/services/specs/shop/db", "/registry/services/endpoints/shop/db"
	s.object(service, "v1", "Service", `"uid":"service",`, "")
	s.object(endpoints, "v1", "Endpoints", `"uid":"endpoints",`, "")
	s.remove(service)
	s.remove(endpoints)
	s.undeletes("svc/db -n shop", "db db", exitOK)
}

func TestUndeleteVolumeOfBackup(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/persistentvolumeclaims/shop/c", "v1", "PersistentVolumeClaim", `"uid":"u",`, `,"spec":{"volumeName":"v"}`)
	s.object("/registry/persistentvolumes/v", "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"c","uid":"u"}}`)
	s.stop()
	prints(t, exitOK, "undelete pvc/c -n shop --from="+s.dir, "may have changed since", "use --apply")
}

func TestUnreadableObjectsGetFittingAdvice(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.deleted("namespaces/lab", "v1", "Namespace", `"uid":"lab",`, "")
	s.deleted("persistentvolumes/disk", "v1", "PersistentVolume", `"uid":"disk",`, "")
	s.deleted("deployments/shop/web", "apps/v1", "Deployment", `"uid":"web",`, "")
	s.deleted("test.io/fleets/navy", "test.io/v1", "Fleet", `"uid":"navy",`, "")
	const warning, role = "1 unreadable objects, such as role.rbac.authorization.k8s.io/bad -n shop", "/registry/roles/shop/bad"
	s.put(role, "damaged")
	s.remove(role)
	lacks := func(unwanted string, code int, args string, texts ...string) {
		t.Helper()
		if out := prints(t, code, "undelete "+args+" --from="+s.endpoint, texts...); strings.Contains(out, unwanted) {
			t.Errorf("undelete %s prints %q:\n%s", args, unwanted, out)
		}
	}
	for _, args := range []string{"ns/lab", "ns/lab --no-contents"} {
		lacks("unreadable", exitOK, args)
	}
	lacks("crypt", exitOK, "pv/disk", warning)
	lacks("crypt", exitOK, "deploy/web -n shop", warning)
	lacks("crypt", exitOK, "/registry/test.io/fleets/navy", warning) // an operator may create objects anywhere
	lacks("crypt", exitFailed, "role/bad -n shop", "try an earlier --revision")

	s.put(role, "k8s:enc:aescbc:v1:key:0123456789abcdef0123456789abcdef")
	s.remove(role)
	s.undeletes("deploy/web -n shop", "web", exitOK, warning, "--encryption-provider-config")
}

// TestBackupCannotVouchForVolume: another claim may have used the volume since the backup.
func TestBackupCannotVouchForVolume(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.deleted("persistentvolumeclaims/shop/c", "v1", "PersistentVolumeClaim", `"uid":"u",`, `,"spec":{"volumeName":"v"}`)
	s.object("/registry/persistentvolumes/v", "v1", "PersistentVolume", "",
		`,"spec":{"persistentVolumeReclaimPolicy":"Retain","claimRef":{"namespace":"shop","name":"c","uid":"u"}}`)
	prints(t, exitOK, "undelete pvc/c -n shop --from="+s.endpoint, "still has the data of claim shop/c; to let")
	s.stop()
	prints(t, exitOK, "undelete pvc/c -n shop --from="+s.dir, "still has the data of claim shop/c in this source, but may have changed since")
}
