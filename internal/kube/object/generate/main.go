// Command generate writes internal/kube/object's table from the source of k8s.io/api in many releases,
// and from the resources that kube-apiserver serves. It parses that source and compiles none of
// it. It is a module of its own, because its test requires Kubernetes' modules.
//
// # Supporting a new version of Kubernetes
//
//  1. Add the release to current in this file, and raise toolchain if necessary. Compare
//     prefixes with SpecialDefaultResourcePrefixes of k8s.io/kubernetes/pkg/kubeapiserver.
//     To match a newer kubectl, update this module's go.mod.
//  2. Run make kubernetes-table test-object. If it stops at a type with a custom JSON
//     encoding, add that type to messages.go and to ownForm in internal/kube/object/proto.go.
//  3. Add a module next to the newest test/tools/kubernetes-*, and move storage.go there.
//     Set KubeVersion and KubeReleases in test/harness, and run make -C test apiserver
//     storage.
//  4. Drop the oldest module in test/tools, and move test/apiserver/go.mod to the next
//     release. Update the versions in .ci/jobs, the Makefiles and docs/compatibility.md.
//  5. Give a new kind a row in internal/kube/model/kinds.go if undo and undelete must not treat it as an ordinary one.
//  6. Run make transcripts, because the output of check and undelete names the newest release.
package main

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	apiversion "k8s.io/apimachinery/pkg/version"

	"github.com/keelson-io/keelson/internal/kube/object/internal/schema"
)

// release is a minor release of Kubernetes.
type release struct {
	minor      int
	api        string // the version of k8s.io/api and k8s.io/apimachinery
	kubernetes string // the version of k8s.io/kubernetes; empty: its resources are not read
}

// current starts with the reference release, which is the one in go.mod: keelson prints objects
// as its kubectl does. Add new releases at the end.
var current = []release{{36, "v0.36.3", "v1.36.3"}, {37, "v0.37.3", "v1.37.3"}, {38, "v0.38.0", "v1.38.0-rc.0"}}

const (
	oldestMinor = 17         // the first release with versions of the form v0.17.0
	toolchain   = "go1.27.3" // go mod download refuses modules that require a newer Go
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: generate FILE")
	}
	t, err := makeTable()
	if err != nil {
		log.Fatal(err)
	}
	data, err := schema.Encode(t)
	if err != nil {
		log.Fatal(err)
	}
	if err := os.WriteFile(os.Args[1], data, 0o644); err != nil {
		log.Fatal(err)
	}
}

func makeTable() (schema.Table, error) {
	newest := current[len(current)-1]
	t := schema.Table{
		Kubernetes: "v1" + strings.TrimPrefix(newest.api, "v0"),
		Kinds:      make(map[string]int), Printed: make(map[string]string), Dropped: make(map[string]int),
	}
	releases := slices.Clone(current)
	for minor := current[0].minor - 1; minor >= oldestMinor; minor-- {
		releases = append(releases, release{minor: minor, api: fmt.Sprintf("v0.%d.0", minor)})
	}
	b := builder{known: make(map[typeName]int)}
	for _, r := range releases {
		kinds, err := b.addRelease(r)
		if err != nil {
			return t, fmt.Errorf("1.%d: %w", r.minor, err)
		}
		maps.Copy(t.Kinds, kinds)
		for kind := range kinds {
			t.Dropped[kind] = max(t.Dropped[kind], r.minor+1)
		}
		if err := b.addResources(&t, r); err != nil {
			return t, err
		}
	}
	maps.DeleteFunc(t.Dropped, func(_ string, minor int) bool { return minor > newest.minor })
	t.Messages = b.messages
	return t, nil
}

// addResources adds the resources that are new in a release.
func (b *builder) addResources(t *schema.Table, r release) error {
	if r.kubernetes == "" {
		return nil
	}
	all, printed, err := resources(r.kubernetes)
	if err != nil {
		return err
	}
	for _, resource := range all {
		if !slices.ContainsFunc(t.Resources, func(known schema.Resource) bool { return known.Prefix == resource.Prefix }) {
			t.Resources = append(t.Resources, resource)
		}
	}
	if r != current[0] {
		return nil
	}
	for stored, version := range printed {
		_, kind, _ := strings.Cut(stored, " ")
		if a, ok := t.Kinds[stored]; ok && b.same(a, t.Kinds[version+" "+kind]) {
			t.Printed[stored] = version
		} else if ok {
			log.Printf("%s is printed as it is stored, not in %s, which has other fields", stored, version)
		}
	}
	return nil
}

