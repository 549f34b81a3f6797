package cmd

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
)

func protoField(number protowire.Number, value string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), value))
}

func protoObject(apiVersion, kind, fields string) string {
	return "k8s\x00" + protoField(1, protoField(1, apiVersion)+protoField(2, kind)) + protoField(2, fields)
}

func TestSecretsDoNotLeak(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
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
			s.put("/registry/secrets/shop/"+name, strings.ReplaceAll(value, "LEAK", "LEAK"+version))
		}
	}
	s.put("/other/secrets/shop/a", values["badjson"])
	lines := []string{"get secrets -o yaml", "get /* -o json", "get secret/badjson", "log -o json", "log -o wide", "diff", "diff --revision=9", "undelete secrets --revision=17"}
	for _, line := range append(lines, "check --objects") {
		args := append(strings.Fields(line), "--from="+s.endpoint)
		if args[0] != "check" {
			args = append(args, "-n", "shop")
		}
		if code, stdout, stderr := outcome(t, t.TempDir(), args...); code == exitUsage || stdout+stderr == "" || strings.Contains(stdout+stderr, "LEAK") {
			t.Errorf("%s: exit code %d\n%s%s", line, code, stdout, stderr)
		}
	}
	from := " -n shop --from=" + s.endpoint
	prints(t, exitFailed, "diff secret/annotation --revision=9"+from, "any.io/copy: '*** (another value)'")
	prints(t, exitOK, "get secret/badjson --show-secrets"+from, "LEAK2")
	s.object("/registry/test.io/secrets/shop/a", "test.io/v1", "Secret", "", `,"spec":"visible"`)
	prints(t, exitOK, "get /registry/test.io/secrets/shop/a"+from, "spec: visible")
}

func TestSecretsInListDoNotLeak(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	for _, value := range []string{"LEAK1", "LEAK2"} {
		s.put("/saved", `{"apiVersion":"v1","kind":"List","items":[{"apiVersion":"v1","kind":"Secret","data":{"a":"`+value+`"}}]}`)
	}
	from := " /saved --from=" + s.endpoint
	for _, line := range []string{"get", "log -o json", "diff", "diff --revision=2"} {
		if _, stdout, stderr := outcome(t, t.TempDir(), strings.Fields(line+from)...); !strings.Contains(stdout, "items") || strings.Contains(stdout+stderr, "LEAK") {
			t.Errorf("%s:\n%s%s", line, stdout, stderr)
		}
	}
	prints(t, exitFailed, "diff --revision=2"+from, "(another value)")
	prints(t, exitFailed, "diff --show-secrets"+from, "LEAK2")
}

func TestSelectorReportsUnreadable(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.put("/registry/secrets/shop/a", "k8s:enc:aescbc:v1:one:x")
	for command, code := range map[string]int{"get": exitOK, "log": exitFailed, "diff": exitUsage} {
		prints(t, code, command+" secrets -n shop -l owner=helm --from="+s.endpoint, "-l left out 1 objects", "encrypted")
	}
}

func TestPrefixDetection(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	from := " --from=" + s.endpoint
	prints(t, exitUnchecked, "check --objects"+from, "--etcd-prefix", "nothing was checked")
	const configMap = `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a","namespace":"shop"}}`
	s.put("/kubernetes.io/configmaps/shop/a", configMap)
	s.put("/kubernetes.io/test.io/roles/shop/a", `{"apiVersion":"test.io/v1","kind":"Role","metadata":{"name":"a","namespace":"shop"}}`)
	s.put("/openshift.io/routes/shop/web", "{")
	s.put("/openshift.io/roles/shop/old", "{")
	prints(t, exitOK, "ls -n shop"+from, "using --etcd-prefix=/kubernetes.io,", "configmap/a", "/openshift.io/routes/shop/web")
	prints(t, exitFailed, "check --objects"+from, "object: /openshift.io/routes/shop/web")
	s.put("/tenant/configmaps/shop/a", configMap)
	prints(t, exitUnchecked, "check --objects"+from, "such as /kubernetes.io, /tenant")
	prints(t, exitOK, "check --objects --etcd-prefix=tenant"+from, "1 objects", "all is well")
}

