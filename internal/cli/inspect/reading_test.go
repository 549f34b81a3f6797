package inspect_test

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func protoField(number protowire.Number, value string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), value))
}

func protoObject(apiVersion, kind, fields string) string {
	return "k8s\x00" + protoField(1, protoField(1, apiVersion)+protoField(2, kind)) + protoField(2, fields)
}

func TestSecretsDoNotLeak(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	values := map[string]string{
		"annotation": `{"apiVersion":"v1","kind":"Secret","metadata":{"annotations":{"any.io/copy":"LEAK"}},"data":{"a\u0012LEAK":""}}`,
		"yaml":       "apiVersion: v1\nkind: Secret\ndata:\n  a: LEAK\n",
		"badyaml":    "apiVersion: v1\nkind: Secret\ndata: [\n  a: LEAK\n",
		"badjson":    `x"apiVersion":"v1","kind":"Secret","data":{"a":"LEAK"}}`,
		"kind":       `{"apiVersion":"v1","kind":"Secreu","data":{"a":"LEAK"}}`,
		"field":      `{"apiVersion":"v1","kind":"Secret","dbta":{"a":"LEAK"},"metadata":{"x":"LEAK","ownerReferences":[{"x":"LEAK"}]}}`,
		"unknown":    protoObject("v1", "Secret", protoField(1, protoField(77, "LEAK"))+protoField(99, "LEAK")),
		"error":      protoObject("v1", "SecretLEAK", "\xff"),
	}
	for _, version := range []string{"1", "2"} {
		for name, value := range values {
			s.Set("/registry/secrets/shop/"+name, strings.ReplaceAll(value, "LEAK", "LEAK"+version))
		}
	}
	s.Set("/other/secrets/shop/a", values["badjson"])
	lines := []string{"get secrets -o yaml", "get /* -o json", "get secret/badjson", "log -o json", "log -o wide", "diff", "diff --revision=9", "undelete secrets --revision=17"}
	for _, line := range append(lines, "check --objects") {
		args := append(strings.Fields(line), "--from="+s.Endpoint)
		if args[0] != "check" {
			args = append(args, "-n", "shop")
		}
		if code, stdout, stderr := clitest.Exec(t, t.TempDir(), args...); code == clitest.ExitUsage || stdout+stderr == "" || strings.Contains(stdout+stderr, "LEAK") {
			t.Errorf("%s: exit code %d\n%s%s", line, code, stdout, stderr)
		}
	}
	from := " -n shop --from=" + s.Endpoint
	clitest.Prints(t, clitest.ExitFailed, "diff secret/annotation --revision=9"+from, "any.io/copy: '*** (another value)'")
	clitest.Prints(t, clitest.ExitOK, "get secret/badjson --show-secrets"+from, "LEAK2")
	s.Object("/registry/test.io/secrets/shop/a", "test.io/v1", "Secret", "", `,"spec":"visible"`)
	clitest.Prints(t, clitest.ExitOK, "get /registry/test.io/secrets/shop/a"+from, "spec: visible")
}

func TestSecretsInListDoNotLeak(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for _, value := range []string{"LEAK1", "LEAK2"} {
		s.Set("/saved", `{"apiVersion":"v1","kind":"List","items":[{"apiVersion":"v1","kind":"Secret","data":{"a":"`+value+`"}}]}`)
	}
	from := " /saved --from=" + s.Endpoint
	for _, line := range []string{"get", "log -o json", "diff", "diff --revision=2"} {
		if _, stdout, stderr := clitest.Exec(t, t.TempDir(), strings.Fields(line+from)...); !strings.Contains(stdout, "items") || strings.Contains(stdout+stderr, "LEAK") {
			t.Errorf("%s:\n%s%s", line, stdout, stderr)
		}
	}
	clitest.Prints(t, clitest.ExitFailed, "diff --revision=2"+from, "(another value)")
	clitest.Prints(t, clitest.ExitFailed, "diff --show-secrets"+from, "LEAK2")
}

func TestSelectorReportsUnreadable(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Set("/registry/secrets/shop/a", "k8s:enc:aescbc:v1:one:x")
	for command, code := range map[string]int{"get": clitest.ExitOK, "log": clitest.ExitFailed, "diff": clitest.ExitUsage} {
		clitest.Prints(t, code, command+" secrets -n shop -l owner=helm --from="+s.Endpoint, "-l left out 1 objects", "encrypted")
	}
}

func TestPrefixDetection(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	from := " --from=" + s.Endpoint
	clitest.Prints(t, clitest.ExitUnchecked, "check --objects"+from, "--etcd-prefix", "nothing was checked")
	const configMap = `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a","namespace":"shop"}}`
	s.Set("/kubernetes.io/configmaps/shop/a", configMap)
	s.Set("/kubernetes.io/test.io/roles/shop/a", `{"apiVersion":"test.io/v1","kind":"Role","metadata":{"name":"a","namespace":"shop"}}`)
	s.Set("/openshift.io/routes/shop/web", "{")
	s.Set("/openshift.io/roles/shop/old", "{")
	clitest.Prints(t, clitest.ExitOK, "ls -n shop"+from, "using --etcd-prefix=/kubernetes.io,", "configmap/a", "/openshift.io/routes/shop/web")
	clitest.Prints(t, clitest.ExitFailed, "check --objects"+from, "object: /openshift.io/routes/shop/web")
	s.Set("/tenant/configmaps/shop/a", configMap)
	clitest.Prints(t, clitest.ExitUnchecked, "check --objects"+from, "such as /kubernetes.io, /tenant")
	clitest.Prints(t, clitest.ExitOK, "check --objects --etcd-prefix=tenant"+from, "1 objects", "all is well")
}