// download returns the directory of a module's source.
func download(module, version string) (string, error) {
	cmd := exec.Command("go", "mod", "download", "-json", module+"@"+version)
	cmd.Dir, cmd.Env = os.TempDir(), append(os.Environ(), "GOTOOLCHAIN="+toolchain)
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s@%s: %w: %s", module, version, err, out)
	}
	var result struct{ Dir string }
	err = json.Unmarshal(out, &result)
	return result.Dir, err
}

// same is whether two messages have the same fields.
func (b *builder) same(one, other int) bool {
	return one == other || slices.EqualFunc(b.messages[one], b.messages[other], func(f, g schema.Field) bool {
		if f.Type == schema.Struct && !b.same(f.Message, g.Message) {
			return false
		}
		f.Message, g.Message = 0, 0
		return f == g
	})
}

// prefixes are where kube-apiserver stores what has not the resource's name
// there: SpecialDefaultResourcePrefixes in k8s.io/kubernetes/pkg/kubeapiserver,
// and the servers of API extensions.
var prefixes = map[string]string{
	"replicationcontrollers":      "controllers",
	"endpoints":                   "services/endpoints",
	"nodes":                       "minions",
	"services":                    "services/specs",
	"ingresses.networking.k8s.io": "ingress",
	"customresourcedefinitions.apiextensions.k8s.io": "apiextensions.k8s.io/customresourcedefinitions",
	"apiservices.apiregistration.k8s.io":             "apiregistration.k8s.io/apiservices",
}

// served is a discovery document.
type served struct {
	GroupVersion string
	Resources    []struct {
		Name, SingularName, Kind string
		ShortNames               []string
		Namespaced               bool
		StorageVersionHash       string // only what is stored has one
	}
}

// resources reads the discovery documents that Kubernetes' repository has of its
// own kube-apiserver. It also returns the kinds that are stored in one version
// and printed in another, as a new version is in its first release.
func resources(version string) (all []schema.Resource, printed map[string]string, err error) {
	documents, err := readDiscovery(version)
	if err != nil {
		return nil, nil, err
	}
	hashes := make(map[string]string) // by "apps/v1 Deployment", what the storage of such a version is called
	for _, d := range documents {
		for _, r := range d.Resources {
			group, version := split(d.GroupVersion)
			hashes[d.GroupVersion+" "+r.Kind] = storageVersionHash(group, version, r.Kind)
		}
	}
	printed = make(map[string]string)
	for _, d := range documents {
		group, _ := split(d.GroupVersion)
		for _, r := range d.Resources {
			known := func(other schema.Resource) bool { return other.Name == r.Name && other.Group == group }
			if r.StorageVersionHash == "" || group == "events.k8s.io" || slices.ContainsFunc(all, known) {
				continue // events are those of the core group
			}
			resource := schema.Resource{
				Group: group, Name: r.Name, Singular: r.SingularName, Kind: r.Kind, Short: r.ShortNames, Namespaced: r.Namespaced, Prefix: r.Name,
			}
			if prefix, ok := prefixes[strings.TrimSuffix(r.Name+"."+group, ".")]; ok {
				resource.Prefix = prefix
			}
			all = append(all, resource)
			for stored, hash := range hashes {
				if hash == r.StorageVersionHash && stored != d.GroupVersion+" "+r.Kind {
					printed[stored] = d.GroupVersion
				}
			}
		}
	}
	if len(all) == 0 {
		return nil, nil, errors.New("no resources in Kubernetes' discovery documents")
	}
	return all, printed, nil
}

// storageVersionHash is that of k8s.io/apiserver/pkg/endpoints/discovery.
func storageVersionHash(group, version, kind string) string {
	sum := sha256.Sum256([]byte(group + "/" + version + "/" + kind))
	return base64.StdEncoding.EncodeToString(sum[:8])
}

func split(groupVersion string) (group, version string) {
	if group, version, ok := strings.Cut(groupVersion, "/"); ok {
		return group, version
	}
	return "", groupVersion
}

// readDiscovery returns the core group first, and of each group the version
// that kubectl prefers.
func readDiscovery(kubernetes string) ([]served, error) {
	dir, err := download("k8s.io/kubernetes", kubernetes)
	if err != nil {
		return nil, err
	}
	files, err := filepath.Glob(filepath.Join(dir, "api/discovery/api*__v*.json"))
	if err != nil {
		return nil, err
	}
	documents := make([]served, len(files))
	for i, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(data, &documents[i]); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	slices.SortFunc(documents, func(a, b served) int {
		aGroup, aVersion := split(a.GroupVersion)
		bGroup, bVersion := split(b.GroupVersion)
		return cmp.Or(strings.Compare(aGroup, bGroup), apiversion.CompareKubeAwareVersionStrings(bVersion, aVersion))
	})
	return documents, nil
}
