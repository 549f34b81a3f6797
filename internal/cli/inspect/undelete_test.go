package inspect_test

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestUndeleteAdvice follows the advice to add --include and --show-secrets, and to restore a definition.
func TestUndeleteAdvice(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const crd = "/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io"
	keys := []string{"/registry/configmaps/shop/early", "/registry/namespaces/shop", "/registry/secrets/shop/db", "/registry/leases/shop/lock", "/registry/test.io/ships/shop/argo", crd}
	s.Object(keys[0], "v1", "ConfigMap", "", "")
	s.Object(keys[1], "v1", "Namespace", "", "")
	s.Object(keys[2], "v1", "Secret", "", `,"data":{"a":"Yg=="}`)
	s.Object(keys[3], "coordination.k8s.io/v1", "Lease", "", "")
	s.Object(keys[4], "test.io/v1", "Ship", "", "")
	s.Object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition)
	for _, key := range keys {
		s.Remove(key)
	}
	s.Undeletes("ns/shop", "shop db argo", clitest.ExitOK, "configmap/early -n shop", "lease.coordination.k8s.io/lock -n shop", "any of: earlier,short-lived", "add --show-secrets", "undelete crd/ships.test.io")
	s.Undeletes("ns/shop --include=earlier", "shop db early argo", clitest.ExitOK)
	s.Undeletes("ns/shop cm/early -n shop", "shop db early argo", clitest.ExitOK)
	s.Undeletes("crd/ships.test.io ns/shop --include=all", "shop ships.test.io db early argo lock", clitest.ExitOK)
	s.Undeletes("all -n shop", "shop db early argo", clitest.ExitOK)
	s.Undeletes("ns/shop --include=everything", "", clitest.ExitUsage, "use earlier")

	s.Object(keys[1], "v1", "Namespace", "", "")
	s.Object(keys[4], "test.io/v1", "Ship", "", "")
	if out := s.Undeletes("ns/shop --show-secrets", "db", clitest.ExitOK, "1 Namespace, 1 Ship (exist again)"); !strings.Contains(out, "Yg==") {
		t.Errorf("the second run lacks the Secret's value:\n%s", out)
	}
	s.Undeletes("ships/argo secret/db -n shop", "db", clitest.ExitOK)
	s.Undeletes("ships/argo -n shop", "", clitest.ExitFailed, "exist again")

	s.Object(keys[4], "test.io/v1", "Ship", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "")
	s.Undeletes("ns/shop", "db", clitest.ExitOK, "1 Namespace (exist again)", "1 Ship (still being deleted; wait")
	s.Object(keys[2], "v1", "Secret", "", "")
	s.Undeletes("ns/shop", "", clitest.ExitFailed, "some objects are still being deleted")
}

func TestUndeleteMatchesGroups(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/orders/bystander", "v1", "ConfigMap", "", "")
	for _, r := range [][3]string{{"operator.io", "configs", "short"}, {"samples.operator.io", "configs", "long"}, {"bus.io", "namespaces", "orders"}} {
		s.Object("/registry/apiextensions.k8s.io/customresourcedefinitions/"+r[1]+"."+r[0], "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
			`,"spec":{"group":"`+r[0]+`","scope":"Cluster","names":{"kind":"Any","plural":"`+r[1]+`"}}`)
		key := "/registry/" + strings.Join(r[:], "/")
		s.Object(key, r[0]+"/v1", "Any", "", "")
		s.Remove(key)
	}
	s.Undeletes("configs.samples.operator.io", "long", clitest.ExitOK)
	s.Undeletes("configs.v1.operator.io", "short", clitest.ExitOK)
	s.Undeletes("namespaces.bus.io/orders", "orders", clitest.ExitOK)
	s.Object("/registry/bus.io/events/shop/launch", "bus.io/v1", "Event", "", "")
	clitest.Prints(t, clitest.ExitOK, "log -n shop --from="+s.Endpoint, "event.bus.io/launch")
}

func TestUndeleteOpenShift(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Set("/kubernetes.io/namespaces/shop", `{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"shop"}}`)
	for _, namespace := range []string{"shop", "bank"} {
		s.Set("/openshift.io/routes/"+namespace+"/web", `{"apiVersion":"route.openshift.io/v1","kind":"Route","metadata":{"name":"web","namespace":"`+namespace+`"}}`)
	}
	s.Set("/openshift.io/builds/shop/b", "k8s\x00\x0a\x1e\x0a\x15build.openshift.io/v1\x12\x05Build\x12\x09\x0a\x03\x0a\x01b\x12\x02\x08\x01")
	s.Remove("/kubernetes.io/namespaces/shop")
	s.Undeletes("ns/shop --etcd-prefix=/kubernetes.io", "shop web", clitest.ExitFailed, "/openshift.io/builds/shop/b: keelson cannot decode the kind Build")
}

func TestUndeleteEscapesBidiControls(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", `,"data":{"k":"one\n\u202etwo \\x01\n"}`)
	s.Remove("/registry/configmaps/shop/a")
	out := s.Undeletes("cm/a -n shop", "a", clitest.ExitOK)
	var parsed struct{ Data map[string]string }
	testaid.Must(t, yaml.Unmarshal([]byte(out), &parsed))
	if strings.Contains(out, "\u202e") || parsed.Data["k"] != "one\n\u202etwo \\x01\n" {
		t.Errorf("got %q", out)
	}
}

func TestUndeleteApplyFlags(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Undeletes("ns/shop --dry-run", "", clitest.ExitUsage, "--dry-run needs --apply")
	s.Undeletes("ns/shop --apply --context=", "", clitest.ExitUsage, "--context is empty")
	s.Undeletes("ns/shop --apply --kubeconfig="+s.Dir+"/none", "", clitest.ExitUsage, "no kubeconfig at")
}

