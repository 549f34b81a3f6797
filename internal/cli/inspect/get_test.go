package inspect_test

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestNamespaceHintOnlyWhereItHelps(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "configmaps/shop/app", "v1", "ConfigMap", "", "")
	for command, code := range map[string]int{"get": clitest.ExitOK, "diff": clitest.ExitOK, "log": clitest.ExitFailed, "undelete": clitest.ExitFailed} {
		for args, want := range map[string]bool{"ns": false, "pv": false, "/none/": false, "pods -A": false, "pods": true, "ns,pods": true} {
			if out := prints(t, code, command+" "+args+" --from="+s.Endpoint); strings.Contains(out, "-n or -A") != want {
				t.Errorf("%s %s: want a hint: %t, got:\n%s", command, args, want, out)
			}
		}
	}
	if out := prints(t, clitest.ExitFailed, "log ns/none --from="+s.Endpoint); testaid.Says(t, out, "-n or -A") {
		t.Error(out)
	}
}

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
				"keelson: warning: 1 object cannot be read, such as secret/x -n shop: encrypted by aescbc with the key \"key1\"; the output has no manifests for them\n"},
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
	stdout, stderr, code := clitest.Run(t, nil, "get", "cm/a", "-n", "shop", "--from="+s.Endpoint)
	if code != clitest.ExitOK || !strings.Contains(stdout, `"99"`) || !strings.Contains(stderr, "does not know, such as 99; they were printed") {
		t.Errorf("get: exit code %d, %s%s", code, stdout, stderr)
	}
	stdout, stderr, code = clitest.Run(t, nil, "undelete", "cm/a", "-n", "shop", "--revision=2", "--from="+s.Endpoint)
	if code != clitest.ExitOK || strings.Contains(stdout, "99") || !strings.Contains(stdout, "name: a") || !strings.Contains(stderr, "does not know, such as 99; they were left out") {
		t.Errorf("undelete: exit code %d, %s%s", code, stdout, stderr)
	}
}

func TestTopLeavesOutRetainedHistory(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	data, endpoint := filepath.Join(dir, "data"), "unix://"+dir+"/k.sock"
	server := clitest.StartProcess(t, dir, nil, "--data-dir="+data, "--listen-client-urls="+endpoint, "--history-retention=1h")
	server.Says(clitest.Ready)
	s := &clitest.Store{T: t, Client: clitest.Connect(t, endpoint)}
	for _, value := range []string{"1", "2", "3"} {
		s.Set("/a/b", value)
	}
	testaid.Must(t, clitest.ErrOf(s.Compact(t.Context(), 4, clientv3.WithCompactPhysical())))
	const want = "RESOURCE   NAMESPACE   OBJECTS   SIZE   OLD VERSIONS   THEIR SIZE\n/a/                    1         5 B    0              0 B\n"
	prints(t, clitest.ExitOK, "top --from="+endpoint, want)
	server.Signal(syscall.SIGTERM)
	if code := server.Ends(); code != 0 {
		t.Fatalf("the server exits with %d", code)
	}
	prints(t, clitest.ExitOK, "top --from="+data, want)
}

func TestGetAt(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", `"creationTimestamp":"2020-01-02T10:00:00Z",`, "")
	s.Object("/registry/configmaps/shop/b", "v1", "ConfigMap", `"creationTimestamp":"2020-01-02T11:00:00Z",`, "")
	for _, name := range []string{"get", "ls"} {
		clitest.Finds(t, s.Endpoint, "configmap/a\nkeelson: using revision 2, the newest one known to be from 2020-01-02T10:15:00Z or earlier\n",
			name, "cm", "-n", "shop", "-o", "name", "--at=2020-01-02 10:15Z")
	}
}

// TestTopWithRetainedHistory: top reads a server that has a retained history with watches, which
// must not reach beyond the user's keys.
func TestTopWithRetainedHistory(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	endpoint := "unix://" + dir + "/c"
	clitest.StartProcess(t, dir, nil, "--data-dir=d", "--listen-client-urls="+endpoint, "--history-retention=1h", "--bcrypt-cost=4").Says(clitest.Ready)
	s := &clitest.Store{T: t, Client: clitest.Connect(t, endpoint)}
	for _, key := range []string{"/app/k", "/app/k", "/other/k", "/shared/k"} {
		s.Set(key, "v")
	}
	_, err := s.Compact(t.Context(), 5, clientv3.WithCompactPhysical())
	testaid.Must(t, err)
	s.Set("/shared/k", "v")
	s.Set("/app/k", "v")
	_, err = s.UserAdd(t.Context(), "one", "secret")
	testaid.Must(t, err)
	_, err = s.RoleAdd(t.Context(), "one")
	testaid.Must(t, err)
	_, err = s.UserGrantRole(t.Context(), "one", "one")
	testaid.Must(t, err)
	_, err = s.RoleGrantPermission(t.Context(), "one", "/app/", "/app0", clientv3.PermissionType(clientv3.PermRead))
	testaid.Must(t, err)
	clitest.AddUsers(t, s.Client)
	prints(t, clitest.ExitOK, "top --user=one:secret --from="+endpoint, "/app/", "all                    1         7 B    1")
	prints(t, clitest.ExitOK, "top --user=app:secret --from="+endpoint, "/app/", "/shared/", "all                    2         17 B   2")
}

func TestUnreadableObjectsAreReported(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const key = "/registry/configmaps/shop/app"
	s.Set(key, "k8s:enc:aescbc:v1:key1:\x01\x02")
	for _, args := range []string{"cm/app", "cm -o yaml", "cm -o json"} {
		prints(t, clitest.ExitOK, "get -n shop "+args+" --from="+s.Endpoint, "warning: 1 object cannot be read, such as configmap/app -n shop: encrypted")
	}
	s.Remove(key)
	prints(t, clitest.ExitFailed, "undelete cm"+applyFlagsFor(t, s), "configmap/app -n shop: failed: encrypted", "1 failed")
}
