package inspect_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestHistoryRetention: what a compaction has removed is found with times, in the server and in
// its data directory, and other clients do not see it.
func TestHistoryRetention(t *testing.T) {
	t.Parallel()
	dir := clitest.ShortDir(t)
	data, endpoint := filepath.Join(dir, "data"), "unix://"+dir+"/k.sock"
	server := clitest.StartProcess(t, dir, nil, "--data-dir="+data, "--listen-client-urls="+endpoint, "--history-retention=1h")
	server.Says(clitest.Ready)
	s := &clitest.Store{T: t, Client: clitest.Connect(t, endpoint)}
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", `,"data":{"k":"v"}`)
	s.Set("/config/app", "old")
	s.Set("/config/app", "new")
	s.Remove("/registry/configmaps/shop/a")
	last, err := s.Put(t.Context(), "/config/other", "x")
	testaid.Must(t, err)
	_, err = s.Compact(t.Context(), last.Header.Revision, clientv3.WithCompactPhysical())
	testaid.Must(t, err)
	times := regexp.MustCompile(`20\d\d-\d\d-\d\dT\d\d:\d\d:\d\dZ`)
	check := func(from string) {
		for args, want := range map[string]string{
			"undelete cm/a -n shop":        "kind: ConfigMap",
			"log /config/app":              "3          TIME",
			"log cm/a -n shop":             "5          TIME",
			"get /config/app --revision=3": "old",
		} {
			code, stdout, stderr := clitest.Exec(t, t.TempDir(), append(strings.Fields(args), "--from="+from)...)
			if code != clitest.ExitOK || !strings.Contains(times.ReplaceAllString(stdout, "TIME"), want) {
				t.Errorf("keelson %s --from=%s: exit code %d\n%s%s", args, from, code, stdout, stderr)
			}
		}
	}
	check(endpoint)
	server.Signal(syscall.SIGTERM)
	if code := server.Ends(); code != 0 {
		t.Fatalf("the server ends with %d", code)
	}
	check(data)
}

const definition = `,"spec":{"group":"test.io","scope":"Namespaced","names":{"plural":"ships","singular":"ship","kind":"Ship","shortNames":["shp"]}}`

