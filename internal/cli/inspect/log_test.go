package inspect_test

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestLog(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const a, secret = "/registry/configmaps/shop/a", "/registry/secrets/shop/s"
	s.Object(a, "v1", "ConfigMap", managed("one", "00"), `,"data":{"0":"1"}`) // 2
	s.Object(secret, "v1", "Secret", managed("one", "01"), `,"data":{"0":"aGlkZGVu"}`)
	s.Object(secret, "v1", "Secret", managed("two", "02"), `,"data":{"0":"c2VjcmV0"}`)
	s.Object(a, "v1", "ConfigMap", managed("one", "00", "two", "07"), `,"data":{"0":"1","2":"2"}`) // 5
	_, err := s.Compact(t.Context(), 3)
	testaid.Must(t, err)
	s.Remove(a)                                                                                    // 6
	s.Object(a, "v1", "ConfigMap", managed(`three\u001b`, "09"), `,"data":{"0":"again"}`)          // 7
	s.Object("/registry/leases/shop/l", "coordination.k8s.io/v1", "Lease", managed("x", "09"), "") // 8
	s.Set("/config/x", "1")
	s.Set("/config/x", "2")
	s.Set("/registry/secrets/other/e", "k8s:enc:aescbc:v1:key1:\x01\x02")
	check := func(from string) {
		const compacted = "keelson: older versions than revision 3 are compacted; a backup may have them (--from)\n"
		clitest.Finds(t, from, `REVISION   TIME                   BY            OBJECT                CHANGE
2          2026-01-02T03:04:00Z   one           configmap/a -n shop   created
3          2026-01-02T03:04:00Z   one           secret/s -n shop      created
4          2026-01-02T03:04:02Z   two           secret/s -n shop      data.0: "***" → "***"
5          2026-01-02T03:04:07Z   two           configmap/a -n shop   data.2: none → "2"
6          unknown                unknown       configmap/a -n shop   deleted
7          2026-01-02T03:04:00Z   three\u001b   configmap/a -n shop   created
`+compacted, "log", "-n", "shop")
		clitest.Finds(t, from, `{"revision":3,"time":"2026-01-02T03:04:00Z","by":["one"],"namespace":"shop","name":"secret/s","change":"created"}
{"revision":4,"time":"2026-01-02T03:04:02Z","by":["two"],"namespace":"shop","name":"secret/s","change":"changed","fields":[{"path":"data.0","before":"aGlkZGVu","after":"c2VjcmV0"}]}
`+compacted, "log", "secret/s", "-n", "shop", "-o", "json", "--show-secrets")
		clitest.Finds(t, from, `REVISION   TIME      BY        OBJECT      CHANGE
9          unknown   unknown   /config/x   created
10         unknown   unknown   /config/x   changed
`+compacted, "log", "/config/")
		clitest.Finds(t, from, `REVISION   TIME      BY        OBJECT              CHANGE
11         unknown   unknown   secret/e -n other   created; encrypted by aescbc with the key "key1"
`+compacted, "log", "secret/e", "-n", "other")
		clitest.Finds(t, from, "REVISION   TIME   BY   OBJECT   CHANGE\nkeelson: no versions found in revisions 3 to 11 of PLACE\nexit code 1\n", "log", "cm/b", "-n", "shop")
		clitest.Finds(t, from, "REVISION   TIME   BY   OBJECT   CHANGE\nkeelson: no versions found in revisions 3 to 11 of PLACE; to search namespaces other than default, use -n or -A\nexit code 1\n", "log", "cm/b")
	}
	check(s.Endpoint)
	s.Stop()
	check(s.Dir)
}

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
		matches(t, v, path, `by bob\s*data.a: "0"`, `data.a: "1" → "2"`, `~alice\s*data.a: "1"`)
	}
	prints(t, clitest.ExitOK, "top --writes --from="+s.Endpoint, "\nunknown ")
}

// TestLogOfDirectWrite: a write that bypasses the API server keeps the managedFields of the one before.
func TestLogOfDirectWrite(t *testing.T) {
	t.Parallel()
	p := clitest.StartPair(t)
	s := &clitest.Store{T: t, Client: clitest.Connect(t, p.Endpoint("n0"))}
	for _, value := range []string{"1", "2"} {
		s.Set("/registry/configmaps/shop/c", `{"apiVersion":"v1","kind":"ConfigMap","data":{"a":"`+value+`"},"metadata":{"name":"c",`+
			`"namespace":"shop","creationTimestamp":"2020-01-01T00:00:00Z",`+
			`"managedFields":[{"manager":"ci","time":"2020-01-01T00:00:00Z","fieldsV1":{"f:data":{}}}]}}`)
	}
	prints(t, clitest.ExitOK, "log cm/c -n shop --since=1h --from="+p.Endpoint("n0"), "unknown", `data.a: "1" → "2"`)
}

func TestLogDatesTerminatingObject(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/namespaces/shop", "v1", "Namespace", "", "")
	s.Object("/registry/namespaces/shop", "v1", "Namespace", `"deletionTimestamp":"2020-01-02T03:04:05Z",`, "")
	s.Set("/other", "")
	_, err := s.Compact(t.Context(), 4)
	testaid.Must(t, err)
	backup := t.TempDir() + "/b.db"
	clitest.MustRun(t, "snapshot", "save", backup, "--endpoints="+s.Endpoint)
	prints(t, clitest.ExitOK, "log ns/shop --from="+backup, "2020-01-02T03:04:05Z")
}

// TestOfferedUndo: undo would leave a new claim, so the summary offers the row before it.
func TestOfferedUndo(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/namespaces/default", "v1", "Namespace", managed("installer", "00"), "")
	s.Object("/registry/configmaps/default/a", "v1", "ConfigMap", managed("helm", "00"), "")
	s.Object("/registry/persistentvolumeclaims/default/a", "v1", "PersistentVolumeClaim", managed("kubectl", "00"), "")
	prints(t, clitest.ExitOK, "log --operations --from="+s.Endpoint, "created pvc", "keelson undo -n default --operation=3")
	prints(t, clitest.ExitOK, "log --operation=4 --from="+s.Endpoint, "created pvc", "~keelson undo")
	if page := clitest.Visit(t, s.Endpoint).Get("/changes?since="); !regexp.MustCompile(`(?m)^\d 0 ?$`).MatchString(page) {
		t.Errorf("without changes by controllers, the chart's axis must have one zero:\n%s", page)
	}
}
