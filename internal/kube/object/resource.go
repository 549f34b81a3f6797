package object

import (
	_ "embed"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object/internal/schema"
)

//go:embed table.json.gz
var tableFile []byte

var table = sync.OnceValue(func() schema.Table {
	t, err := schema.Decode(tableFile)
	if err != nil {
		panic(err) // the tests read it
	}
	return t
})

// Kubernetes returns the newest version whose kinds are known, as v1.38.0.
func Kubernetes() string { return table().Kubernetes }

// Resource describes the key prefix and the names of a kind.
type Resource = schema.Resource

// Resources returns the built-in resources, starting with the core group.
func Resources() []Resource { return slices.Clone(table().Resources) }

// CustomResource returns the resource that a CustomResourceDefinition defines.
func CustomResource(crd Object) (r Resource, ok bool) {
	if crd.Kind() != "CustomResourceDefinition" {
		return r, false
	}
	spec, names := nested.Map(crd.Fields, "spec"), nested.Map(crd.Fields, "spec", "names")
	r = Resource{
		Group: nested.String(spec, "group"), Name: nested.String(names, "plural"), Singular: nested.String(names, "singular"), Kind: nested.String(names, "kind"),
		Namespaced: nested.String(spec, "scope") == "Namespaced",
	}
	for _, name := range nested.List(names, "shortNames") {
		if name, ok := name.(string); ok {
			r.Short = append(r.Short, name)
		}
	}
	r.Prefix = r.Group + "/" + r.Name
	return r, r.Group != "" && r.Name != ""
}

// versionName tells a version from the first label of a longer group.
var versionName = regexp.MustCompile(`^v\d+((alpha|beta)\d+)?$`)

// FindResource resolves a name as kubectl does: "deploy", "deployments.apps",
// "deployments.v1.apps" or "Deployment". Built-in resources take precedence over custom ones.
func FindResource(name string, custom ...Resource) (Resource, bool) {
	name = strings.ToLower(name)
	for _, r := range slices.Concat(table().Resources, custom) {
		called := append([]string{r.Name, r.Singular, strings.ToLower(r.Kind)}, r.Short...)
		short, group, grouped := strings.Cut(name, ".")
		if !slices.Contains(called, short) {
			continue
		}
		inGroup := func(group string) bool { // both groups of events share their keys
			return group == r.Group || group == "events.k8s.io" && r.Prefix == "events"
		}
		if !grouped || inGroup(group) {
			return r, true
		}
		if version, group, versioned := strings.Cut(group, "."); versioned && inGroup(group) && versionName.MatchString(version) {
			return r, true
		}
	}
	return Resource{}, false
}

// ParseKey parses a key such as "deployments/shop/web" or "minions/node-1", given without
// kube-apiserver's --etcd-prefix. The Kind of a custom resource is empty, since only the
// object has it.
func ParseKey(key string) (r Resource, namespace, name string, ok bool) {
	resources := table().Resources
	for i := range resources {
		r := &resources[i]
		if len(key) <= len(r.Prefix) || key[len(r.Prefix)] != '/' || !strings.HasPrefix(key, r.Prefix) {
			continue
		}
		rest, found := key[len(r.Prefix)+1:], true
		if r.Namespaced {
			namespace, rest, found = strings.Cut(rest, "/")
		}
		if found && rest != "" && !strings.Contains(rest, "/") {
			return *r, namespace, rest, true
		}
	}
	parts := strings.Split(key, "/") // group, resource, namespace, name
	if len(parts) < 3 || len(parts) > 4 || !strings.Contains(parts[0], ".") || slices.Contains(parts, "") {
		return Resource{}, "", "", false
	}
	r = Resource{Group: parts[0], Name: parts[1], Namespaced: len(parts) == 4, Prefix: parts[0] + "/" + parts[1]}
	if r.Namespaced {
		namespace = parts[2]
	}
	return r, namespace, parts[len(parts)-1], true
}
