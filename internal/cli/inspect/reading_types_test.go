package inspect_test

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestTypeWithoutGroup(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const definitions = "/registry/apiextensions.k8s.io/customresourcedefinitions/ships."
	define := func(group, scope string) {
		s.Object(definitions+group, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
			fmt.Sprintf(`,"spec":{"group":%q,"scope":%q,"names":{"plural":"ships","kind":"Ship"}}`, group, scope))
	}
	for _, group := range []string{"a.io", "c.io", "b.io"} {
		define(group, "Namespaced")
		s.Object("/registry/"+group+"/ships/default/argo", group+"/v1", "Ship", "", "")
	}
	s.Remove(definitions + "a.io")
	from := " -o name --from=" + s.Endpoint
	clitest.Prints(t, clitest.ExitOK, "get ships"+from, "ship.b.io/argo", "write ships.a.io or ships.c.io")
	clitest.Prints(t, clitest.ExitOK, "get ships.a.io"+from, "ship.a.io/argo")
	s.Remove(definitions + "b.io")
	define("b.io", "Cluster")
	s.Object("/registry/b.io/ships/ark", "b.io/v1", "Ship", "", "")
	clitest.Prints(t, clitest.ExitOK, "get ships.b.io/ark"+from, "ship.b.io/ark", "had another scope earlier")
}

func TestCustomTypeWithBuiltinName(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	from := " --from=" + s.Endpoint
	// The first is a built-in kind that few clusters serve, and the second is short for resourcequota.
	for _, kind := range []string{"Workload", "Quota"} {
		name := strings.ToLower(kind)
		definition, key := "/registry/apiextensions.k8s.io/customresourcedefinitions/"+name+"s.a.io", "/registry/a.io/"+name+"s/default/x"
		s.Object(definition, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
			fmt.Sprintf(`,"spec":{"group":"a.io","scope":"Namespaced","names":{"plural":"%ss","kind":%q}}`, name, kind))
		s.Object(key, "a.io/v1", kind, "", "")
		advice := "for another type of that name, write " + name + "s.a.io"
		clitest.Prints(t, clitest.ExitOK, "get "+kind+from, advice)
		s.Remove(key)
		s.Remove(definition)
		clitest.Prints(t, clitest.ExitFailed, "undelete "+name+from, advice)
		clitest.Prints(t, clitest.ExitOK, "undelete "+name+"s.a.io"+from, "kind: "+kind)
	}
}

func TestCheckOwnRecords(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", "")
	s.Set("/registry/ranges/serviceips", `{"apiVersion":"v1","kind":"RangeAllocation","metadata":{},"range":"10.0.0.0/24","data":""}`)
	s.Set("/registry/health", "another program's key")
	check := "check --objects --from=" + s.Endpoint
	clitest.Prints(t, clitest.ExitOK, check, "all is well")
	s.Set("/registry/ranges/servicenodeports", "garbage")
	s.Set("/registry/ranges/secondaryserviceips", `{"apiVersion":"v1","kind":"RangeAllocation","metadata":{},"range":1}`)
	s.Set("/registry/masterleases/10.0.0.1", `{"apiVersion":"v1","kind":"Pod","metadata":{}}`)
	clitest.Prints(t, clitest.ExitFailed, check, "record: /registry/ranges/servicenodeports: it cannot be decoded", "secondaryserviceips: it cannot be decoded",
		"10.0.0.1: it is not stored as v1 Endpoints")
}

func TestCheckNodesFirstAndKindsWithGroups(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/minions/n", "v1", "Node", "", `,"status":{"nodeInfo":{"kubeletVersion":"v1.38.0"}}`)
	const header, plain = "\x00k8s\x00", `{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{"name":"ships.a.io"}}`
	framed := binary.LittleEndian.AppendUint32([]byte(header), crc32.Checksum([]byte(header+plain), crc32.MakeTable(crc32.Castagnoli)))
	s.Set("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.a.io", string(framed)+plain)
	check := "check --objects --from=" + s.Endpoint
	clitest.Prints(t, clitest.ExitOK, check, "all is well")
	s.Object("/registry/evictions/shop/a", "policy/v1", "Eviction", "", "")
	clitest.Prints(t, clitest.ExitFailed, check, "its key is that of the group lifecycle.k8s.io")
}

// kube-apiserver reads null as it reads {}.
func TestCheckObjectsWithNull(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Set("/registry/configmaps/shop/app", "null")
	clitest.Prints(t, clitest.ExitUnchecked, "check --objects --from="+s.Endpoint, "they lack a kind or apiVersion")
}
