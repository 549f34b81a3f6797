package cmd

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// undeletes runs undelete, and checks the names of the printed objects, in order, and stderr.
func (s *kubeStore) undeletes(args, names string, code int, notes ...string) string {
	s.t.Helper()
	stdout, stderr, exit := keelson(s.t, nil, strings.Fields("undelete --from="+s.endpoint+" "+args)...)
	var got []string
	for line := range strings.Lines(stdout) {
		if name, ok := strings.CutPrefix(line, "  name: "); ok {
			got = append(got, strings.TrimSpace(name))
		}
	}
	ok := exit == code && strings.Join(got, " ") == names
	for _, note := range notes {
		ok = ok && strings.Contains(stderr, note)
	}
	if !ok {
		s.t.Errorf("undelete %s: want %q, exit code %d and %q, got %q and %d:\n%s", args, names, code, notes, got, exit, stderr)
	}
	return stdout
}

// TestUndeleteAdvice follows the advice to add --include and --show-secrets, and to restore a definition.
func TestUndeleteAdvice(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const crd = "/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io"
	keys := []string{"/registry/configmaps/shop/early", "/registry/namespaces/shop", "/registry/secrets/shop/db", "/registry/leases/shop/lock", "/registry/test.io/ships/shop/argo", crd}
	s.object(keys[0], "v1", "ConfigMap", "", "")
	s.object(keys[1], "v1", "Namespace", "", "")
	s.object(keys[2], "v1", "Secret", "", `,"data":{"a":"Yg=="}`)
	s.object(keys[3], "coordination.k8s.io/v1", "Lease", "", "")
	s.object(keys[4], "test.io/v1", "Ship", "", "")
	s.object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition)
	for _, key := range keys {
		s.remove(key)
	}
	s.undeletes("ns/shop", "shop db argo", exitOK, "configmap/early -n shop", "lease.coordination.k8s.io/lock -n shop", "any of: earlier,short-lived", "add --show-secrets", "undelete crd/ships.test.io")
	s.undeletes("ns/shop --include=earlier", "shop db early argo", exitOK)
	s.undeletes("ns/shop cm/early -n shop", "shop db early argo", exitOK)
	s.undeletes("crd/ships.test.io ns/shop --include=all", "shop ships.test.io db early argo lock", exitOK)
	s.undeletes("all -n shop", "shop db early argo", exitOK)
	s.undeletes("ns/shop --include=everything", "", exitUsage, "use earlier")

	s.object(keys[1], "v1", "Namespace", "", "")
	s.object(keys[4], "test.io/v1", "Ship", "", "")
	if out := s.undeletes("ns/shop --show-secrets", "db", exitOK, "1 Namespace, 1 Ship (exist again)"); !strings.Contains(out, "Yg==") {
		t.Errorf("the second run lacks the Secret's value:\n%s", out)
	}
	s.undeletes("ships/argo secret/db -n shop", "db", exitOK)
	s.undeletes("ships/argo -n shop", "", exitFailed, "exist again")

	s.object(keys[4], "test.io/v1", "Ship", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "")
	s.undeletes("ns/shop", "db", exitOK, "1 Namespace (exist again)", "1 Ship (still being deleted; wait")
	s.object(keys[2], "v1", "Secret", "", "")
	s.undeletes("ns/shop", "", exitFailed, "some objects are still being deleted")
}

func TestUndeleteMatchesGroups(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/configmaps/orders/bystander", "v1", "ConfigMap", "", "")
	for _, r := range [][3]string{{"operator.io", "configs", "short"}, {"samples.operator.io", "configs", "long"}, {"bus.io", "namespaces", "orders"}} {
		s.object("/registry/apiextensions.k8s.io/customresourcedefinitions/"+r[1]+"."+r[0], "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
			`,"spec":{"group":"`+r[0]+`","scope":"Cluster","names":{"kind":"Any","plural":"`+r[1]+`"}}`)
		key := "/registry/" + strings.Join(r[:], "/")
		s.object(key, r[0]+"/v1", "Any", "", "")
		s.remove(key)
	}
	s.undeletes("configs.samples.operator.io", "long", exitOK)
	s.undeletes("configs.v1.operator.io", "short", exitOK)
	s.undeletes("namespaces.bus.io/orders", "orders", exitOK)
	s.object("/registry/bus.io/events/shop/launch", "bus.io/v1", "Event", "", "")
	prints(t, exitOK, "log -n shop --from="+s.endpoint, "event.bus.io/launch")
}

func TestUndeleteOpenShift(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.put("/kubernetes.io/namespaces/shop", `{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"shop"}}`)
	for _, namespace := range []string{"shop", "bank"} {
		s.put("/openshift.io/routes/"+namespace+"/web", `{"apiVersion":"route.openshift.io/v1","kind":"Route","metadata":{"name":"web","namespace":"`+namespace+`"}}`)
	}
	s.put("/openshift.io/builds/shop/b", "k8s\x00\x0a\x1e\x0a\x15build.openshift.io/v1\x12\x05Build\x12\x09\x0a\x03\x0a\x01b\x12\x02\x08\x01")
	s.remove("/kubernetes.io/namespaces/shop")
	s.undeletes("ns/shop --etcd-prefix=/kubernetes.io", "shop web", exitFailed, "/openshift.io/builds/shop/b: keelson cannot decode the kind Build")
}

func TestUndeleteEscapesBidiControls(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", `,"data":{"k":"one\n\u202etwo \\x01\n"}`)
	s.remove("/registry/configmaps/shop/a")
	out := s.undeletes("cm/a -n shop", "a", exitOK)
	var parsed struct{ Data map[string]string }
	must(t, yaml.Unmarshal([]byte(out), &parsed))
	if strings.Contains(out, "\u202e") || parsed.Data["k"] != "one\n\u202etwo \\x01\n" {
		t.Errorf("got %q", out)
	}
}

