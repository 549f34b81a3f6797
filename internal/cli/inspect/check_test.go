package inspect_test

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestCheckWithTooShortAPrefix: the keys then name no resource, so most damage goes unnoticed.
func TestCheckWithTooShortAPrefix(t *testing.T) {
	t.Parallel()
	for prefix, short := range map[string]string{"/t1/registry": "t1", "/registry": "/", "/kubernetes.io": "/"} {
		s := clitest.NewStore(t)
		s.Set(prefix+"/configmaps/shop/a", `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a","namespace":"shop"}}`)
		s.Set(prefix+"/configmaps/shop/bad", "junk")
		line := "check --objects --from=" + s.Endpoint + " --etcd-prefix="
		prints(t, clitest.ExitUnchecked, line+short, "use --etcd-prefix="+prefix+"\n")
		prints(t, clitest.ExitFailed, line+prefix, "object: "+prefix+"/configmaps/shop/bad")
	}
}

// TestSoundObjectsAreNoFindings: what keelson cannot decode may be fine for kube-apiserver.
func TestSoundObjectsAreNoFindings(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Set("/registry/configmaps/shop/yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: yaml\n  namespace: shop\n")
	s.Set("/registry/test.io/ships/shop/cbor", "\xd9\xd9\xf7\xa2\x44kind\x44Ship\x4aapiVersion\x4atest.io/v1")
	s.Set("/registry/test.io/roles/root/viewer", `{"apiVersion":"test.io/v1","kind":"Role","metadata":{"name":"viewer"}}`)
	prints(t, clitest.ExitOK, "check --objects --from="+s.Endpoint, "3 objects", "differs from their key", "no damage found, but see the notes")
	s.Set("/registry/secrets/shop/s", "k8s:enc:kms:v2:vault:x")
	s.Set("/registry/pods/shop/newer", protoObject("v9", "Pod", ""))
	s.Set("/registry/other.io/things/a", "a format of another API server")
	prints(t, clitest.ExitUnchecked, "check --objects --from="+s.Endpoint, "they are encrypted", "stored as v9 Pod", "does not know their format", "3 could not be checked")
	s.Set("/registry/configmaps/shop/future", "\x01a format that keelson has never seen")
	if out := prints(t, clitest.ExitFailed, "check --objects --from="+s.Endpoint, "shop/future", "do not restart kube-apiserver yet"); strings.Contains(out, "del") {
		t.Errorf("it advises a deletion:\n%s", out)
	}
}

const (
	oldCBCKey = "{name: key1, secret: MDEyMzQ1Njc4OWFiY2RlZg==}" // 0123456789abcdef
	newCBCKey = "{name: key1, secret: ZmVkY2JhOTg3NjU0MzIxMA==}" // fedcba9876543210
)

