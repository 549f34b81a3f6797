package inspect_test

import (
	"path"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestCheckObjectsOfRemovedKind(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	check := "check --objects --from=" + s.Endpoint
	s.Set("/registry/podsecuritypolicy/open", `{"apiVersion":"policy/v1beta1","kind":"PodSecurityPolicy","metadata":{"name":"open"}}`)
	clitest.Prints(t, clitest.ExitOK, check, "a kind that Kubernetes has removed")
	s.Object("/registry/cronjobs/shop/nightly", "batch/v2alpha1", "CronJob", "", "")
	clitest.Prints(t, clitest.ExitFailed, check, "version: /registry/cronjobs/shop/nightly")
}

func TestCheckCustomResourceInYAML(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	check := "check --objects --from=" + s.Endpoint
	s.Object("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
		`,"spec":{"group":"test.io","scope":"Namespaced","names":{"plural":"ships","kind":"Ship"},"versions":[{"name":"v1"}]}`)
	s.Set("/registry/configmaps/shop/a", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a, namespace: shop}\n")
	clitest.Prints(t, clitest.ExitOK, check, "all is well")
	s.Set("/registry/test.io/ships/shop/a", "apiVersion: test.io/v1\nkind: Ship\nmetadata: {name: a, namespace: shop}\n")
	clitest.Prints(t, clitest.ExitFailed, check, "object: /registry/test.io/ships/shop/a", "stored as YAML")
}

func TestCheckDamagedAPIVersion(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	check := "check --objects --from=" + s.Endpoint
	s.Object("/registry/secrets/shop/a", "vq", "Secret", "", "")
	clitest.Prints(t, clitest.ExitUnchecked, check, "they are stored as another kind, which Kubernetes")
	s.Object("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
		`,"spec":{"group":"test.io","scope":"Namespaced","names":{"plural":"ships","kind":"Ship"},"versions":[{"name":"v1"}]}`)
	for apiVersion, kind := range map[string]string{"test.io/v2": "version", "test.yo/v1": "object", "test.io/V1": "object", "test.io.v1": "object"} {
		s.Object("/registry/test.io/ships/shop/a", apiVersion, "Ship", "", "")
		clitest.Prints(t, clitest.ExitFailed, check, kind+": /registry/test.io/ships/shop/a")
	}
}

// TestCheckDamagedCustomKind: kube-apiserver lists such an object but refuses to update it, and kubectl get -o json fails.
func TestCheckDamagedCustomKind(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	check := "check --objects --from=" + s.Endpoint
	s.Object("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
		`,"spec":{"group":"test.io","scope":"Namespaced","names":{"plural":"ships","kind":"Ship"},"versions":[{"name":"v1"}]}`)
	s.Object("/registry/test.io/ships/shop/a", "test.io/v1", "Shap", "", "")
	clitest.Prints(t, clitest.ExitFailed, check, "object: /registry/test.io/ships/shop/a", `its kind is "Shap", but its CustomResourceDefinition defines "Ship"`)
	s.Object("/registry/test.io/ships/shop/a", "test.io/v1", "Ship", "", "")
	clitest.Prints(t, clitest.ExitOK, check, "all is well")
}

// TestObjectWithoutIdentity: kube-apiserver's watch cache cannot start without each object's name and namespace.
func TestObjectWithoutIdentity(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	from := " --from=" + s.Endpoint
	s.Object("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
		`,"spec":{"group":"test.io","scope":"Namespaced","names":{"plural":"ships","kind":"Ship"},"versions":[{"name":"v1"}]}`)
	s.Set("/registry/events/shop/a", `{"apiVersion":"v1","kind":"Event","metadata":{}}`) // events have no cache
	clitest.Prints(t, clitest.ExitOK, "check --objects"+from)
	for metadata, want := range map[string]string{
		`"name":"a"`:                      "it has no metadata.namespace",
		`"namespace":"shop"`:              "it has no metadata.name;",
		`"name":"a%b","namespace":"shop"`: "its metadata.name is invalid",
		`"name":"..","namespace":"shop"`:  "its metadata.name is invalid",
	} {
		for name, kind := range map[string]string{"secrets": `"v1","kind":"Secret"`, "test.io/ships": `"test.io/v1","kind":"Ship"`} {
			key := "/registry/" + name + "/shop/a"
			s.Set(key, `{"apiVersion":`+kind+`,"metadata":{`+metadata+`}}`)
			if out := clitest.Prints(t, clitest.ExitFailed, "check --objects"+from, "object: "+key+": "+want); strings.Contains(out, "such as "+key) {
				t.Errorf("a note calls the damage normal:\n%s", out)
			}
			s.Remove(key)
			if metadata == `"name":"a"` { // kubectl would create it in the namespace of its context
				clitest.Prints(t, clitest.ExitFailed, "undelete "+path.Base(name)+"/a -n shop"+from, "objects printed: 0", want)
			}
		}
	}
}
