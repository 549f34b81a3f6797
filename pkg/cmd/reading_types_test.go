package cmd

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"
)

func TestTypeWithoutGroup(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const definitions = "/registry/apiextensions.k8s.io/customresourcedefinitions/ships."
	define := func(group, scope string) {
		s.object(definitions+group, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
			fmt.Sprintf(`,"spec":{"group":%q,"scope":%q,"names":{"plural":"ships","kind":"Ship"}}`, group, scope))
	}
	for _, group := range []string{"a.io", "c.io", "b.io"} {
		define(group, "Namespaced")
		s.object("/registry/"+group+"/ships/default/argo", group+"/v1", "Ship", "", "")
	}
	s.remove(definitions + "a.io")
	from := " -o name --from=" + s.endpoint
	prints(t, exitOK, "get ships"+from, "ship.b.io/argo", "write ships.a.io or ships.c.io")
	prints(t, exitOK, "get ships.a.io"+from, "ship.a.io/argo")
	s.remove(definitions + "b.io")
	define("b.io", "Cluster")
	s.object("/registry/b.io/ships/ark", "b.io/v1", "Ship", "", "")
	prints(t, exitOK, "get ships.b.io/ark"+from, "ship.b.io/ark", "had another scope earlier")
}

func TestCustomTypeWithBuiltinName(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	from := " --from=" + s.endpoint
	// The first is a built-in kind that few clusters serve, and the second is short for resourcequota.
	for _, kind := range []string{"Workload", "Quota"} {
		name := strings.ToLower(kind)
		definition, key := "/registry/apiextensions.k8s.io/customresourcedefinitions/"+name+"s.a.io", "/registry/a.io/"+name+"s/default/x"
		s.object(definition, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
			fmt.Sprintf(`,"spec":{"group":"a.io","scope":"Namespaced","names":{"plural":"%ss","kind":%q}}`, name, kind))
		s.object(key, "a.io/v1", kind, "", "")
		advice := "for another type of that name, write " + name + "s.a.io"
		prints(t, exitOK, "get "+kind+from, advice)
		s.remove(key)
		s.remove(definition)
		prints(t, exitFailed, "undelete "+name+from, advice)
		prints(t, exitOK, "undelete "+name+"s.a.io"+from, "kind: "+kind)
	}
}

func TestCheckOwnRecords(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", "")
	s.put("/registry/ranges/serviceips", `{"apiVersion":"v1","kind":"RangeAllocation","metadata":{},"range":"10.0.0.0/24","data":""}`)
	s.put("/registry/health", "another program's key")
	check := "check --objects --from=" + s.endpoint
	prints(t, exitOK, check, "all is well")
	s.put("/registry/ranges/servicenodeports", "garbage")
	s.put("/registry/ranges/secondaryserviceips", `{"apiVersion":"v1","kind":"RangeAllocation","metadata":{},"range":1}`)
	s.put("/registry/masterleases/10.0.0.1", `{"apiVersion":"v1","kind":"Pod","metadata":{}}`)
	prints(t, exitFailed, check, "record: /registry/ranges/servicenodeports: it cannot be decoded", "secondaryserviceips: it cannot be decoded",
		"10.0.0.1: it is not stored as v1 Endpoints")
}

func TestCheckNodesFirstAndKindsWithGroups(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/minions/n", "v1", "Node", "", `,"status":{"nodeInfo":{"kubeletVersion":"v1.38.0"}}`)
	const header, plain = "\x00k8s\x00", `{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{"name":"ships.a.io"}}`
	framed := binary.LittleEndian.AppendUint32([]byte(header), crc32.Checksum([]byte(header+plain), crc32.MakeTable(crc32.Castagnoli)))
	s.put("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.a.io", string(framed)+plain)
	check := "check --objects --from=" + s.endpoint
	prints(t, exitOK, check, "all is well")
	s.object("/registry/evictions/shop/a", "policy/v1", "Eviction", "", "")
	prints(t, exitFailed, check, "its key is that of the group lifecycle.k8s.io")
}

// kube-apiserver reads null as it reads {}.
func TestCheckObjectsWithNull(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.put("/registry/configmaps/shop/app", "null")
	prints(t, exitUnchecked, "check --objects --from="+s.endpoint, "they lack a kind or apiVersion")
}
