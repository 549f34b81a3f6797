package inspect_test

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestUndeleteWhatNothingRecreates: these objects only resemble those that the control plane makes.
func TestUndeleteWhatNothingRecreates(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const owned = `"ownerReferences":[{"apiVersion":"apps/v1","kind":"StatefulSet","name":"db","uid":"db","controller":true}],`
	for _, o := range [][5]string{
		{"statefulsets/shop/db", "apps/v1", "StatefulSet", `"uid":"db",`},
		{"persistentvolumeclaims/shop/data-db-0", "v1", "PersistentVolumeClaim", `"uid":"claim",` + owned},
		{"serviceaccounts/shop/default", "v1", "ServiceAccount", "", `,"secrets":[{"name":"git"}]`},
		{"services/specs/shop/outside", "v1", "Service"},
		{"services/endpoints/shop/outside", "v1", "Endpoints", `"labels":{"endpoints.kubernetes.io/managed-by":"endpoint-controller"},`},
		{"pods/shop/p", "v1", "Pod", "", `,"spec":{"automountServiceAccountToken":false,"volumes":[{"name":"kube-api-access-vault"}]}`},
	} {
		s.Object("/registry/"+o[0], o[1], o[2], o[3], o[4])
		s.Remove("/registry/" + o[0])
	}
	for names, want := range map[string]string{
		"sts/db": "name: data-db-0", "sa/default": "name: git", "svc/outside endpoints/outside": "kind: Endpoints", "pod/p": "kube-api-access-vault",
	} {
		clitest.Prints(t, clitest.ExitOK, "undelete -n shop --from="+s.Endpoint+" "+names, want)
	}
}

func TestApplyReportsDroppedFields(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", "")
	s.Remove("/registry/configmaps/shop/a")
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			w.Header()["Warning"] = []string{`299 - "unknown field \"spec.a\""`, `299 - "would violate \"restricted\", twice", 299 - "deprecated"`, `299 - "unknown field \"spec.b\""`}
		} else if strings.HasSuffix(r.URL.Path, "/a") {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = w.Write([]byte(`{"resources":[{"name":"configmaps","kind":"ConfigMap","namespaced":true}]}`))
	}))
	defer api.Close()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	testaid.Must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	for _, flag := range []string{" --dry-run", ""} {
		clitest.Prints(t, clitest.ExitOK, "undelete cm/a -n shop --apply --kubeconfig="+file+" --from="+s.Endpoint+flag, "does not know: spec.a, spec.b\n",
			`configmap/a -n shop: the API server says: would violate "restricted", twice`+"\n", "says: deprecated\n")
	}
}

func TestApplyMasksQuotedSecrets(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/secrets/shop/a", "v1", "Secret", "", `,"data":{"p":"aHVudGVyMg=="}`)
	s.Remove("/registry/secrets/shop/a")
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			w.Header().Set("Warning", `299 - "short: hunter2"`)
			w.WriteHeader(http.StatusForbidden)
		} else if strings.HasSuffix(r.URL.Path, "/a") {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = w.Write([]byte(`{"kind":"Status","message":"weak: aHVudGVyMg==, hunter2","resources":[{"name":"secrets","kind":"Secret","namespaced":true}]}`))
	}))
	defer api.Close()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	testaid.Must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	line := "undelete secret/a -n shop --apply --kubeconfig=" + file + " --from=" + s.Endpoint
	if output := clitest.Prints(t, clitest.ExitFailed, line, "weak: ***, ***"); strings.Contains(output, "hunter2") {
		t.Errorf("the value is printed:\n%s", output)
	}
	clitest.Prints(t, clitest.ExitFailed, line+" --show-secrets", "weak: aHVudGVyMg==, hunter2")
}

