package cmd

import (
	"path"
	"strings"
	"testing"
)

func TestCheckObjectsOfRemovedKind(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	check := "check --objects --from=" + s.endpoint
	s.put("/registry/podsecuritypolicy/open", `{"apiVersion":"policy/v1beta1","kind":"PodSecurityPolicy","metadata":{"name":"open"}}`)
	prints(t, exitOK, check, "a kind that Kubernetes has removed")
	s.object("/registry/cronjobs/shop/nightly", "batch/v2alpha1", "CronJob", "", "")
	prints(t, exitFailed, check, "version: /registry/cronjobs/shop/nightly")
}

func TestCheckCustomResourceInYAML(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	check := "check --objects --from=" + s.endpoint
	s.object("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
		`,"spec":{"group":"test.io","scope":"Namespaced","names":{"plural":"ships","kind":"Ship"},"versions":[{"name":"v1"}]}`)
	s.put("/registry/configmaps/shop/a", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a, namespace: shop}\n")
	prints(t, exitOK, check, "all is well")
	s.put("/registry/test.io/ships/shop/a", "apiVersion: test.io/v1\nkind: Ship\nmetadata: {name: a, namespace: shop}\n")
	prints(t, exitFailed, check, "object: /registry/test.io/ships/shop/a", "stored as YAML")
}

func TestCheckDamagedAPIVersion(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	check := "check --objects --from=" + s.endpoint
	s.object("/registry/secrets/shop/a", "vq", "Secret", "", "")
	prints(t, exitUnchecked, check, "they are stored as another kind, which Kubernetes")
	s.object("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
		`,"spec":{"group":"test.io","scope":"Namespaced","names":{"plural":"ships","kind":"Ship"},"versions":[{"name":"v1"}]}`)
	for apiVersion, kind := range map[string]string{"test.io/v2": "version", "test.yo/v1": "object", "test.io/V1": "object", "test.io.v1": "object"} {
		s.object("/registry/test.io/ships/shop/a", apiVersion, "Ship", "", "")
		prints(t, exitFailed, check, kind+": /registry/test.io/ships/shop/a")
	}
}

// TestCheckDamagedCustomKind: kube-apiserver lists such an object but refuses to update it, and kubectl get -o json fails.
func TestCheckDamagedCustomKind(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	check := "check --objects --from=" + s.endpoint
	s.object("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
		`,"spec":{"group":"test.io","scope":"Namespaced","names":{"plural":"ships","kind":"Ship"},"versions":[{"name":"v1"}]}`)
	s.object("/registry/test.io/ships/shop/a", "test.io/v1", "Shap", "", "")
	prints(t, exitFailed, check, "object: /registry/test.io/ships/shop/a", `its kind is "Shap", but its CustomResourceDefinition defines "Ship"`)
	s.object("/registry/test.io/ships/shop/a", "test.io/v1", "Ship", "", "")
	prints(t, exitOK, check, "all is well")
}

// TestObjectWithoutIdentity: kube-apiserver's watch cache cannot start without each object's name and namespace.
func TestObjectWithoutIdentity(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	from := " --from=" + s.endpoint
	s.object("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
		`,"spec":{"group":"test.io","scope":"Namespaced","names":{"plural":"ships","kind":"Ship"},"versions":[{"name":"v1"}]}`)
	s.put("/registry/events/shop/a", `{"apiVersion":"v1","kind":"Event","metadata":{}}`) // events have no cache
	prints(t, exitOK, "check --objects"+from)
	for metadata, want := range map[string]string{
		`"name":"a"`:                      "it has no metadata.namespace",
		`"namespace":"shop"`:              "it has no metadata.name;",
		`"name":"a%b","namespace":"shop"`: "its metadata.name is invalid",
		`"name":"..","namespace":"shop"`:  "its metadata.name is invalid",
	} {
		for name, kind := range map[string]string{"secrets": `"v1","kind":"Secret"`, "test.io/ships": `"test.io/v1","kind":"Ship"`} {
			key := "/registry/" + name + "/shop/a"
			s.put(key, `{"apiVersion":`+kind+`,"metadata":{`+metadata+`}}`)
			if out := prints(t, exitFailed, "check --objects"+from, "object: "+key+": "+want); strings.Contains(out, "such as "+key) {
				t.Errorf("a note calls the damage normal:\n%s", out)
			}
			s.remove(key)
			if metadata == `"name":"a"` { // kubectl would create it in the namespace of its context
				prints(t, exitFailed, "undelete "+path.Base(name)+"/a -n shop"+from, "objects printed: 0", want)
			}
		}
	}
}