// encryptionFlag writes a configuration with these resources, and returns the flag that names it.
func encryptionFlag(t *testing.T, resources string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "encryption.yaml")
	if err := os.WriteFile(path, []byte("apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources: ["+resources+"]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return " --encryption-provider-config=" + path
}

// TestCheckKeysOfOneName: kube-apiserver takes the first aescbc key that yields valid padding.
func TestCheckKeysOfOneName(t *testing.T) {
	t.Parallel()
	const secret = `{"apiVersion":"v1","kind":"Secret","metadata":{"name":"a","namespace":"shop"}}`
	right, _ := aes.NewCipher([]byte("0123456789abcdef"))
	wrong, _ := aes.NewCipher([]byte("fedcba9876543210"))
	// encrypt returns a value in which the wrong key does or does not find valid padding.
	encrypt := func(fits bool) string {
		padding := aes.BlockSize - len(secret)%aes.BlockSize
		plain := append([]byte(secret), bytes.Repeat([]byte{byte(padding)}, padding)...)
		iv, data, noise := make([]byte, aes.BlockSize), make([]byte, len(plain)), make([]byte, len(plain))
		for i := 0; ; i++ {
			iv[0], iv[1] = byte(i), byte(i>>8)
			cipher.NewCBCEncrypter(right, iv).CryptBlocks(data, plain)
			cipher.NewCBCDecrypter(wrong, iv).CryptBlocks(noise, data)
			if last := noise[len(noise)-1]; fits && last == 1 || !fits && last > aes.BlockSize {
				return "k8s:enc:aescbc:v1:key1:" + string(iv) + string(data)
			}
		}
	}
	s := clitest.NewStore(t)
	with := func(keys string) string {
		return " --from=" + s.Endpoint + encryptionFlag(t, "{resources: [secrets], providers: [{aescbc: {keys: ["+keys+"]}}, {identity: {}}]}")
	}
	newFirst := with(newCBCKey + "," + oldCBCKey)
	s.Set("/registry/secrets/shop/a", encrypt(false))
	prints(t, clitest.ExitOK, "check --objects"+newFirst, "all is well")
	s.Set("/registry/secrets/shop/a", encrypt(true))
	prints(t, clitest.ExitOK, "check --objects"+with(oldCBCKey+","+newCBCKey), "all is well")
	prints(t, clitest.ExitFailed, "check --objects"+newFirst, "encryption: /registry/secrets/shop/a", "an earlier key of the same name")

	// The manual's fix: print the object, and store it again.
	sound, _, _ := clitest.Run(t, nil, strings.Fields("get secret/a -n shop -o json --show-secrets --show-managed-fields"+newFirst)...)
	s.Set("/registry/secrets/shop/a", sound)
	prints(t, clitest.ExitOK, "check --objects"+newFirst, "all is well")
}

func TestCheckRefusedEncryptionConfiguration(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/secrets/shop/a", "v1", "Secret", "", "")
	const cbc = "aescbc: {keys: [" + oldCBCKey + "]}"
	rule := func(resources, provider string) string {
		return "{resources: [" + resources + "], providers: [{" + provider + "}, {identity: {}}]}"
	}
	for resources, want := range map[string]string{
		rule("secrets", cbc+", identity: {}"):                       "exactly one provider",
		rule("secrets", "identity: "):                               "exactly one provider",
		rule("secrets", "aesbcc: {}"):                               "line 3",
		rule("secrets", "aescbc: {identity: {}}"):                   "line 3",
		rule("secrets", "aesgcm: {keys: []}"):                       "no keys",
		rule("secrets", strings.Replace(cbc, "name: key1,", "", 1)): "no name",
		rule("secrets, secrets", cbc):                               "twice",
		rule("secrets, '*.'", cbc):                                  `"*." masks "secrets"`,
		rule("'*.*'", cbc) + "," + rule("secrets", cbc):             `"*.*" masks "secrets"`,
		rule("'*.apps'", cbc) + "," + rule("deployments.apps", cbc): `"*.apps" masks`,
		rule("Secrets", cbc):                                        "not a resource name",
		rule("'*'", cbc):                                            "not a resource name",
		"{resources: [configmaps]}":                                 "needs resources and providers",
		rule("secrets", cbc) + "," + rule("secrets", cbc):           "",
		rule("secrets", cbc) + "," + rule("'*.*'", cbc):             "",
		rule("secrets, '*.apps'", "kms: {name: a, apiVersion: v2}"): "",
	} {
		flags := " --from=" + s.Endpoint + encryptionFlag(t, resources)
		if want == "" {
			prints(t, clitest.ExitOK, "check --objects"+flags, "all is well")
			continue
		}
		prints(t, clitest.ExitFailed, "check --objects"+flags, "kube-apiserver does not start with this file", want)
		prints(t, clitest.ExitOK, "get secret/a -n shop"+flags, "kind: Secret")
	}
}

func TestCheckObjectsListsAllFindings(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for i := range 22 {
		s.Set(fmt.Sprintf("/registry/pods/shop/p%02d", i), "k8s\x00\xff")
	}
	line := "check --objects --from=" + s.Endpoint
	prints(t, clitest.ExitFailed, line, "object: 2 more like these\nnote: to list all findings, add -w json\n")
	var r struct {
		Findings, Omitted []struct{ Kind, Where, Problem, Advice string }
		More              map[string]int
	}
	testaid.Must(t, json.Unmarshal([]byte(prints(t, clitest.ExitFailed, line+" -w json")), &r))
	if len(r.Findings) != 20 || r.More["object"] != 2 || len(r.Omitted) != 2 {
		t.Fatalf("%d findings, more %v, %d omitted; want 20, 2 and 2", len(r.Findings), r.More, len(r.Omitted))
	}
	want := r.Findings[0]
	if want.Where = "/registry/pods/shop/p21"; r.Omitted[1] != want {
		t.Errorf("the last finding is %v, want %v", r.Omitted[1], want)
	}
}

// TestDroppedVersion: the verdict depends on the cluster's release, which its nodes reveal.
func TestDroppedVersion(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Set("/registry/flowschemas/a", protoObject("flowcontrol.apiserver.k8s.io/v1alpha1", "FlowSchema", protoField(1, protoField(1, "a"))))
	for version, code := range map[string]int{"v1.28.3": clitest.ExitUnchecked, "v1.29.0+k3s1": clitest.ExitFailed, "": clitest.ExitFailed} {
		s.Object("/registry/minions/n", "v1", "Node", "", fmt.Sprintf(`,"status":{"nodeInfo":{"kubeletVersion":%q}}`, version))
		prints(t, code, "check --objects --from="+s.Endpoint, "flowschemas/a", "Kubernetes 1.29")
	}
}

func TestCheckObjectsWithUnreadableBackup(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	clitest.MustRun(t, "snapshot", "save", dir+"/1.db", "--endpoints="+s.Endpoint)
	prints(t, clitest.ExitOK, "check --objects --from="+dir, "all is well")
	testaid.Must(t, os.WriteFile(dir+"/2.db", []byte("cut"), 0o600))
	prints(t, clitest.ExitUnchecked, "check --objects --from="+dir, "2.db was left out, so its objects were not checked", "see the notes")
}

func TestCheckObjectsWithSeveralSources(t *testing.T) {
	t.Parallel()
	const key, note = "/registry/configmaps/shop/app", "only the newest state was checked"
	s, other, dir := clitest.NewStore(t), clitest.NewStore(t), t.TempDir()
	other.Object(key, "v1", "ConfigMap", "", `,"data":5`)
	s.Object(key, "v1", "ConfigMap", "", `,"data":5`)
	clitest.MustRun(t, "snapshot", "save", dir+"/1.db", "--endpoints="+s.Endpoint)
	s.Object(key, "v1", "ConfigMap", "", "")
	clitest.MustRun(t, "snapshot", "save", dir+"/2.db", "--endpoints="+s.Endpoint)

	prints(t, clitest.ExitOK, "check --objects --from="+dir, note, "see the notes")
	prints(t, clitest.ExitUnchecked, "check --objects --from="+dir+"/1.db --from="+dir+"/2.db", note, "see the notes")
	prints(t, clitest.ExitFailed, "check --objects --from="+dir+"/1.db", key)
	both := " --from=" + s.Endpoint + " --from=" + other.Endpoint
	prints(t, clitest.ExitUnchecked, "check --objects"+both, note, "see the notes")
	prints(t, clitest.ExitFailed, "check --objects --from="+other.Endpoint, key)
	prints(t, clitest.ExitOK, "ls -n shop"+both, other.Endpoint+" was left out")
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
		prints(t, code, "check --objects --encryption-provider-config="+file+" --from="+s.Endpoint)
	}
}
