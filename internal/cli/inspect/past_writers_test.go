package inspect_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestWrittenBackVersionHasNoWriter uses times that are too close to tell apart from clock skew.
func TestWrittenBackVersionHasNoWriter(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const entry = `"managedFields":[{"manager":%q,"operation":"Update","time":"2020-01-02T03:00:0%dZ","fieldsV1":{"f:data":{"f:a":{}}}}],`
	alice, bob := fmt.Sprintf(entry, "alice", 0), fmt.Sprintf(entry, "bob", 2)
	for i, entries := range []string{alice, bob, alice} {
		s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", entries, fmt.Sprintf(`,"data":{"a":"%d"}`, i))
	}
	v := clitest.Visit(t, s.Endpoint)
	for _, path := range []string{"/changes", "/object?key=/registry/configmaps/shop/app"} {
		v.Matches(path, `by bob\s*data.a: "0"`, `data.a: "1" → "2"`, `!by alice\s*data.a: "1"`)
	}
	clitest.Prints(t, clitest.ExitOK, "top --writes --from="+s.Endpoint, "\nunknown ")
}

func TestUndeleteWarnsOfUnselectedNamespace(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/namespaces/shop", "v1", "Namespace", "", "")
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", `"labels":{"app":"web"},`, "")
	s.Remove("/registry/configmaps/shop/app")
	s.Remove("/registry/namespaces/shop")
	_, _, stderr := clitest.Exec(t, t.TempDir(), "undelete", "ns/shop", "-l", "app=web", "--include=earlier", "--from="+s.Endpoint)
	if !strings.Contains(stderr, "namespace/shop does not match the label selector") {
		t.Errorf("no warning:\n%s", stderr)
	}
}

// TestLogOfDirectWrite: a write that bypasses the API server keeps the managedFields of the one before.
func TestLogOfDirectWrite(t *testing.T) {
	t.Parallel()
	p := clitest.StartPair(t)
	s := &clitest.Store{T: t, Client: clitest.Connect(t, p.Endpoint(0))}
	for _, value := range []string{"1", "2"} {
		s.Set("/registry/configmaps/shop/c", `{"apiVersion":"v1","kind":"ConfigMap","data":{"a":"`+value+`"},"metadata":{"name":"c",`+
			`"namespace":"shop","creationTimestamp":"2020-01-01T00:00:00Z",`+
			`"managedFields":[{"manager":"ci","time":"2020-01-01T00:00:00Z","fieldsV1":{"f:data":{}}}]}}`)
	}
	clitest.Prints(t, clitest.ExitOK, "log cm/c -n shop --since=1h --from="+p.Endpoint(0), "unknown", `data.a: "1" → "2"`)
}

// TestLogOfAnotherObjectUnderTheKey: its managedFields describe writes to the key that it was copied from.
func TestLogOfAnotherObjectUnderTheKey(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const metadata = `"uid":%q,"managedFields":[{"manager":%[1]q,"operation":"Update","time":"%d-01-02T03:00:00Z","fieldsV1":{"f:data":{}}}],`
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", fmt.Sprintf(metadata, "alice", 2020), "")
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", fmt.Sprintf(metadata, "bob", 2021), "")
	if out := clitest.Prints(t, clitest.ExitOK, "log cm/app -n shop -o json --from="+s.Endpoint, `"by":["alice"]`); strings.Contains(out, `"by":["bob"]`) || strings.Contains(out, "2021-") {
		t.Errorf("the copy has its old writer or time:\n%s", out)
	}
}
