package inspect_test

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestUndeleteOwnedNamespace(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const ship, namespace, content = "/registry/test.io/ships/argo", "/registry/namespaces/shop", "/registry/configmaps/shop/app"
	s.Object(ship, "test.io/v1", "Ship", `"uid":"argo",`, "")
	s.Object(namespace, "v1", "Namespace", `"uid":"shop",`+ownedByArgo, "")
	s.Object(content, "v1", "ConfigMap", `"uid":"app",`, "")
	s.Remove(ship)
	s.Object(namespace, "v1", "Namespace", `"uid":"shop","deletionTimestamp":"2026-01-02T03:04:05Z",`+ownedByArgo, "")
	s.Remove(content)
	s.Remove(namespace)
	s.Undeletes(ship, "shop app argo", clitest.ExitOK)
	s.Undeletes(ship+" --no-contents", "shop argo", clitest.ExitOK)
	s.Undeletes("ns", "shop", clitest.ExitOK, "without their contents", "keelson undelete namespace/shop")
	s.Undeletes("namespace/shop", "shop app", clitest.ExitOK)
}

func TestUndeleteHelmRelease(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const release = "/registry/secrets/shop/release"
	for _, status := range []string{"deployed", "uninstalling", "uninstalled"} { // revisions 2 to 4
		s.Object(release, "v1", "Secret", `"labels":{"owner":"helm","status":"`+status+`"},`, "")
	}
	s.Remove(release)
	if got := s.Undeletes(release+" --show-secrets", "release", clitest.ExitOK); !strings.Contains(got, "status: deployed") {
		t.Errorf("not the deployed release:\n%s", got)
	}
	s.Undeletes(release+" --show-secrets --revision=3", "release", clitest.ExitOK, "helm upgrade refuses")
}

func TestCheckCustomResourceWithoutMetadata(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
		strings.Replace(definition, `"group"`, `"versions":[{"name":"v1"}],"group"`, 1))
	s.Set("/registry/test.io/ships/shop/argo", `{"apiVersion":"test.io/v1","kind":"Ship","metalata":{"name":"argo"}}`)
	clitest.Prints(t, clitest.ExitFailed, "check --objects --from="+s.Endpoint, "ships/shop/argo: it has no metadata")
}