// TestDroppedVersion: the verdict depends on the cluster's release, which its nodes reveal.
func TestDroppedVersion(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Set("/registry/flowschemas/a", protoObject("flowcontrol.apiserver.k8s.io/v1alpha1", "FlowSchema", protoField(1, protoField(1, "a"))))
	for version, code := range map[string]int{"v1.28.3": clitest.ExitUnchecked, "v1.29.0+k3s1": clitest.ExitFailed, "": clitest.ExitFailed} {
		s.Object("/registry/minions/n", "v1", "Node", "", fmt.Sprintf(`,"status":{"nodeInfo":{"kubeletVersion":%q}}`, version))
		clitest.Prints(t, code, "check --objects --from="+s.Endpoint, "flowschemas/a", "Kubernetes 1.29")
	}
}

func TestCompressedSnapshots(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", "")
	s.Stop()
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "plain.db")
	clitest.MustRun(t, "snapshot", "save", file, "--data-dir="+s.Dir)
	plain, err := os.ReadFile(file)
	testaid.Must(t, err)
	var gzipped, zipped bytes.Buffer
	g, z := gzip.NewWriter(&gzipped), zip.NewWriter(&zipped)
	member, err := z.Create("etcd-snapshot")
	testaid.Must(t, err)
	testaid.Must(t, errors.Join(clitest.ErrOf(g.Write(plain)), g.Close(), clitest.ErrOf(member.Write(plain)), z.Close()))
	for name, data := range map[string][]byte{"a.gz": gzipped.Bytes(), "b.zip": zipped.Bytes()} {
		testaid.Must(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
		clitest.Prints(t, clitest.ExitOK, "ls -n shop --from="+filepath.Join(dir, name), "configmap/a")
		testaid.Must(t, os.WriteFile(filepath.Join(dir, "cut-"+name), data[:len(data)-9], 0o600))
	}
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "c.xz"), []byte("\xfd7zXZ\x00"), 0o600))
	clitest.Prints(t, clitest.ExitOK, "log -n shop --from="+dir, "configmap/a", "cut-a.gz was left out", "cut-b.zip was left out", "c.xz was left out")
	gzipped.Reset()
	g.Reset(&gzipped)
	testaid.Must(t, errors.Join(clitest.ErrOf(g.Write(append(make([]byte, 257), "ustar"...))), g.Close()))
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "d.tgz"), gzipped.Bytes(), 0o600))
	clitest.Prints(t, clitest.ExitFailed, "ls -n shop --from="+filepath.Join(dir, "d.tgz"), "a tar archive")
}

func TestSinceAndSummary(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", `"creationTimestamp":"2020-01-01T00:00:00Z",`, "")
	s.Object("/registry/configmaps/shop/b", "v1", "ConfigMap", `"creationTimestamp":"2020-01-02T00:00:00Z",`, "")
	s.Object("/registry/configmaps/shop/c", "v1", "ConfigMap", `"creationTimestamp":"2020-01-03T00:00:00Z",`, "")
	if out := clitest.Prints(t, clitest.ExitOK, "log -n shop --since=2020-01-02T00:00:00Z --from="+s.Endpoint, "configmap/b", "configmap/c"); strings.Contains(out, "configmap/a") {
		t.Errorf("an older change is printed:\n%s", out)
	}
	clitest.Prints(t, clitest.ExitUsage, "log --since=soon --from="+s.Endpoint, `--since "soon"`)
	s.Object("/registry/configmaps/shop/b", "v1", "ConfigMap", "", "")
	s.Remove("/registry/configmaps/shop/a")
	clitest.Finds(t, s.Endpoint, "changed   configmap/b -n shop\ncreated   configmap/c -n shop\ndeleted   configmap/a -n shop\n"+
		"keelson: comparing revision 3 of PLACE with revision 6 of PLACE\nexit code 1\n",
		"diff", "-n", "shop", "--revision=3", "--summary")
}

func TestTopLeavesOutRetainedHistory(t *testing.T) {
	t.Parallel()
	dir := clitest.ShortDir(t)
	data, endpoint := filepath.Join(dir, "data"), "unix://"+dir+"/k.sock"
	server := clitest.StartProcess(t, dir, nil, "--data-dir="+data, "--listen-client-urls="+endpoint, "--history-retention=1h")
	server.Says(clitest.Ready)
	s := &clitest.Store{T: t, Client: clitest.Connect(t, endpoint)}
	for _, value := range []string{"1", "2", "3"} {
		s.Set("/a/b", value)
	}
	testaid.Must(t, clitest.ErrOf(s.Compact(t.Context(), 4, clientv3.WithCompactPhysical())))
	const want = "RESOURCE   NAMESPACE   OBJECTS   SIZE   OLD VERSIONS   THEIR SIZE\n/a/                    1         5 B    0              0 B\n"
	clitest.Prints(t, clitest.ExitOK, "top --from="+endpoint, want)
	server.Signal(syscall.SIGTERM)
	if code := server.Ends(); code != 0 {
		t.Fatalf("the server exits with %d", code)
	}
	clitest.Prints(t, clitest.ExitOK, "top --from="+data, want)
}
