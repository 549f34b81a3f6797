package inspect_test

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestUndeleteDependentsOfAnyKind(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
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
		s.Object("/registry/"+o[0], o[1], o[2], `"uid":"`+o[0][strings.LastIndex(o[0], "/")+1:]+`",`+o[3], o[4])
	}
	for _, o := range objects {
		s.Remove("/registry/" + o[0])
	}
	s.Undeletes("sa/ci -n bank", "ci token", clitest.ExitOK)
	s.Undeletes("ns/shop", "shop reader outside inside", clitest.ExitOK)
	s.Undeletes("ns/shop --no-contents", "shop reader outside", clitest.ExitOK)
	s.Undeletes("cm/parent -n bank", "child parent", clitest.ExitOK, "1 Lease (short-lived)")
	s.Undeletes("cm -n bank -l a=b", "parent", clitest.ExitOK, "do not match the label selector", "secret/child -n bank")
}

func TestUndeletePastJob(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/jobs/shop/pay", "batch/v1", "Job", `"labels":{"job-name":"mine"},`, "")
	if got := s.Undeletes("job/pay -n shop --revision=2", "pay", clitest.ExitOK, "kubectl replace refuses"); !strings.Contains(got, "job-name: mine") {
		t.Errorf("the Job lost its label:\n%s", got)
	}
}

func TestGetEventsByGroup(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/events/shop/pulled", "v1", "Event", "", "")
	clitest.Prints(t, clitest.ExitOK, "get events.events.k8s.io -n shop --from="+s.Endpoint, "pulled")
	clitest.Prints(t, clitest.ExitOK, "get events.v1.events.k8s.io -n shop --from="+s.Endpoint, "pulled")
}

func TestLogShowsHarmlessFieldsOfSecret(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/secrets/shop/db", "v1", "Secret", "", "")
	s.Object("/registry/secrets/shop/db", "v1", "Secret",
		`"labels":{"team":"blue"},"annotations":{"copy":"hunter2"},"ownerReferences":[{"name":"argo","extra":"hunter2"}],`, `,"data":{"p":"hunter2"}`)
	out, _, _ := clitest.Run(t, nil, "log", "secret/db", "-n", "shop", "-o", "json", "--from="+s.Endpoint)
	if !strings.Contains(out, "blue") || !strings.Contains(out, "argo") || strings.Contains(out, "hunter2") {
		t.Errorf("want the label and the owner, and no secret:\n%s", out)
	}
}

func TestCheckObjectWithoutKind(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Set("/registry/configmaps/shop/a", `{"metadata":{"name":"a","namespace":"shop"}}`)
	s.Set("/registry/configmaps/shop/b", "")
	out, _, code := clitest.Run(t, nil, "check", "--objects", "--from="+s.Endpoint)
	if code == clitest.ExitOK || code == clitest.ExitFailed || !strings.Contains(out, "2 objects were not checked") {
		t.Errorf("want two unchecked objects, got exit code %d:\n%s", code, out)
	}
}

func TestKeysWithoutKindAreCounted(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const crd, junk = "/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "/registry/test.io/ships/shop/a/junk"
	s.Object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition)
	s.Set(junk, "junk")
	s.Remove(junk)
	s.Object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, definition)
	s.Remove(crd)
	clitest.Prints(t, clitest.ExitOK, "undelete crd/ships.test.io --from="+s.Endpoint, "left out: 1 of unknown kind (", junk)
}
