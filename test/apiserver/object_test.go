package apiserver

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

const encryption = `apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers: [{aesgcm: {keys: [{name: one, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}}, {identity: {}}]
- resources: [configmaps, ships.example.com]
  providers: [{aescbc: {keys: [{name: one, secret: MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=}]}}, {identity: {}}]
- resources: [deployments.apps]
  providers: [{secretbox: {keys: [{name: one, secret: MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=}]}}, {identity: {}}]
`

// storedVersions names the version for kinds that have gained v1 since 1.36. They are still
// stored in the older version, and keelson prints that one.
var storedVersions = strings.NewReplacer(
	"clustertrustbundles.", "clustertrustbundles.v1beta1.",
	"podcertificaterequests.", "podcertificaterequests.v1beta1.",
	"devicetaintrules.", "devicetaintrules.v1beta2.",
	"storageversionmigrations.", "storageversionmigrations.v1beta1.",
)

// TestObjects: keelson get prints objects of all kinds exactly like kubectl get, which
// reads them from kube-apiserver.
func TestObjects(t *testing.T) {
	tier.Full(t)
	if release(t).Minor() < 36 {
		t.Skip("it needs the source of Kubernetes, and the kubectl of 1.36 or later, whose output keelson follows")
	}
	t.Parallel()
	config := filepath.Join(harness.TempDir(t), "encryption.yaml")
	testaid.Must(t, os.WriteFile(config, []byte(encryption), 0o600))
	c := startCluster(t, harness.Backends(t)[0], "--encryption-provider-config="+config, "--disable-admission-plugins=ServiceAccount",
		"--runtime-config=api/all=true", "--feature-gates=AllBeta=true")
	manifests, err := os.ReadFile("testdata/objects.yaml")
	testaid.Must(t, err)
	definition, rest, _ := strings.Cut(string(manifests), "\n---\n")
	c.kubectl(t, definition, "apply", "-f", "-")
	c.kubectl(t, "", "wait", "--for=condition=Established", "crd/ships.example.com")
	c.kubectl(t, rest, "apply", "-f", "-")
	harness.Eventually(t, "a custom resource can be created", func() bool {
		_, err := c.tryKubectl(`{"apiVersion": "example.com/v1", "kind": "Ship", "metadata": {"name": "s"},
			"spec": {"length": 12.50, "big": 123456789012, "huge": 1e30, "name": "<&>", "list": [], "none": null}}`, "apply", "-f", "-")
		return err == nil
	})
	for key, provider := range map[string]string{
		"secrets/default/credentials": "aesgcm", "configmaps/default/texts": "aescbc", "example.com/ships/default/s": "aescbc", "deployments/default/web": "secretbox",
	} {
		value, err := exec.Command(harness.Tool(t, "etcdctl"), "--endpoints", c.backend.Endpoint, "get", "--print-value-only", "/registry/"+key).Output()
		testaid.Must(t, err)
		if !strings.HasPrefix(string(value), "k8s:enc:"+provider) {
			t.Errorf("%s is not encrypted by %s", key, provider)
		}
	}
	types := c.createStubs(t, c.namespace(t, "stubs"))
	t.Logf("%d types: %s", len(types), types)

	keelson := func(args ...string) string {
		cmd := exec.Command(harness.KeelsonBinary(t), append(args, "--from="+c.backend.Endpoint, "--encryption-provider-config="+config, "--show-secrets")...)
		var stderr strings.Builder
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil || stderr.Len() > 0 {
			t.Errorf("keelson %s: %v: %s", strings.Join(args, " "), err, &stderr)
		}
		return strings.TrimSpace(string(out)) // like c.kubectl
	}
	for _, get := range [][]string{
		{"get", "deploy/web", "-o", "yaml"},
		{"get", "deploy/web", "-o", "json"},
		{"get", "sh/s", "-o", "yaml", "--show-managed-fields"},
		{"get", "cm/texts", "-o", "yaml", "--show-managed-fields"},
	} {
		if got, want := keelson(get...), c.kubectl(t, "", get...); got != want {
			t.Errorf("%s: keelson\n%s\nkubectl\n%s", strings.Join(get, " "), got, want)
		}
	}
	for format, separator := range map[string]string{"yaml": "\n- ", "json": "\n        {\n"} {
		all := strings.Join(types, ",")
		var different []string
		for range 5 { // events expire meanwhile
			got, want := objects(keelson("get", all, "-A", "-o", format), separator),
				objects(c.kubectl(t, "", "get", storedVersions.Replace(all), "-A", "-o", format), separator)
			if len(want) < len(types) {
				t.Fatalf("kubectl prints %d objects of %d types", len(want), len(types))
			}
			if different = differences(got, want); len(different) == 0 {
				t.Logf("%s: %d objects", format, len(want)-1)
				break
			}
		}
		if len(different) > 0 {
			t.Errorf("%s: %d differ:\n%s", format, len(different), strings.Join(different, "\n"))
		}
	}
}

