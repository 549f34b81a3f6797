package cmd

import (
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/keelson-io/keelson/pkg/embed"
	"github.com/keelson-io/keelson/pkg/object"
)

// kubeStore is a keelson with objects in the form in which kube-apiserver stores custom
// ones. test/apiserver tests what kube-apiserver really stores.
type kubeStore struct {
	*clientv3.Client
	t        *testing.T
	server   *embed.Server
	dir      string
	endpoint string
}

func newKubeStore(t *testing.T) *kubeStore {
	t.Helper()
	dir := shortDir(t)
	s := &kubeStore{t: t, dir: filepath.Join(dir, "data"), endpoint: "unix://" + dir + "/k.sock"}
	logger := logrus.New()
	logger.SetOutput(io.Discard)
	cfg := embed.Config{DataDir: s.dir, ListenClientURLs: []string{s.endpoint}, Logger: logrus.NewEntry(logger)}
	cfg.Now = func() time.Time { return time.Unix(0, 0) } // only the objects have times
	var err error
	s.server, err = embed.Start(t.Context(), cfg)
	must(t, err)
	t.Cleanup(s.stop)
	s.Client = connect(t, s.endpoint)
	return s
}

func (s *kubeStore) put(key, value string) {
	s.t.Helper()
	_, err := s.Put(s.t.Context(), key, value)
	must(s.t, err)
}

// object puts an object. more has the fields besides kind and metadata.
func (s *kubeStore) object(key, apiVersion, kind, metadata, more string) {
	s.t.Helper()
	_, namespace, name, ok := object.ParseKey(strings.TrimPrefix(key, "/registry/"))
	if !ok {
		s.t.Fatalf("%s is no object's key", key)
	}
	if namespace != "" {
		metadata += fmt.Sprintf(`"namespace":%q,`, namespace)
	}
	s.put(key, fmt.Sprintf(`{"apiVersion":%q,"kind":%q,"metadata":{%s"name":%q}%s}`, apiVersion, kind, metadata, name, more))
}

func (s *kubeStore) remove(key string) {
	s.t.Helper()
	_, err := s.Delete(s.t.Context(), key)
	must(s.t, err)
}

// stop ends the server, so that its data can be read directly.
func (s *kubeStore) stop() {
	s.t.Helper()
	must(s.t, s.server.Close())
}

// TestHistoryRetention: what a compaction has removed is found with times, in the server and in
// its data directory, and other clients do not see it.
func TestHistoryRetention(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	data, endpoint := filepath.Join(dir, "data"), "unix://"+dir+"/k.sock"
	server := startProcess(t, dir, nil, "--data-dir="+data, "--listen-client-urls="+endpoint, "--history-retention=1h")
	server.says(ready)
	s := &kubeStore{t: t, Client: connect(t, endpoint)}
	s.object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", `,"data":{"k":"v"}`)
	s.put("/config/app", "old")
	s.put("/config/app", "new")
	s.remove("/registry/configmaps/shop/a")
	last, err := s.Put(t.Context(), "/config/other", "x")
	must(t, err)
	_, err = s.Compact(t.Context(), last.Header.Revision, clientv3.WithCompactPhysical())
	must(t, err)
	times := regexp.MustCompile(`20\d\d-\d\d-\d\dT\d\d:\d\d:\d\dZ`)
	check := func(from string) {
		for args, want := range map[string]string{
			"undelete cm/a -n shop":        "kind: ConfigMap",
			"log /config/app":              "3          TIME",
			"log cm/a -n shop":             "5          TIME",
			"get /config/app --revision=3": "old",
		} {
			code, stdout, stderr := outcome(t, t.TempDir(), append(strings.Fields(args), "--from="+from)...)
			if code != exitOK || !strings.Contains(times.ReplaceAllString(stdout, "TIME"), want) {
				t.Errorf("keelson %s --from=%s: exit code %d\n%s%s", args, from, code, stdout, stderr)
			}
		}
	}
	check(endpoint)
	server.signal(syscall.SIGTERM)
	if code := server.ends(); code != 0 {
		t.Fatalf("the server ends with %d", code)
	}
	check(data)
}

// finds runs a command on the data at from and compares its whole output.
func finds(t *testing.T, from, want string, args ...string) {
	t.Helper()
	code, stdout, stderr := outcome(t, t.TempDir(), append(args, "--from="+from)...)
	got := strings.ReplaceAll(stdout+stderr, from, "PLACE")
	if code != exitOK {
		got += fmt.Sprintf("exit code %d\n", code)
	}
	if got != want {
		t.Errorf("keelson %s:\n%s\nwant\n%s", strings.Join(args, " "), got, want)
	}
}