// TestDroppedVersion: the verdict depends on the cluster's release, which its nodes reveal.
func TestDroppedVersion(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.put("/registry/flowschemas/a", protoObject("flowcontrol.apiserver.k8s.io/v1alpha1", "FlowSchema", protoField(1, protoField(1, "a"))))
	for version, code := range map[string]int{"v1.28.3": exitUnchecked, "v1.29.0+k3s1": exitFailed, "": exitFailed} {
		s.object("/registry/minions/n", "v1", "Node", "", fmt.Sprintf(`,"status":{"nodeInfo":{"kubeletVersion":%q}}`, version))
		prints(t, code, "check --objects --from="+s.endpoint, "flowschemas/a", "Kubernetes 1.29")
	}
}

func TestCompressedSnapshots(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", "")
	s.stop()
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "plain.db")
	mustRun(t, "snapshot", "save", file, "--data-dir="+s.dir)
	plain, err := os.ReadFile(file)
	must(t, err)
	var gzipped, zipped bytes.Buffer
	g, z := gzip.NewWriter(&gzipped), zip.NewWriter(&zipped)
	member, err := z.Create("etcd-snapshot")
	must(t, err)
	must(t, errors.Join(errOf(g.Write(plain)), g.Close(), errOf(member.Write(plain)), z.Close()))
	for name, data := range map[string][]byte{"a.gz": gzipped.Bytes(), "b.zip": zipped.Bytes()} {
		must(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
		prints(t, exitOK, "ls -n shop --from="+filepath.Join(dir, name), "configmap/a")
		must(t, os.WriteFile(filepath.Join(dir, "cut-"+name), data[:len(data)-9], 0o600))
	}
	must(t, os.WriteFile(filepath.Join(dir, "c.xz"), []byte("\xfd7zXZ\x00"), 0o600))
	prints(t, exitOK, "log -n shop --from="+dir, "configmap/a", "cut-a.gz was left out", "cut-b.zip was left out", "c.xz was left out")
	gzipped.Reset()
	g.Reset(&gzipped)
	must(t, errors.Join(errOf(g.Write(append(make([]byte, 257), "ustar"...))), g.Close()))
	must(t, os.WriteFile(filepath.Join(dir, "d.tgz"), gzipped.Bytes(), 0o600))
	prints(t, exitFailed, "ls -n shop --from="+filepath.Join(dir, "d.tgz"), "a tar archive")
}

func TestSinceAndSummary(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/configmaps/shop/a", "v1", "ConfigMap", `"creationTimestamp":"2020-01-01T00:00:00Z",`, "")
	s.object("/registry/configmaps/shop/b", "v1", "ConfigMap", `"creationTimestamp":"2020-01-02T00:00:00Z",`, "")
	s.object("/registry/configmaps/shop/c", "v1", "ConfigMap", `"creationTimestamp":"2020-01-03T00:00:00Z",`, "")
	if out := prints(t, exitOK, "log -n shop --since=2020-01-02T00:00:00Z --from="+s.endpoint, "configmap/b", "configmap/c"); strings.Contains(out, "configmap/a") {
		t.Errorf("an older change is printed:\n%s", out)
	}
	prints(t, exitUsage, "log --since=soon --from="+s.endpoint, `--since "soon"`)
	s.object("/registry/configmaps/shop/b", "v1", "ConfigMap", "", "")
	s.remove("/registry/configmaps/shop/a")
	finds(t, s.endpoint, "changed   configmap/b -n shop\ncreated   configmap/c -n shop\ndeleted   configmap/a -n shop\n"+
		"keelson: comparing revision 3 of PLACE with revision 6 of PLACE\nexit code 1\n",
		"diff", "-n", "shop", "--revision=3", "--summary")
}

func TestTopLeavesOutRetainedHistory(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	data, endpoint := filepath.Join(dir, "data"), "unix://"+dir+"/k.sock"
	server := startProcess(t, dir, nil, "--data-dir="+data, "--listen-client-urls="+endpoint, "--history-retention=1h")
	server.says(ready)
	s := &kubeStore{t: t, Client: connect(t, endpoint)}
	for _, value := range []string{"1", "2", "3"} {
		s.put("/a/b", value)
	}
	must(t, errOf(s.Compact(t.Context(), 4, clientv3.WithCompactPhysical())))
	const want = "RESOURCE   NAMESPACE   OBJECTS   SIZE   OLD VERSIONS   THEIR SIZE\n/a/                    1         5 B    0              0 B\n"
	prints(t, exitOK, "top --from="+endpoint, want)
	server.signal(syscall.SIGTERM)
	if code := server.ends(); code != 0 {
		t.Fatalf("the server exits with %d", code)
	}
	prints(t, exitOK, "top --from="+data, want)
}