func TestCheckKeyOfAnotherResource(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const key, nonce = "/registry/configmaps/shop/a", "twelve bytes"
	old, other := []byte("0123456789abcdef"), []byte("fedcba9876543210")
	block, err := aes.NewCipher(old)
	testaid.Must(t, err)
	gcm, err := cipher.NewGCM(block)
	testaid.Must(t, err)
	s.Set(key, "k8s:enc:aesgcm:v1:a:"+nonce+string(gcm.Seal(nil, []byte(nonce), []byte(`{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a","namespace":"shop"}}`), []byte(key))))
	file := filepath.Join(t.TempDir(), "keys.yaml")
	for code, own := range map[int][]byte{clitest.ExitOK: old, clitest.ExitFailed: other} {
		const rule = "- {resources: [%s], providers: [{aesgcm: {keys: [{name: a, secret: %q}]}}]}\n"
		text := fmt.Sprintf("kind: EncryptionConfiguration\nresources:\n"+rule+rule, "secrets", base64.StdEncoding.EncodeToString(old), "configmaps", base64.StdEncoding.EncodeToString(own))
		testaid.Must(t, os.WriteFile(file, []byte(text), 0o600))
		clitest.Prints(t, code, "check --objects --encryption-provider-config="+file+" --from="+s.Endpoint)
	}
}

func TestCheckFormsOfOtherServers(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const head, plain = "\x00k8s\x00", `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a","namespace":"shop"}}`
	sum := crc32.Checksum([]byte(head+plain), crc32.MakeTable(crc32.Castagnoli))
	s.Set("/registry/configmaps/shop/a", string(binary.LittleEndian.AppendUint32([]byte(head), sum))+plain)
	s.Set("/registry/configmaps/shop/b", "\xd9\xd9\xf7\xa3\x44kind\x49ConfigMap\x4aapiVersion\x42v1\x48metadata\xa2\x44name\x41b\x49namespace\x44shop")
	line := "check --objects --from=" + s.Endpoint
	clitest.Prints(t, clitest.ExitOK, line, "1.38 and later", "stored as CBOR")
	for version, code := range map[string]int{"v1.37.0": clitest.ExitUnchecked, "v1.38.0": clitest.ExitOK} {
		s.Object("/registry/minions/n", "v1", "Node", "", `,"status":{"nodeInfo":{"kubeletVersion":"`+version+`"}}`)
		clitest.Prints(t, code, line)
	}
}

// A backup also holds the namespace that a failed run has created, without the rest of its contents.
func TestApplyFromBackupOfRecreatedNamespace(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace, precious = "/registry/namespaces/shop", "/registry/configmaps/shop/precious"
	s.Object(namespace, "v1", "Namespace", "", "") // 2
	s.Object(precious, "v1", "ConfigMap", "", "")
	s.Object(namespace, "v1", "Namespace", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "") // 4
	s.Remove(precious)
	s.Remove(namespace)
	s.Object(namespace, "v1", "Namespace", "", "") // 7
	s.Stop()
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/precious") {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = w.Write([]byte(`{"resources":[{"name":"configmaps","kind":"ConfigMap","namespaced":true},{"name":"namespaces","kind":"Namespace"}]}`))
	}))
	defer api.Close()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	testaid.Must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	command := "undelete ns/shop --apply --kubeconfig=" + file + " --from=" + s.Dir
	clitest.Prints(t, clitest.ExitFailed, command, "add --revision=3;", "add --revision=7")
	clitest.Prints(t, clitest.ExitOK, command+" --revision=3", "2 objects: 1 created, 1 exist")
	clitest.Prints(t, clitest.ExitOK, command+" --revision=7", "0 created, 1 exist")
}

func TestRollbackKeepsAllocatedNodePort(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const key = "/registry/services/specs/shop/web"
	s.Object(key, "v1", "Service", "", `,"spec":{"ports":[{"port":80,"nodePort":30001}]}`)
	s.Object(key, "v1", "Service", "", `,"spec":{"ports":[{"port":80,"nodePort":30002}]}`)
	command := "undelete svc/web -n shop --revision=2 --from=" + s.Endpoint
	clitest.Prints(t, clitest.ExitOK, command, "nodePort: 30001")
	s.Remove(key)
	clitest.Prints(t, clitest.ExitOK, command, "had nodePort 30001;")
}