const definition = `,"spec":{"group":"test.io","scope":"Namespaced","names":{"plural":"ships","singular":"ship","kind":"Ship","shortNames":["shp"]}}`

// TestGet: a server and its data directory give the same output.
func TestGet(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/configmaps/shop/a", "v1", "ConfigMap", `"labels":{"app":"web"},"creationTimestamp":"2026-01-02T03:04:05Z",`, `,"data":{"k":"old"}`) // 2
	s.object("/registry/configmaps/shop/a", "v1", "ConfigMap", `"labels":{"app":"web"},"creationTimestamp":"2026-01-02T03:04:05Z",`, `,"data":{"k":"new"}`)
	s.object("/registry/configmaps/other/a", "v1", "ConfigMap", "", "")
	s.object("/registry/secrets/shop/s", "v1", "Secret", "", `,"data":{"p":"c2VjcmV0"}`)                                                                      // 5
	s.object("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition) // 6
	s.object("/registry/test.io/ships/shop/argo", "test.io/v1", "Ship", "", "")
	s.put("/registry/secrets/shop/x", "k8s:enc:aescbc:v1:key1:\x01\x02") // 8
	s.put("/config/app", "plain\x1b[31m\n")
	s.put("/config/b\x1b", "\xff") // 10
	s.put("/registry/pods/shop/bad", "k8s\x00\xff")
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
			finds(t, from, tt.want, strings.Fields(tt.args)...)
		}
	}
	check(s.endpoint)
	finds(t, s.endpoint, "apiVersion: v1\ndata:\n  k: old\nkind: ConfigMap\nmetadata:\n  creationTimestamp: \"2026-01-02T03:04:05Z\"\n  labels:\n    app: web\n  name: a\n  namespace: shop\n  resourceVersion: \"2\"\n",
		"get", "cm/a", "-n", "shop", "--revision=2")
	says(t, exitFailed, "or read the running server by its address", "ls", "--from="+s.dir)
	s.stop()
	check(s.dir)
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
	s := newKubeStore(t)
	const a, b = "/registry/configmaps/shop/a", "/registry/configmaps/other/b"
	s.object(a, "v1", "ConfigMap", managed("one", "00"), `,"data":{"0":"1"}`) // 2
	s.object(b, "v1", "ConfigMap", managed("one", "01"), `,"data":{"0":"1"}`)
	s.object(a, "v1", "ConfigMap", managed("one", "00", "two", "07"), `,"data":{"0":"1","2":"2"}`)
	s.put("/config/x", strings.Repeat("x", 2000))
	_, err := s.Compact(t.Context(), 4) // removes the first version of a
	must(t, err)
	s.remove(b)
	s.object(a, "v1", "ConfigMap", managed("one", "09", "two", "07"), `,"data":{"0":"3","2":"2"}`)
	check := func(from string) {
		finds(t, from, `RESOURCE     NAMESPACE   OBJECTS   SIZE      OLD VERSIONS   THEIR SIZE
/config/                 1         2.0 KiB   0              0 B
configmaps   shop        1         398 B     1              398 B
configmaps   other       0         0 B       2              318 B
all                      2         2.4 KiB   3              716 B
`, "top")
		finds(t, from, `RESOURCE   NAMESPACE   OBJECTS   SIZE      OLD VERSIONS   THEIR SIZE
/config/               1         2.0 KiB   0              0 B
… 2 more               1         398 B     3              716 B
all                    2         2.4 KiB   3              716 B
`, "top", "--show=1")
		finds(t, from, `revisions 5 to 7: 2026-01-02T03:04:09Z until 2026-01-02T03:04:09Z, 0s
BY        RESOURCE     WRITES   BYTES
unknown   /config/     1        2.0 KiB
one       configmaps   1        398 B
unknown   configmaps   1        28 B
all                    3        2.4 KiB
`, "top", "--writes")
	}
	check(s.endpoint)
	s.stop()
	check(s.dir)
}

func TestTopWithoutWrites(t *testing.T) {
	t.Parallel()
	finds(t, newKubeStore(t).endpoint, `no writes after revision 1, where the history begins
BY    RESOURCE   WRITES   BYTES
all              0        0 B
`, "top", "--writes")
}