// TestGet: a server and its data directory give the same output.
func TestGet(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", `"labels":{"app":"web"},"creationTimestamp":"2026-01-02T03:04:05Z",`, `,"data":{"k":"old"}`) // 2
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", `"labels":{"app":"web"},"creationTimestamp":"2026-01-02T03:04:05Z",`, `,"data":{"k":"new"}`)
	s.Object("/registry/configmaps/other/a", "v1", "ConfigMap", "", "")
	s.Object("/registry/secrets/shop/s", "v1", "Secret", "", `,"data":{"p":"c2VjcmV0"}`)                                                                      // 5
	s.Object("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition) // 6
	s.Object("/registry/test.io/ships/shop/argo", "test.io/v1", "Ship", "", "")
	s.Set("/registry/secrets/shop/x", "k8s:enc:aescbc:v1:key1:\x01\x02") // 8
	s.Set("/config/app", "plain\x1b[31m\n")
	s.Set("/config/b\x1b", "\xff") // 10
	s.Set("/registry/pods/shop/bad", "k8s\x00\xff")
	check := func(from string) {
		for _, tt := range []struct{ args, want string }{
			{"get cm/a -n shop", "apiVersion: v1\ndata:\n  k: new\nkind: ConfigMap\nmetadata:\n  creationTimestamp: \"2026-01-02T03:04:05Z\"\n  labels:\n    app: web\n  name: a\n  namespace: shop\n  resourceVersion: \"3\"\n"},
			{"get cm -A", "NAMESPACE   NAME          CREATED                REVISION   SIZE\nother       configmap/a   unknown                4          82 B\nshop        configmap/a   2026-01-02T03:04:05Z   3          166 B\n"},
			{"get cm a b -n shop -o name", "configmap/a\nkeelson: not found: configmaps \"b\" in the namespace shop, at revision 11 of PLACE; keelson log shows whether it was deleted\nexit code 1\n"},
			{"get cm/a -A -o name", "configmap/a\nconfigmap/a\n"},
			{"get secret/s -n shop -o json", "{\n    \"apiVersion\": \"v1\",\n    \"data\": {\n        \"p\": \"***\"\n    },\n    \"kind\": \"Secret\",\n    \"metadata\": {\n        \"name\": \"s\",\n        \"namespace\": \"shop\",\n        \"resourceVersion\": \"5\"\n    }\n}\n"},
			{"get secret/x -n shop", "created: 8\nkey: /registry/secrets/shop/x\nproblem: encrypted by aescbc with the key \"key1\"\nrevision: 8\n" +
				"keelson: warning: 1 objects cannot be read, such as secret/x -n shop: encrypted by aescbc with the key \"key1\"; the output has no manifests for them\n"},
			{"get shp -n shop -o name", "ship.test.io/argo\n"},
			{"get ships.test.io/argo -n shop -o name", "ship.test.io/argo\n"},
			{"ls -n shop -o name", "configmap/a\npod/bad\nsecret/s\nsecret/x\nship.test.io/argo\n"},
			{"ls -n shop -l app=web -o name", "configmap/a\nkeelson: warning: -l left out 2 objects whose labels cannot be read: they are encrypted (use --encryption-provider-config), damaged or compacted\n"},
			{"get secrets", "keelson: no objects found at revision 11 of PLACE; to search namespaces other than default, use -n or -A\n"},
			{"ls -n empty", "keelson: no objects found at revision 11 of PLACE\n"},
			{"ls /config/", "NAME              CREATED   REVISION   SIZE\n/config/app       unknown   9          11 B\n/config/b\\u001b   unknown   10         1 B\n"},
			{"get /config/app", "plain\x1b[31m\n"},
			{"get /config/b\x1b -o yaml", "base64: /w==\ncreated: 10\nkey: \"/config/b\\e\"\nrevision: 10\n"},
			{"get --raw /config/a* -o name", "/config/app\n"},
			{"get nonsense", "keelson: PLACE has no resource type \"nonsense\": use kubectl's names, such as deploy or deployments.apps, or --raw for keys\nexit code 2\n"},
		} {
			clitest.Finds(t, from, tt.want, strings.Fields(tt.args)...)
		}
	}
	check(s.Endpoint)
	clitest.Finds(t, s.Endpoint, "apiVersion: v1\ndata:\n  k: old\nkind: ConfigMap\nmetadata:\n  creationTimestamp: \"2026-01-02T03:04:05Z\"\n  labels:\n    app: web\n  name: a\n  namespace: shop\n  resourceVersion: \"2\"\n",
		"get", "cm/a", "-n", "shop", "--revision=2")
	clitest.PrintsLine(t, clitest.ExitFailed, "or read the running server by its address", "ls", "--from="+s.Dir)
	s.Stop()
	check(s.Dir)
}

// managed returns metadata that names the programs which changed an object, and the
// second of each change.
func managed(programs ...string) string {
	var entries []string
	for i := 0; i < len(programs); i += 2 {
		entries = append(entries, fmt.Sprintf(`{"manager":"%s","operation":"Update","time":"2026-01-02T03:04:%sZ","fieldsV1":{"f:data":{"f:%d":{}}}}`, programs[i], programs[i+1], i))
	}
	return `"creationTimestamp":"2026-01-02T03:04:00Z","managedFields":[` + strings.Join(entries, ",") + `],`
}

func TestTop(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const a, b = "/registry/configmaps/shop/a", "/registry/configmaps/other/b"
	s.Object(a, "v1", "ConfigMap", managed("one", "00"), `,"data":{"0":"1"}`) // 2
	s.Object(b, "v1", "ConfigMap", managed("one", "01"), `,"data":{"0":"1"}`)
	s.Object(a, "v1", "ConfigMap", managed("one", "00", "two", "07"), `,"data":{"0":"1","2":"2"}`)
	s.Set("/config/x", strings.Repeat("x", 2000))
	_, err := s.Compact(t.Context(), 4) // removes the first version of a
	testaid.Must(t, err)
	s.Remove(b)
	s.Object(a, "v1", "ConfigMap", managed("one", "09", "two", "07"), `,"data":{"0":"3","2":"2"}`)
	check := func(from string) {
		clitest.Finds(t, from, `RESOURCE     NAMESPACE   OBJECTS   SIZE      OLD VERSIONS   THEIR SIZE
/config/                 1         2.0 KiB   0              0 B
configmaps   shop        1         398 B     1              398 B
configmaps   other       0         0 B       2              318 B
all                      2         2.4 KiB   3              716 B
`, "top")
		clitest.Finds(t, from, `RESOURCE   NAMESPACE   OBJECTS   SIZE      OLD VERSIONS   THEIR SIZE
/config/               1         2.0 KiB   0              0 B
… 2 more               1         398 B     3              716 B
all                    2         2.4 KiB   3              716 B
`, "top", "--show=1")
		clitest.Finds(t, from, `revisions 5 to 7: 2026-01-02T03:04:09Z until 2026-01-02T03:04:09Z, 0s
BY        RESOURCE     WRITES   BYTES
unknown   /config/     1        2.0 KiB
one       configmaps   1        398 B
unknown   configmaps   1        28 B
all                    3        2.4 KiB
`, "top", "--writes")
	}
	check(s.Endpoint)
	s.Stop()
	check(s.Dir)
}

func TestTopWithoutWrites(t *testing.T) {
	t.Parallel()
	clitest.Finds(t, clitest.NewStore(t).Endpoint, `no writes after revision 1, where the history begins
BY    RESOURCE   WRITES   BYTES
all              0        0 B
`, "top", "--writes")
}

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

func TestLogNoStatus(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const web = "/registry/deployments/shop/web"
	s.Object(web, "apps/v1", "Deployment", managed("one", "00"), `,"spec":{"replicas":1}`)                             // 2
	s.Object(web, "apps/v1", "Deployment", managed("one", "00", "x", "01"), `,"spec":{"replicas":1},"status":{"a":1}`) // 3
	s.Object(web, "apps/v1", "Deployment", managed("one", "00", "x", "02"), `,"spec":{"replicas":2},"status":{"a":2}`) // 4
	s.Object(web, "apps/v1", "Deployment", managed("one", "00", "x", "03"), `,"spec":{"replicas":2}`)                  // 5
	s.Remove(web)                                                                                                      // 6
	clitest.Finds(t, s.Endpoint, `REVISION   TIME                   BY        OBJECT                        CHANGE
2          2026-01-02T03:04:00Z   one       deployment.apps/web -n shop   created
4          2026-01-02T03:04:02Z   x         deployment.apps/web -n shop   spec.replicas: 1 → 2
6          unknown                unknown   deployment.apps/web -n shop   deleted
`, "log", "deploy/web", "-n", "shop", "--no-status")
}

func TestUndelete(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const a, secret = "/registry/configmaps/shop/a", "/registry/secrets/shop/s"
	s.Object("/registry/namespaces/shop", "v1", "Namespace", managed(), "") // 2
	s.Object("/registry/configmaps/shop/purpose", "v1", "ConfigMap", managed(), "")
	s.Object(a, "v1", "ConfigMap", managed(), `,"data":{"k":"old"}`) // 4
	s.Object(a, "v1", "ConfigMap", managed(), `,"data":{"k":"new"}`)
	s.Object(secret, "v1", "Secret", managed(), `,"data":{"p":"c2VjcmV0"}`)
	s.Object("/registry/test.io/ships/shop/argo", "test.io/v1", "Ship", managed(), `,"masts":1`)
	s.Object("/registry/pods/shop/p", "v1", "Pod", `"ownerReferences":[{"apiVersion":"apps/v1","kind":"ReplicaSet","controller":true}],`, "") // 8
	s.Object("/registry/configmaps/other/a", "v1", "ConfigMap", managed(), "")
	clitest.Finds(t, s.Endpoint, "keelson: namespaces \"shop\" was not deleted; for a past version use --revision or --at (keelson log lists them)\nexit code 1\n", "undelete", "ns/shop")
	s.Remove("/registry/configmaps/shop/purpose") // 10
	clitest.Finds(t, s.Endpoint, "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: purpose\n  namespace: shop\nkeelson: objects printed: 1\n", "undelete", "cm", "-n", "shop")
	s.Object("/registry/namespaces/shop", "v1", "Namespace", managed()+`"deletionTimestamp":"2026-01-02T04:04:05Z",`, "") // 11
	for _, key := range []string{a, secret, "/registry/test.io/ships/shop/argo", "/registry/pods/shop/p", "/registry/namespaces/shop"} {
		s.Remove(key)
	}
	s.Set("/registry/leases/shop/l", `{"apiVersion":"coordination.k8s.io/v1","kind":"Lease","metadata":{"name":"l"},"spec":{"renewTime":"2026-01-02T05:00:00.000000Z"}}`)
	whole := func(secret string) string {
		return `apiVersion: v1
kind: Namespace
metadata:
  name: shop
---
apiVersion: v1
data:
  p: ` + secret + `
kind: Secret
metadata:
  name: s
  namespace: shop
---
apiVersion: v1
data:
  k: new
kind: ConfigMap
metadata:
  name: a
  namespace: shop
---
apiVersion: test.io/v1
kind: Ship
masts: 1
metadata:
  name: argo
  namespace: shop
keelson: objects printed: 4
keelson: left out: 1 ConfigMap (deleted before their namespace or definition)
  configmap/purpose -n shop
keelson: left out: 1 Pod (recreated by controllers)
  pod/p -n shop
keelson: to restore them anyway, add --include with any of: earlier,controlled
`
	}
	check := func(from string) {
		clitest.Finds(t, from, whole("c2VjcmV0"), "undelete", "ns/shop", "--show-secrets")
		clitest.Finds(t, from, whole("'***'")+"keelson: warning: the values of 1 Secrets are masked; to restore them, add --show-secrets\n", "undelete", "ns/shop")
		clitest.Finds(t, from, "apiVersion: v1\ndata:\n  k: old\nkind: ConfigMap\nmetadata:\n  name: a\n  namespace: shop\nkeelson: objects printed: 1\n", "undelete", "cm/a", "-n", "shop", "--revision=4")
		clitest.Finds(t, from, "apiVersion: v1\ndata:\n  k: new\nkind: ConfigMap\nmetadata:\n  name: a\n  namespace: shop\n"+
			"keelson: using revision 9, the newest one known to be from 2026-01-02T04:00:00Z or earlier\nkeelson: objects printed: 1\n",
			"undelete", "cm/a", "-n", "shop", "--at=2026-01-02T04:00:00Z")
		clitest.Finds(t, from, "keelson: not found: namespaces \"none\", in revisions 0 to 17 of PLACE; a backup may have it (--from)\nexit code 1\n", "undelete", "ns/none")
		clitest.Finds(t, from, "keelson: no deleted objects found in revisions 0 to 17 of PLACE; a backup may have them (--from)\nexit code 1\n", "undelete", "cm", "-n", "none")
	}
	check(s.Endpoint)
	s.Stop()
	check(s.Dir)
}

func TestDiff(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const a, secret = "/registry/configmaps/shop/a", "/registry/secrets/shop/s"
	s.Object(a, "v1", "ConfigMap", managed("x", "01"), `,"data":{"k":"old"}`) // 2
	s.Object(secret, "v1", "Secret", managed(), `,"data":{"p":"c2VjcmV0","same":"YQ=="}`)
	s.Object("/registry/configmaps/shop/same", "v1", "ConfigMap", managed(), "") // 4
	backup := filepath.Join(t.TempDir(), "backup.db")
	if code, stdout, stderr := clitest.Exec(t, t.TempDir(), "snapshot", "save", backup, "--endpoints="+s.Endpoint); code != clitest.ExitOK {
		t.Fatalf("save: %s%s", stdout, stderr)
	}
	s.Object(a, "v1", "ConfigMap", managed("x", "02"), `,"data":{"k":"new"}`)
	s.Object(secret, "v1", "Secret", managed(), `,"data":{"p":"b3RoZXI=","same":"YQ=="}`)
	s.Object("/registry/leases/shop/l", "coordination.k8s.io/v1", "Lease", managed(), "")
	s.Set("/config/x", "1") // 8
	changed := func(first, second string) string {
		return `--- configmap/a -n shop, ` + first + `
+++ configmap/a -n shop, ` + second + `
@@ -1,6 +1,6 @@
 apiVersion: v1
 data:
-  k: old
+  k: new
 kind: ConfigMap
 metadata:
   creationTimestamp: "2026-01-02T03:04:00Z"
`
	}
	masked := func(first, second string) string {
		return `--- secret/s -n shop, ` + first + `
+++ secret/s -n shop, ` + second + `
@@ -1,6 +1,6 @@
 apiVersion: v1
 data:
-  p: '***'
+  p: '*** (another value)'
   same: '***'
 kind: Secret
 metadata:
exit code 1
`
	}
	clitest.Finds(t, s.Endpoint, changed("revision 4 of PLACE", "revision 8 of PLACE")+masked("revision 4 of PLACE", "revision 8 of PLACE"), "diff", "-n", "shop", "--revision=4")
	clitest.Finds(t, backup, changed("revision 4 of PLACE", "revision 8 of "+s.Endpoint)+masked("revision 4 of PLACE", "revision 8 of "+s.Endpoint), "diff", "-n", "shop", "--to="+s.Endpoint)
	clitest.Finds(t, s.Endpoint, changed("revision 2 of PLACE", "revision 5 of PLACE")+"exit code 1\n", "diff", "cm/a", "-n", "shop", "--revision=2", "--to-revision=5")
	clitest.Finds(t, s.Endpoint, "", "diff", "cm/same", "-n", "shop", "--revision=4")
	clitest.Finds(t, s.Endpoint, "--- /config/x, revision 1 of PLACE\n+++ /config/x, revision 8 of PLACE\n@@ -0,0 +1,1 @@\n+1\nexit code 1\n", "diff", "/config/")
	clitest.Finds(t, s.Endpoint, "keelson: revision 9: it is newer than the newest, 8\nexit code 2\n", "diff", "--revision=9")
}

func TestCheckObjects(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", managed(), "")
	s.Set("/registry/masterleases/10.0.0.1", `{"apiVersion":"v1","kind":"Endpoints","metadata":{}}`)
	clitest.Finds(t, s.Endpoint, "PLACE: 1 objects, revision 3: all is well\n", "check", "--objects")
	s.Set("/registry/pods/shop/bad", "k8s\x00\xff")
	s.Set("/registry/secrets/shop/x", "k8s:enc:aescbc:v1:key1:\x01\x02")
	s.Set("/registry/configmaps/root/shop/b", `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"b","namespace":"shop"}}`)
	check := func(from string) {
		code, stdout, stderr := clitest.Exec(t, t.TempDir(), "check", "--objects", "--from="+from)
		for _, want := range []string{
			"object: /registry/pods/shop/bad: it cannot be decoded: ", "such as /registry/configmaps/root/shop/b, have a name that differs from their key",
			"note: 1 objects were not checked, such as /registry/secrets/shop/x: they are encrypted; use --encryption-provider-config\n", ": 4 objects, revision 6: 1 thing is wrong\n",
		} {
			if !strings.Contains(stdout, want) || code != clitest.ExitFailed || stderr != "" {
				t.Errorf("%s: exit code %d, and nothing says %q:\n%s%s", from, code, want, stdout, stderr)
			}
		}
	}
	check(s.Endpoint)
	s.Stop()
	check(s.Dir)
	if code, stdout, _ := clitest.Exec(t, t.TempDir(), "check", "--objects", "--data-dir="+s.Dir); code != clitest.ExitFailed || !strings.Contains(stdout, "1 thing is wrong") {
		t.Errorf("--data-dir: exit code %d, %s", code, stdout)
	}
	clitest.PrintsLine(t, clitest.ExitUsage, "--from works only with --objects", "check", "--from="+s.Dir)
}

func TestCheckObjectsListsAllFindings(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for i := range 22 {
		s.Set(fmt.Sprintf("/registry/pods/shop/p%02d", i), "k8s\x00\xff")
	}
	line := "check --objects --from=" + s.Endpoint
	clitest.Prints(t, clitest.ExitFailed, line, "object: 2 more like these\nnote: to list all findings, add -w json\n")
	var r struct {
		Findings, Omitted []struct{ Kind, Where, Problem, Advice string }
		More              map[string]int
	}
	testaid.Must(t, json.Unmarshal([]byte(clitest.Prints(t, clitest.ExitFailed, line+" -w json")), &r))
	if len(r.Findings) != 20 || r.More["object"] != 2 || len(r.Omitted) != 2 {
		t.Fatalf("%d findings, more %v, %d omitted; want 20, 2 and 2", len(r.Findings), r.More, len(r.Omitted))
	}
	want := r.Findings[0]
	if want.Where = "/registry/pods/shop/p21"; r.Omitted[1] != want {
		t.Errorf("the last finding is %v, want %v", r.Omitted[1], want)
	}
}

// TestNewerKubernetes: fields that only a newer Kubernetes knows are shown, but left out
// of manifests.
func TestNewerKubernetes(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	field := func(number protowire.Number, value string) string {
		return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), value))
	}
	configMap := field(1, field(1, "a")+field(3, "shop")) + field(99, "new")
	s.Set("/registry/configmaps/shop/a", "k8s\x00"+field(1, field(1, "v1")+field(2, "ConfigMap"))+field(2, configMap))
	code, stdout, stderr := clitest.Exec(t, t.TempDir(), "get", "cm/a", "-n", "shop", "--from="+s.Endpoint)
	if code != clitest.ExitOK || !strings.Contains(stdout, `"99"`) || !strings.Contains(stderr, "does not know, such as 99; they were printed") {
		t.Errorf("get: exit code %d, %s%s", code, stdout, stderr)
	}
	code, stdout, stderr = clitest.Exec(t, t.TempDir(), "undelete", "cm/a", "-n", "shop", "--revision=2", "--from="+s.Endpoint)
	if code != clitest.ExitOK || strings.Contains(stdout, "99") || !strings.Contains(stdout, "name: a") || !strings.Contains(stderr, "does not know, such as 99; they were left out") {
		t.Errorf("undelete: exit code %d, %s%s", code, stdout, stderr)
	}
}