func TestUndeleteNeverRestoresRequests(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/certificatesigningrequests/a", "certificates.k8s.io/v1", "CertificateSigningRequest", "", "")
	s.Remove("/registry/certificatesigningrequests/a")
	s.Undeletes("csr/a --include=all", "", clitest.ExitFailed, "you would become the requester")
}

func TestUndeleteDependents(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	owned := func(uid, apiVersion, kind, owner string) string {
		return `"uid":"` + uid + `","ownerReferences":[{"apiVersion":"` + apiVersion + `","kind":"` + kind + `","uid":"` + owner + `","controller":true}],`
	}
	keys := []string{
		"/registry/secrets/shop/rotated", "/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "/registry/test.io/ships/shop/argo",
		"/registry/secrets/shop/password", "/registry/statefulsets/shop/db", "/registry/pods/shop/db-0", "/registry/secrets/shop/bystander",
		"/registry/deployments/shop/web", "/registry/replicasets/shop/web-1", "/registry/pods/shop/web-1-a",
	}
	s.Object(keys[0], "v1", "Secret", owned("rotated", "test.io/v1", "Ship", "argo"), "")
	s.Object(keys[1], "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition)
	s.Object(keys[2], "test.io/v1", "Ship", `"uid":"argo",`, "")
	s.Object(keys[3], "v1", "Secret", owned("password", "test.io/v1", "Ship", "argo"), "")
	s.Object(keys[4], "apps/v1", "StatefulSet", owned("db", "test.io/v1", "Ship", "argo"), `,"status":{"replicas":1}`)
	s.Object(keys[5], "v1", "Pod", owned("db-0", "apps/v1", "StatefulSet", "db"), "")
	s.Object(keys[6], "v1", "Secret", `"uid":"bystander",`, "")
	s.Object(keys[7], "apps/v1", "Deployment", `"uid":"web",`, `,"spec":{"paused":true}`)
	s.Object(keys[8], "apps/v1", "ReplicaSet", owned("web-1", "apps/v1", "Deployment", "web"), "")
	s.Object(keys[9], "v1", "Pod", owned("web-1-a", "apps/v1", "ReplicaSet", "web-1"), "")
	for _, key := range keys {
		s.Remove(key)
	}
	s.Undeletes("crd/ships.test.io", "ships.test.io password db-0 db argo", clitest.ExitOK, "unfinished rollout")
	s.Undeletes("deploy/web -n shop", "web-1 web", clitest.ExitOK, "is paused", "1 Pod (recreated")
}

// TestUndeleteFormerDeletion follows the advice to add --revision.
func TestUndeleteFormerDeletion(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace, precious = "/registry/namespaces/shop", "/registry/configmaps/shop/precious"
	s.Object(namespace, "v1", "Namespace", "", "") // 2
	s.Object(precious, "v1", "ConfigMap", "", "")
	s.Object(namespace, "v1", "Namespace", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "") // 4
	s.Remove(precious)
	s.Remove(namespace)
	s.Object(namespace, "v1", "Namespace", "", "")
	s.Remove(namespace)
	s.Undeletes("ns/shop", "shop", clitest.ExitOK, "add --revision=3")
	s.Undeletes("ns/shop --revision=3", "shop precious", clitest.ExitOK)
	s.Object(namespace, "v1", "Namespace", "", "") // 9
	s.Stop()
	clitest.Prints(t, clitest.ExitOK, "undelete ns/shop --from="+s.Dir, "add --revision=7")
}

func TestUndeleteKeepsVolumeBound(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const claim = "/registry/persistentvolumeclaims/shop/c"
	s.Object(claim, "v1", "PersistentVolumeClaim", `"uid":"u",`, "")
	s.Object("/registry/persistentvolumes/v", "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"c","uid":"u"}}`)
	if out := s.Undeletes("pv/v --revision=3", "v", clitest.ExitOK); !strings.Contains(out, "uid: u") {
		t.Errorf("the volume lost its claim:\n%s", out)
	}
	s.Remove(claim)
	if out := s.Undeletes("pv/v --revision=3", "v", clitest.ExitOK); strings.Contains(out, "uid: u") {
		t.Errorf("the volume refers to a deleted claim:\n%s", out)
	}
}

func TestUndeleteQuotesMergeKey(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/test.io/ships/shop/a", "test.io/v1", "Ship", "", `,"spec":{"<<":{"a":"b"}}`)
	s.Remove("/registry/test.io/ships/shop/a")
	out := s.Undeletes("/registry/test.io/ships/shop/a", "a", clitest.ExitOK)
	var parsed struct{ Spec map[string]any }
	testaid.Must(t, yaml.Unmarshal([]byte(out), &parsed))
	if parsed.Spec["<<"] == nil {
		t.Errorf("got %q", out)
	}
}

func TestDamagedSecretKindIsHidden(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	hides := func(code int, args string) {
		t.Helper()
		if out := clitest.Prints(t, code, args+" -n shop --from="+s.Endpoint); strings.Contains(strings.ToLower(out), "canary") {
			t.Errorf("%s shows the Secret:\n%s", args, out)
		}
	}
	s.Object("/registry/secrets/shop/s", "v1 canary", "Secret canary", "", "")
	for _, args := range []string{"get secret/s", "ls", "log"} {
		hides(clitest.ExitOK, args)
	}
	s.Remove("/registry/secrets/shop/s")
	hides(clitest.ExitFailed, "undelete secret/s")
}