func TestLog(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const a, secret = "/registry/configmaps/shop/a", "/registry/secrets/shop/s"
	s.object(a, "v1", "ConfigMap", managed("one", "00"), `,"data":{"0":"1"}`) // 2
	s.object(secret, "v1", "Secret", managed("one", "01"), `,"data":{"0":"aGlkZGVu"}`)
	s.object(secret, "v1", "Secret", managed("two", "02"), `,"data":{"0":"c2VjcmV0"}`)
	s.object(a, "v1", "ConfigMap", managed("one", "00", "two", "07"), `,"data":{"0":"1","2":"2"}`) // 5
	_, err := s.Compact(t.Context(), 3)
	must(t, err)
	s.remove(a)                                                                                    // 6
	s.object(a, "v1", "ConfigMap", managed(`three\u001b`, "09"), `,"data":{"0":"again"}`)          // 7
	s.object("/registry/leases/shop/l", "coordination.k8s.io/v1", "Lease", managed("x", "09"), "") // 8
	s.put("/config/x", "1")
	s.put("/config/x", "2")
	s.put("/registry/secrets/other/e", "k8s:enc:aescbc:v1:key1:\x01\x02")
	check := func(from string) {
		const compacted = "keelson: older versions than revision 3 are compacted; a backup may have them (--from)\n"
		finds(t, from, `REVISION   TIME                   BY            OBJECT                CHANGE
2          2026-01-02T03:04:00Z   one           configmap/a -n shop   created
3          2026-01-02T03:04:00Z   one           secret/s -n shop      created
4          2026-01-02T03:04:02Z   two           secret/s -n shop      data.0: "***" → "***"
5          2026-01-02T03:04:07Z   two           configmap/a -n shop   data.2: none → "2"
6          unknown                unknown       configmap/a -n shop   deleted
7          2026-01-02T03:04:00Z   three\u001b   configmap/a -n shop   created
`+compacted, "log", "-n", "shop")
		finds(t, from, `{"revision":3,"time":"2026-01-02T03:04:00Z","by":["one"],"namespace":"shop","name":"secret/s","change":"created"}
{"revision":4,"time":"2026-01-02T03:04:02Z","by":["two"],"namespace":"shop","name":"secret/s","change":"changed","fields":[{"path":"data.0","before":"aGlkZGVu","after":"c2VjcmV0"}]}
`+compacted, "log", "secret/s", "-n", "shop", "-o", "json", "--show-secrets")
		finds(t, from, `REVISION   TIME      BY        OBJECT      CHANGE
9          unknown   unknown   /config/x   created
10         unknown   unknown   /config/x   changed
`+compacted, "log", "/config/")
		finds(t, from, `REVISION   TIME      BY        OBJECT              CHANGE
11         unknown   unknown   secret/e -n other   created; encrypted by aescbc with the key "key1"
`+compacted, "log", "secret/e", "-n", "other")
		finds(t, from, "REVISION   TIME   BY   OBJECT   CHANGE\nkeelson: no versions found in revisions 3 to 11 of PLACE\nexit code 1\n", "log", "cm/b", "-n", "shop")
		finds(t, from, "REVISION   TIME   BY   OBJECT   CHANGE\nkeelson: no versions found in revisions 3 to 11 of PLACE; to search namespaces other than default, use -n or -A\nexit code 1\n", "log", "cm/b")
	}
	check(s.endpoint)
	s.stop()
	check(s.dir)
}

func TestLogNoStatus(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const web = "/registry/deployments/shop/web"
	s.object(web, "apps/v1", "Deployment", managed("one", "00"), `,"spec":{"replicas":1}`)                             // 2
	s.object(web, "apps/v1", "Deployment", managed("one", "00", "x", "01"), `,"spec":{"replicas":1},"status":{"a":1}`) // 3
	s.object(web, "apps/v1", "Deployment", managed("one", "00", "x", "02"), `,"spec":{"replicas":2},"status":{"a":2}`) // 4
	s.object(web, "apps/v1", "Deployment", managed("one", "00", "x", "03"), `,"spec":{"replicas":2}`)                  // 5
	s.remove(web)                                                                                                      // 6
	finds(t, s.endpoint, `REVISION   TIME                   BY        OBJECT                        CHANGE
2          2026-01-02T03:04:00Z   one       deployment.apps/web -n shop   created
4          2026-01-02T03:04:02Z   x         deployment.apps/web -n shop   spec.replicas: 1 → 2
6          unknown                unknown   deployment.apps/web -n shop   deleted
`, "log", "deploy/web", "-n", "shop", "--no-status")
}