// objects splits a list, and leaves out the leases that kube-apiserver renews all the
// time.
func objects(list, separator string) []string {
	return slices.DeleteFunc(strings.Split(list, separator), func(object string) bool {
		return strings.Contains(object, "renewTime") && strings.Contains(object, "kube-system")
	})
}

// differences returns the objects that only keelson has printed, and those that only
// kubectl has printed. The last object has the end of the list attached, so a different
// order shows there first.
func differences(got, want []string) []string {
	slices.Sort(got)
	slices.Sort(want)
	var all []string
	for _, object := range got {
		if _, same := slices.BinarySearch(want, object); !same {
			all = append(all, "keelson: "+object)
		}
	}
	for _, object := range want {
		if _, same := slices.BinarySearch(got, object); !same {
			all = append(all, "kubectl: "+object)
		}
	}
	return all
}

// createStubs creates one object of each type that the apiserver stores, and returns the
// types. The objects come from Kubernetes' own test for storage paths.
func (c *cluster) createStubs(t *testing.T, namespace string) []string {
	t.Helper()
	stubs := readStubs(t, namespace)
	lists, err := c.client.Discovery().ServerPreferredResources()
	if err != nil && !discovery.IsGroupDiscoveryFailedError(err) {
		t.Fatal(err)
	}
	var types []string
	for _, list := range lists {
		version, err := schema.ParseGroupVersion(list.GroupVersion)
		testaid.Must(t, err)
		for _, r := range list.APIResources {
			if strings.Contains(r.Name, "/") || !slices.Contains(r.Verbs, "watch") || version.Group == "events.k8s.io" {
				continue // not stored, or a duplicate in the core group
			}
			types = append(types, strings.TrimSuffix(r.Name+"."+version.Group, "."))
			stub, ok := stubs[version.WithResource(r.Name)]
			if !ok {
				if version.Group != "example.com" {
					t.Errorf("%s: Kubernetes has no example", r.Name)
				}
				continue
			}
			object := unstructured.Unstructured{Object: make(map[string]any)}
			testaid.Must(t, json.Unmarshal([]byte(stub), &object.Object))
			object.SetGroupVersionKind(version.WithKind(r.Kind))
			api := c.dynamic.Resource(version.WithResource(r.Name))
			if r.Namespaced {
				_, err = api.Namespace(namespace).Create(t.Context(), &object, metav1.CreateOptions{})
			} else {
				_, err = api.Create(t.Context(), &object, metav1.CreateOptions{})
			}
			if err != nil {
				t.Errorf("%s: %v", r.Name, err)
			}
		}
	}
	slices.Sort(types)
	return types
}

// readStubs reads the objects from the test's source: importing its package would link
// kube-apiserver into this test.
func readStubs(t *testing.T, namespace string) map[schema.GroupVersionResource]string {
	t.Helper()
	download, err := release(t).Go(t.Context(), "mod", "download", "-json", "k8s.io/kubernetes")
	testaid.Must(t, err)
	out, err := download.Output()
	testaid.Must(t, err)
	var module struct{ Dir string }
	err = json.Unmarshal(out, &module)
	testaid.Must(t, err)
	file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(module.Dir, "test/integration/etcd/data.go"), nil, 0)
	testaid.Must(t, err)
	names := map[string]string{"namespace": namespace, "image": "example.com/image:1"}
	var text func(ast.Expr) string
	text = func(e ast.Expr) string {
		switch e := e.(type) {
		case *ast.BasicLit:
			s, err := strconv.Unquote(e.Value)
			testaid.Must(t, err)
			return s
		case *ast.Ident:
			return names[e.Name]
		case *ast.BinaryExpr:
			return text(e.X) + text(e.Y)
		}
		return ""
	}
	stubs := make(map[schema.GroupVersionResource]string)
	ast.Inspect(file, func(n ast.Node) bool {
		entry, ok := n.(*ast.KeyValueExpr)
		if !ok {
			return true
		}
		gvr, isCall := entry.Key.(*ast.CallExpr)
		data, isLiteral := entry.Value.(*ast.CompositeLit)
		if !isCall || !isLiteral || len(gvr.Args) != 3 {
			return true
		}
		for _, field := range data.Elts {
			if field, ok := field.(*ast.KeyValueExpr); ok && fmt.Sprint(field.Key) == "Stub" {
				stubs[schema.GroupVersionResource{Group: text(gvr.Args[0]), Version: text(gvr.Args[1]), Resource: text(gvr.Args[2])}] = text(field.Value)
			}
		}
		return false
	})
	if len(stubs) < 50 {
		t.Fatalf("only %d examples were found: %v", len(stubs), slices.Collect(maps.Keys(stubs)))
	}
	return stubs
}