func TestUndeleteUnreadableNamespace(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Set("/registry/namespaces/shop", "k8s:enc:aesgcm:v1:k:x")
	s.Remove("/registry/namespaces/shop")
	clitest.Prints(t, clitest.ExitFailed, "undelete ns/shop --from="+s.Endpoint, "it is unknown when its deletion began")
}

func TestUndeleteDefinitionWarnsOfNamespace(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const key = "/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io"
	const spec = `,"spec":{"group":"test.io","scope":"Namespaced","names":{"plural":"ships","kind":"Ship"},"versions":[{"name":"v1","served":true}]}`
	s.Object(key, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", spec)
	s.Deleted("test.io/ships/shop/a", "test.io/v1", "Ship", "", "")
	s.Deleted("test.io/ships/blog/b", "test.io/v1", "Ship", "", "")
	s.Remove(key)
	s.Undeletes("crd/ships.test.io --no-contents", "ships.test.io", clitest.ExitOK)
	s.Undeletes("ships.test.io -n shop", "a", clitest.ExitOK)
	const warning = "-n does not limit customresourcedefinitions.apiextensions.k8s.io"
	for flags, warns := range map[string]bool{" -n shop": true, "": false, " -n shop --no-contents": false} {
		if out := clitest.Prints(t, clitest.ExitOK, "undelete crd/ships.test.io --from="+s.Endpoint+flags); strings.Contains(out, warning) != warns {
			t.Errorf("%q: got\n%s", flags, out)
		}
	}
}

func TestCheckNamesOtherClusters(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	check := "check --objects --from=" + s.Endpoint
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", "")
	s.Object("/registry/test.io/services/shop/a", "test.io/v1", "Service", "", "")
	s.Object("/registry/test.io/ships/storageclasses/a", "test.io/v1", "Ship", "", "")
	const note = "only /registry/ was checked"
	if out := clitest.Prints(t, clitest.ExitOK, check); strings.Contains(out, note) {
		t.Errorf("with one cluster, got\n%s", out)
	}
	s.Set("/tenant/configmaps/shop/a", "damaged")
	clitest.Prints(t, clitest.ExitOK, check, note, "such as /tenant")
	if out := clitest.Prints(t, clitest.ExitFailed, check+" --etcd-prefix=/tenant"); testaid.Says(t, out, "was checked") {
		t.Errorf("with a chosen prefix, got\n%s", out)
	}
}

// kubectl takes any document with a field named items for a list, and creates the items instead.
func TestUndeleteObjectThatResemblesList(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/apiextensions.k8s.io/customresourcedefinitions/carts.example.com", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
		`,"spec":{"group":"example.com","scope":"Namespaced","names":{"plural":"carts","kind":"Cart"}}`)
	for name, items := range map[string]string{
		"full": `[{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"other","namespace":"default"}}]`, "empty": "[]", "null": "null",
	} {
		s.Object("/registry/example.com/carts/shop/"+name, "example.com/v1", "Cart", "", `,"items":`+items)
		s.Remove("/registry/example.com/carts/shop/" + name)
	}
	if out := clitest.Prints(t, clitest.ExitOK, "undelete all -n shop --include=all --from="+s.Endpoint, "left out: 3 Cart (kubectl would"); strings.Contains(out, "items:") {
		t.Errorf("kubectl would take a manifest for a list:\n%s", out)
	}
	clitest.Prints(t, clitest.ExitFailed, "undelete carts.example.com/full -n shop --from="+s.Endpoint, "named, but left out", "use --apply")

	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/full") {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = w.Write([]byte(`{"resources":[{"name":"carts","kind":"Cart","namespaced":true}]}`))
	}))
	defer api.Close()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	testaid.Must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	clitest.Prints(t, clitest.ExitOK, "undelete carts.example.com/full -n shop --apply --kubeconfig="+file+" --from="+s.Endpoint, "full -n shop: created")
}