func TestUndelete(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const a, secret = "/registry/configmaps/shop/a", "/registry/secrets/shop/s"
	s.object("/registry/namespaces/shop", "v1", "Namespace", managed(), "") // 2
	s.object("/registry/configmaps/shop/purpose", "v1", "ConfigMap", managed(), "")
	s.object(a, "v1", "ConfigMap", managed(), `,"data":{"k":"old"}`) // 4
	s.object(a, "v1", "ConfigMap", managed(), `,"data":{"k":"new"}`)
	s.object(secret, "v1", "Secret", managed(), `,"data":{"p":"c2VjcmV0"}`)
	s.object("/registry/test.io/ships/shop/argo", "test.io/v1", "Ship", managed(), `,"masts":1`)
	s.object("/registry/pods/shop/p", "v1", "Pod", `"ownerReferences":[{"apiVersion":"apps/v1","kind":"ReplicaSet","controller":true}],`, "") // 8
	s.object("/registry/configmaps/other/a", "v1", "ConfigMap", managed(), "")
	finds(t, s.endpoint, "keelson: namespaces \"shop\" was not deleted; for a past version use --revision or --at (keelson log lists them)\nexit code 1\n", "undelete", "ns/shop")
	s.remove("/registry/configmaps/shop/purpose") // 10
	finds(t, s.endpoint, "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: purpose\n  namespace: shop\nkeelson: objects printed: 1\n", "undelete", "cm", "-n", "shop")
	s.object("/registry/namespaces/shop", "v1", "Namespace", managed()+`"deletionTimestamp":"2026-01-02T04:04:05Z",`, "") // 11
	for _, key := range []string{a, secret, "/registry/test.io/ships/shop/argo", "/registry/pods/shop/p", "/registry/namespaces/shop"} {
		s.remove(key)
	}
	s.put("/registry/leases/shop/l", `{"apiVersion":"coordination.k8s.io/v1","kind":"Lease","metadata":{"name":"l"},"spec":{"renewTime":"2026-01-02T05:00:00.000000Z"}}`)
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
		finds(t, from, whole("c2VjcmV0"), "undelete", "ns/shop", "--show-secrets")
		finds(t, from, whole("'***'")+"keelson: warning: the values of 1 Secrets are masked; to restore them, add --show-secrets\n", "undelete", "ns/shop")
		finds(t, from, "apiVersion: v1\ndata:\n  k: old\nkind: ConfigMap\nmetadata:\n  name: a\n  namespace: shop\nkeelson: objects printed: 1\n", "undelete", "cm/a", "-n", "shop", "--revision=4")
		finds(t, from, "apiVersion: v1\ndata:\n  k: new\nkind: ConfigMap\nmetadata:\n  name: a\n  namespace: shop\n"+
			"keelson: using revision 9, the newest one known to be from 2026-01-02T04:00:00Z or earlier\nkeelson: objects printed: 1\n",
			"undelete", "cm/a", "-n", "shop", "--at=2026-01-02T04:00:00Z")
		finds(t, from, "keelson: not found: namespaces \"none\", in revisions 0 to 17 of PLACE; a backup may have it (--from)\nexit code 1\n", "undelete", "ns/none")
		finds(t, from, "keelson: no deleted objects found in revisions 0 to 17 of PLACE; a backup may have them (--from)\nexit code 1\n", "undelete", "cm", "-n", "none")
	}
	check(s.endpoint)
	s.stop()
	check(s.dir)
}

func TestDiff(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const a, secret = "/registry/configmaps/shop/a", "/registry/secrets/shop/s"
	s.object(a, "v1", "ConfigMap", managed("x", "01"), `,"data":{"k":"old"}`) // 2
	s.object(secret, "v1", "Secret", managed(), `,"data":{"p":"c2VjcmV0","same":"YQ=="}`)
	s.object("/registry/configmaps/shop/same", "v1", "ConfigMap", managed(), "") // 4
	backup := filepath.Join(t.TempDir(), "backup.db")
	if code, stdout, stderr := outcome(t, t.TempDir(), "snapshot", "save", backup, "--endpoints="+s.endpoint); code != exitOK {
		t.Fatalf("save: %s%s", stdout, stderr)
	}
	s.object(a, "v1", "ConfigMap", managed("x", "02"), `,"data":{"k":"new"}`)
	s.object(secret, "v1", "Secret", managed(), `,"data":{"p":"b3RoZXI=","same":"YQ=="}`)
	s.object("/registry/leases/shop/l", "coordination.k8s.io/v1", "Lease", managed(), "")
	s.put("/config/x", "1") // 8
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
	finds(t, s.endpoint, changed("revision 4 of PLACE", "revision 8 of PLACE")+masked("revision 4 of PLACE", "revision 8 of PLACE"), "diff", "-n", "shop", "--revision=4")
	finds(t, backup, changed("revision 4 of PLACE", "revision 8 of "+s.endpoint)+masked("revision 4 of PLACE", "revision 8 of "+s.endpoint), "diff", "-n", "shop", "--to="+s.endpoint)
	finds(t, s.endpoint, changed("revision 2 of PLACE", "revision 5 of PLACE")+"exit code 1\n", "diff", "cm/a", "-n", "shop", "--revision=2", "--to-revision=5")
	finds(t, s.endpoint, "", "diff", "cm/same", "-n", "shop", "--revision=4")
	finds(t, s.endpoint, "--- /config/x, revision 1 of PLACE\n+++ /config/x, revision 8 of PLACE\n@@ -0,0 +1,1 @@\n+1\nexit code 1\n", "diff", "/config/")
	finds(t, s.endpoint, "keelson: revision 9: it is newer than the newest, 8\nexit code 2\n", "diff", "--revision=9")
}