func TestUndeleteApplyFlags(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.undeletes("ns/shop --dry-run", "", exitUsage, "--dry-run needs --apply")
	s.undeletes("ns/shop --apply --context=", "", exitUsage, "--context is empty")
	s.undeletes("ns/shop --apply --kubeconfig="+s.dir+"/none", "", exitUsage, "no kubeconfig at")
}

func TestUndeleteNeverRestoresRequests(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/certificatesigningrequests/a", "certificates.k8s.io/v1", "CertificateSigningRequest", "", "")
	s.remove("/registry/certificatesigningrequests/a")
	s.undeletes("csr/a --include=all", "", exitFailed, "you would become the requester")
}

func TestUndeleteDependents(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	owned := func(uid, apiVersion, kind, owner string) string {
		return `"uid":"` + uid + `","ownerReferences":[{"apiVersion":"` + apiVersion + `","kind":"` + kind + `","uid":"` + owner + `","controller":true}],`
	}
	keys := []string{
		"/registry/secrets/shop/rotated", "/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "/registry/test.io/ships/shop/argo",
		"/registry/secrets/shop/password", "/registry/statefulsets/shop/db", "/registry/pods/shop/db-0", "/registry/secrets/shop/bystander",
		"/registry/deployments/shop/web", "/registry/replicasets/shop/web-1", "/registry/pods/shop/web-1-a",
	}
	s.object(keys[0], "v1", "Secret", owned("rotated", "test.io/v1", "Ship", "argo"), "")
	s.object(keys[1], "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition)
	s.object(keys[2], "test.io/v1", "Ship", `"uid":"argo",`, "")
	s.object(keys[3], "v1", "Secret", owned("password", "test.io/v1", "Ship", "argo"), "")
	s.object(keys[4], "apps/v1", "StatefulSet", owned("db", "test.io/v1", "Ship", "argo"), `,"status":{"replicas":1}`)
	s.object(keys[5], "v1", "Pod", owned("db-0", "apps/v1", "StatefulSet", "db"), "")
	s.object(keys[6], "v1", "Secret", `"uid":"bystander",`, "")
	s.object(keys[7], "apps/v1", "Deployment", `"uid":"web",`, `,"spec":{"paused":true}`)
	s.object(keys[8], "apps/v1", "ReplicaSet", owned("web-1", "apps/v1", "Deployment", "web"), "")
	s.object(keys[9], "v1", "Pod", owned("web-1-a", "apps/v1", "ReplicaSet", "web-1"), "")
	for _, key := range keys {
		s.remove(key)
	}
	s.undeletes("crd/ships.test.io", "ships.test.io password db-0 db argo", exitOK, "unfinished rollout")
	s.undeletes("deploy/web -n shop", "web-1 web", exitOK, "is paused", "1 Pod (recreated")
}

// TestUndeleteFormerDeletion follows the advice to add --revision.
func TestUndeleteFormerDeletion(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const namespace, precious = "/registry/namespaces/shop", "/registry/configmaps/shop/precious"
	s.object(namespace, "v1", "Namespace", "", "") // 2
	s.object(precious, "v1", "ConfigMap", "", "")
	s.object(namespace, "v1", "Namespace", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "") // 4
	s.remove(precious)
	s.remove(namespace)
	s.object(namespace, "v1", "Namespace", "", "")
	s.remove(namespace)
	s.undeletes("ns/shop", "shop", exitOK, "add --revision=3")
	s.undeletes("ns/shop --revision=3", "shop precious", exitOK)
	s.object(namespace, "v1", "Namespace", "", "") // 9
	s.stop()
	prints(t, exitOK, "undelete ns/shop --from="+s.dir, "add --revision=7")
}

func TestUndeleteKeepsVolumeBound(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const claim = "/registry/persistentvolumeclaims/shop/c"
	s.object(claim, "v1", "PersistentVolumeClaim", `"uid":"u",`, "")
	s.object("/registry/persistentvolumes/v", "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"c","uid":"u"}}`)
	if out := s.undeletes("pv/v --revision=3", "v", exitOK); !strings.Contains(out, "uid: u") {
		t.Errorf("the volume lost its claim:\n%s", out)
	}
	s.remove(claim)
	if out := s.undeletes("pv/v --revision=3", "v", exitOK); strings.Contains(out, "uid: u") {
		t.Errorf("the volume refers to a deleted claim:\n%s", out)
	}
}

func TestUndeleteQuotesMergeKey(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/test.io/ships/shop/a", "test.io/v1", "Ship", "", `,"spec":{"<<":{"a":"b"}}`)
	s.remove("/registry/test.io/ships/shop/a")
	out := s.undeletes("/registry/test.io/ships/shop/a", "a", exitOK)
	var parsed struct{ Spec map[string]any }
	must(t, yaml.Unmarshal([]byte(out), &parsed))
	if parsed.Spec["<<"] == nil {
		t.Errorf("got %q", out)
	}
}

func TestDamagedSecretKindIsHidden(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	hides := func(code int, args string) {
		t.Helper()
		if out := prints(t, code, args+" -n shop --from="+s.endpoint); strings.Contains(strings.ToLower(out), "canary") {
			t.Errorf("%s shows the Secret:\n%s", args, out)
		}
	}
	s.object("/registry/secrets/shop/s", "v1 canary", "Secret canary", "", "")
	for _, args := range []string{"get secret/s", "ls", "log"} {
		hides(exitOK, args)
	}
	s.remove("/registry/secrets/shop/s")
	hides(exitFailed, "undelete secret/s")
}
