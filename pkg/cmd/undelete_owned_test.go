package cmd

import (
	"strings"
	"testing"
)

func TestUndeleteOwnedNamespace(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const ship, namespace, content = "/registry/test.io/ships/argo", "/registry/namespaces/shop", "/registry/configmaps/shop/app"
	s.object(ship, "test.io/v1", "Ship", `"uid":"argo",`, "")
	s.object(namespace, "v1", "Namespace", `"uid":"shop",`+ownedByArgo, "")
	s.object(content, "v1", "ConfigMap", `"uid":"app",`, "")
	s.remove(ship)
	s.object(namespace, "v1", "Namespace", `"uid":"shop","deletionTimestamp":"2026-01-02T03:04:05Z",`+ownedByArgo, "")
	s.remove(content)
	s.remove(namespace)
	s.undeletes(ship, "shop app argo", exitOK)
	s.undeletes(ship+" --no-contents", "shop argo", exitOK)
	s.undeletes("ns", "shop", exitOK, "without their contents", "keelson undelete namespace/shop")
	s.undeletes("namespace/shop", "shop app", exitOK)
}

func TestUndeleteHelmRelease(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const release = "/registry/secrets/shop/release"
	for _, status := range []string{"deployed", "uninstalling", "uninstalled"} { // revisions 2 to 4
		s.object(release, "v1", "Secret", `"labels":{"owner":"helm","status":"`+status+`"},`, "")
	}
	s.remove(release)
	if got := s.undeletes(release+" --show-secrets", "release", exitOK); !strings.Contains(got, "status: deployed") {
		t.Errorf("not the deployed release:\n%s", got)
	}
	s.undeletes(release+" --show-secrets --revision=3", "release", exitOK, "helm upgrade refuses")
}

func TestCheckCustomResourceWithoutMetadata(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
		strings.Replace(definition, `"group"`, `"versions":[{"name":"v1"}],"group"`, 1))
	s.put("/registry/test.io/ships/shop/argo", `{"apiVersion":"test.io/v1","kind":"Ship","metalata":{"name":"argo"}}`)
	prints(t, exitFailed, "check --objects --from="+s.endpoint, "ships/shop/argo: it has no metadata")
}