func TestCheckObjects(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/configmaps/shop/a", "v1", "ConfigMap", managed(), "")
	s.put("/registry/masterleases/10.0.0.1", `{"apiVersion":"v1","kind":"Endpoints","metadata":{}}`)
	finds(t, s.endpoint, "PLACE: 1 objects, revision 3: all is well\n", "check", "--objects")
	s.put("/registry/pods/shop/bad", "k8s\x00\xff")
	s.put("/registry/secrets/shop/x", "k8s:enc:aescbc:v1:key1:\x01\x02")
	s.put("/registry/configmaps/root/shop/b", `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"b","namespace":"shop"}}`)
	check := func(from string) {
		code, stdout, stderr := outcome(t, t.TempDir(), "check", "--objects", "--from="+from)
		for _, want := range []string{
			"object: /registry/pods/shop/bad: it cannot be decoded: ", "such as /registry/configmaps/root/shop/b, have a name that differs from their key",
			"note: 1 objects were not checked, such as /registry/secrets/shop/x: they are encrypted; use --encryption-provider-config\n", ": 4 objects, revision 6: 1 thing is wrong\n",
		} {
			if !strings.Contains(stdout, want) || code != exitFailed || stderr != "" {
				t.Errorf("%s: exit code %d, and nothing says %q:\n%s%s", from, code, want, stdout, stderr)
			}
		}
	}
	check(s.endpoint)
	s.stop()
	check(s.dir)
	if code, stdout, _ := outcome(t, t.TempDir(), "check", "--objects", "--data-dir="+s.dir); code != exitFailed || !strings.Contains(stdout, "1 thing is wrong") {
		t.Errorf("--data-dir: exit code %d, %s", code, stdout)
	}
	says(t, exitUsage, "--from works only with --objects", "check", "--from="+s.dir)
}

func TestCheckObjectsListsAllFindings(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	for i := range 22 {
		s.put(fmt.Sprintf("/registry/pods/shop/p%02d", i), "k8s\x00\xff")
	}
	line := "check --objects --from=" + s.endpoint
	prints(t, exitFailed, line, "object: 2 more like these\nnote: to list all findings, add -w json\n")
	var r struct {
		Findings, Omitted []struct{ Kind, Where, Problem, Advice string }
		More              map[string]int
	}
	must(t, json.Unmarshal([]byte(prints(t, exitFailed, line+" -w json")), &r))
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
	s := newKubeStore(t)
	field := func(number protowire.Number, value string) string {
		return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), value))
	}
	configMap := field(1, field(1, "a")+field(3, "shop")) + field(99, "new")
	s.put("/registry/configmaps/shop/a", "k8s\x00"+field(1, field(1, "v1")+field(2, "ConfigMap"))+field(2, configMap))
	code, stdout, stderr := outcome(t, t.TempDir(), "get", "cm/a", "-n", "shop", "--from="+s.endpoint)
	if code != exitOK || !strings.Contains(stdout, `"99"`) || !strings.Contains(stderr, "does not know, such as 99; they were printed") {
		t.Errorf("get: exit code %d, %s%s", code, stdout, stderr)
	}
	code, stdout, stderr = outcome(t, t.TempDir(), "undelete", "cm/a", "-n", "shop", "--revision=2", "--from="+s.endpoint)
	if code != exitOK || strings.Contains(stdout, "99") || !strings.Contains(stdout, "name: a") || !strings.Contains(stderr, "does not know, such as 99; they were left out") {
		t.Errorf("undelete: exit code %d, %s%s", code, stdout, stderr)
	}
}
