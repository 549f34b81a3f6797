package inspect_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

const ownedByArgo = `"ownerReferences":[{"apiVersion":"test.io/v1","kind":"Ship","name":"argo","uid":"argo"}],`

func TestUndeleteUnreadableDependents(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	keys := []string{"/registry/secrets/shop/old", "/registry/test.io/ships/shop/argo", "/registry/deployments/shop/web", "/registry/secrets/shop/password"}
	s.Set(keys[0], "k8s:enc:aescbc:v1:key:0123456789abcdef0123456789abcdef")
	s.Object(keys[1], "test.io/v1", "Ship", `"uid":"argo",`, "") // 3
	s.Object(keys[2], "apps/v1", "Deployment", `"uid":"web",`, "")
	s.Set(keys[3], "k8s:enc:aescbc:v1:key:0123456789abcdef0123456789abcdef")
	for _, key := range keys {
		s.Remove(key)
	}
	s.Undeletes("/registry/test.io/ships/shop/argo", "argo", clitest.ExitFailed, "1 objects cannot be read", "secret/password -n shop: encrypted", "--revision")
	s.Undeletes("/registry/test.io/ships/shop/argo --revision=3", "argo", clitest.ExitOK)
	s.Undeletes("deploy/web -n shop", "web", clitest.ExitOK, "1 unreadable objects, such as secret/password -n shop")
}

func TestUndeleteDependentsNotYetDeleted(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const ship, claim = "/registry/test.io/ships/shop/argo", "/registry/persistentvolumeclaims/shop/data"
	s.Object(ship, "test.io/v1", "Ship", `"uid":"argo",`, "")
	s.Object(claim, "v1", "PersistentVolumeClaim", `"uid":"data",`+ownedByArgo, "")
	s.Remove(ship)
	s.Undeletes(ship, "argo", clitest.ExitOK, "1 PersistentVolumeClaim (their owners were deleted, but", "kubectl edit")
	s.Object(claim, "v1", "PersistentVolumeClaim", `"uid":"data","deletionTimestamp":"2026-01-02T03:04:05Z",`+ownedByArgo, "")
	s.Undeletes(ship, "argo", clitest.ExitOK, "1 PersistentVolumeClaim (still being deleted")
	// Warnings precede the first request, which fails.
	api := httptest.NewServer(http.NotFoundHandler())
	defer api.Close()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	testaid.Must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	if out := clitest.Prints(t, clitest.ExitFailed, "undelete "+ship+" --apply --kubeconfig="+file+" --from="+s.Endpoint, "writing to"); testaid.Says(t, out, "already being deleted") {
		t.Errorf("a warning about a version that is not restored:\n%s", out)
	}
	s.Remove(claim)
	s.Undeletes(ship, "data argo", clitest.ExitOK)
}

func TestUndeleteDependentWithAnotherOwner(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const ship, other = "/registry/test.io/ships/shop/argo", "/registry/configmaps/shop/other"
	owners := strings.Replace(ownedByArgo, "]", `,{"apiVersion":"v1","kind":"ConfigMap","name":"other","uid":"other"}]`, 1)
	s.Object(ship, "test.io/v1", "Ship", `"uid":"argo",`, "")
	s.Object(other, "v1", "ConfigMap", `"uid":"other",`, "")
	s.Object("/registry/configmaps/shop/shared", "v1", "ConfigMap", `"uid":"shared",`+owners, "")
	s.Remove(ship)
	if out := clitest.Prints(t, clitest.ExitOK, "undelete "+ship+" --from="+s.Endpoint, "argo"); strings.Contains(out, "shared") {
		t.Errorf("an object that Kubernetes keeps is treated as deleted:\n%s", out)
	}
	s.Remove(other)
	s.Undeletes(ship, "argo", clitest.ExitOK, "1 ConfigMap (their owners were deleted, but")
}

func TestUndeleteServiceWithoutSelector(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const service, endpoints = "/registry/services/specs/shop/db", "/registry/services/endpoints/shop/db"
	s.Object(service, "v1", "Service", `"uid":"service",`, "")
	s.Object(endpoints, "v1", "Endpoints", `"uid":"endpoints",`, "")
	s.Remove(service)
	s.Remove(endpoints)
	s.Undeletes("svc/db -n shop", "db db", clitest.ExitOK)
}

func TestUndeleteVolumeOfBackup(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/persistentvolumeclaims/shop/c", "v1", "PersistentVolumeClaim", `"uid":"u",`, `,"spec":{"volumeName":"v"}`)
	s.Object("/registry/persistentvolumes/v", "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"c","uid":"u"}}`)
	s.Stop()
	clitest.Prints(t, clitest.ExitOK, "undelete pvc/c -n shop --from="+s.Dir, "may have changed since", "use --apply")
}

func TestUnreadableObjectsGetFittingAdvice(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("namespaces/lab", "v1", "Namespace", `"uid":"lab",`, "")
	s.Deleted("persistentvolumes/disk", "v1", "PersistentVolume", `"uid":"disk",`, "")
	s.Deleted("deployments/shop/web", "apps/v1", "Deployment", `"uid":"web",`, "")
	s.Deleted("test.io/fleets/navy", "test.io/v1", "Fleet", `"uid":"navy",`, "")
	const warning, role = "1 unreadable objects, such as role.rbac.authorization.k8s.io/bad -n shop", "/registry/roles/shop/bad"
	s.Set(role, "damaged")
	s.Remove(role)
	lacks := func(unwanted string, code int, args string, texts ...string) {
		t.Helper()
		if out := clitest.Prints(t, code, "undelete "+args+" --from="+s.Endpoint, texts...); strings.Contains(out, unwanted) {
			t.Errorf("undelete %s prints %q:\n%s", args, unwanted, out)
		}
	}
	for _, args := range []string{"ns/lab", "ns/lab --no-contents"} {
		lacks("unreadable", clitest.ExitOK, args)
	}
	lacks("crypt", clitest.ExitOK, "pv/disk", warning)
	lacks("crypt", clitest.ExitOK, "deploy/web -n shop", warning)
	lacks("crypt", clitest.ExitOK, "/registry/test.io/fleets/navy", warning) // an operator may create objects anywhere
	lacks("crypt", clitest.ExitFailed, "role/bad -n shop", "try an earlier --revision")

	s.Set(role, "k8s:enc:aescbc:v1:key:0123456789abcdef0123456789abcdef")
	s.Remove(role)
	s.Undeletes("deploy/web -n shop", "web", clitest.ExitOK, warning, "--encryption-provider-config")
}

// TestBackupCannotVouchForVolume: another claim may have used the volume since the backup.
func TestBackupCannotVouchForVolume(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("persistentvolumeclaims/shop/c", "v1", "PersistentVolumeClaim", `"uid":"u",`, `,"spec":{"volumeName":"v"}`)
	s.Object("/registry/persistentvolumes/v", "v1", "PersistentVolume", "",
		`,"spec":{"persistentVolumeReclaimPolicy":"Retain","claimRef":{"namespace":"shop","name":"c","uid":"u"}}`)
	clitest.Prints(t, clitest.ExitOK, "undelete pvc/c -n shop --from="+s.Endpoint, "still has the data of claim shop/c; to let")
	s.Stop()
	clitest.Prints(t, clitest.ExitOK, "undelete pvc/c -n shop --from="+s.Dir, "still has the data of claim shop/c in this source, but may have changed since")
}
