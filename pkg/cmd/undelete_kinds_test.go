package cmd

import (
	"strings"
	"testing"
)

func TestUndeleteDependentsOfAnyKind(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	by := func(uid string) string { return `"ownerReferences":[{"uid":"` + uid + `"}],` }
	const token, tokenType = `"annotations":{"kubernetes.io/service-account.uid":"ci"},`, `,"type":"kubernetes.io/service-account-token"`
	objects := [][5]string{
		{"secrets/bank/revoked", "v1", "Secret", token, tokenType}, // deleted before its account
		{"serviceaccounts/bank/ci", "v1", "ServiceAccount"},
		{"secrets/bank/token", "v1", "Secret", token, tokenType},
		{"namespaces/shop", "v1", "Namespace"},
		{"configmaps/shop/inside", "v1", "ConfigMap", by("shop")},
		{"clusterroles/reader", "rbac.authorization.k8s.io/v1", "ClusterRole", by("shop")},
		{"configmaps/other/outside", "v1", "ConfigMap", by("reader")},
		{"configmaps/bank/parent", "v1", "ConfigMap", `"labels":{"a":"b"},`},
		{"secrets/bank/child", "v1", "Secret", by("parent")},
		{"leases/bank/lock", "coordination.k8s.io/v1", "Lease", by("parent")},
	}
	for _, o := range objects {
		s.object("/registry/"+o[0], o[1], o[2], `"uid":"`+o[0][strings.LastIndex(o[0], "/")+1:]+`",`+o[3], o[4])
	}
	for _, o := range objects {
		s.remove("/registry/" + o[0])
	}
	s.undeletes("sa/ci -n bank", "ci token", exitOK)
	s.undeletes("ns/shop", "shop reader outside inside", exitOK)
	s.undeletes("ns/shop --no-contents", "shop reader outside", exitOK)
	s.undeletes("cm/parent -n bank", "child parent", exitOK, "1 Lease (short-lived)")
	s.undeletes("cm -n bank -l a=b", "parent", exitOK, "do not match the label selector", "secret/child -n bank")
}

func TestUndeletePastJob(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/jobs/shop/pay", "batch/v1", "Job", `"labels":{"job-name":"mine"},`, "")
	if got := s.undeletes("job/pay -n shop --revision=2", "pay", exitOK, "kubectl replace refuses"); !strings.Contains(got, "job-name: mine") {
		t.Errorf("the Job lost its label:\n%s", got)
	}
}

func TestGetEventsByGroup(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/events/shop/pulled", "v1", "Event", "", "")
	prints(t, exitOK, "get events.events.k8s.io -n shop --from="+s.endpoint, "pulled")
	prints(t, exitOK, "get events.v1.events.k8s.io -n shop --from="+s.endpoint, "pulled")
}

func TestLogShowsHarmlessFieldsOfSecret(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/secrets/shop/db", "v1", "Secret", "", "")
	s.object("/registry/secrets/shop/db", "v1", "Secret",
		`"labels":{"team":"blue"},"annotations":{"copy":"hunter2"},"ownerReferences":[{"name":"argo","extra":"hunter2"}],`, `,"data":{"p":"hunter2"}`)
	out, _, _ := keelson(t, nil, "log", "secret/db", "-n", "shop", "-o", "json", "--from="+s.endpoint)
	if !strings.Contains(out, "blue") || !strings.Contains(out, "argo") || strings.Contains(out, "hunter2") {
		t.Errorf("want the label and the owner, and no secret:\n%s", out)
	}
}

func TestCheckObjectWithoutKind(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.put("/registry/configmaps/shop/a", `{"metadata":{"name":"a","namespace":"shop"}}`)
	s.put("/registry/configmaps/shop/b", "")
	out, _, code := keelson(t, nil, "check", "--objects", "--from="+s.endpoint)
	if code == exitOK || code == exitFailed || !strings.Contains(out, "2 objects were not checked") {
		t.Errorf("want two unchecked objects, got exit code %d:\n%s", code, out)
	}
}

func TestKeysWithoutKindAreCounted(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const crd, junk = "/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "/registry/test.io/ships/shop/a/junk"
	s.object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition)
	s.put(junk, "junk")
	s.remove(junk)
	s.object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, definition)
	s.remove(crd)
	prints(t, exitOK, "undelete crd/ships.test.io --from="+s.endpoint, "left out: 1 of unknown kind (", junk)
}
