package inspect_test

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestVolumeAdvice: test/apiserver applies the patch to a real API server.
func TestVolumeAdvice(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for _, tt := range []struct {
		name, policy, ref string
		lives, keeps      bool
		note              string
	}{
		{`released\';echo`, "Retain", `"namespace":"shop","name":CLAIM,"uid":"old","resourceVersion":"7"`, false, true, "kubectl patch"},
		{"bound", "Retain", `"namespace":"shop","name":CLAIM,"uid":"bound"`, true, true, ""},
		{"bound-delete", "Delete", `"namespace":"shop","name":CLAIM,"uid":"bound-delete"`, true, true, ""},
		{"taken", "Retain", `"namespace":"bank","name":CLAIM,"uid":"other"`, false, false, "belongs to claim bank/taken now"},
		{"reserved", "Retain", `"namespace":"shop","name":CLAIM`, false, true, ""},
		{"deleted", "Delete", `"namespace":"shop","name":CLAIM,"uid":"old"`, false, false, "gets a new, empty volume"},
	} {
		name, claim := fmt.Sprintf("%q", tt.name), "/registry/persistentvolumeclaims/shop/"+tt.name
		s.Object("/registry/persistentvolumes/"+tt.name, "v1", "PersistentVolume", "",
			fmt.Sprintf(`,"spec":{"persistentVolumeReclaimPolicy":%q,"claimRef":{%s}}`, tt.policy, strings.ReplaceAll(tt.ref, "CLAIM", name)))
		s.Object(claim, "v1", "PersistentVolumeClaim", `"uid":`+name+",", `,"spec":{"volumeName":`+name+"}")
		stored, err := s.Get(t.Context(), claim)
		testaid.Must(t, err)
		if !tt.lives {
			s.Remove(claim)
		}
		stdout, stderr, code := clitest.Run(t, nil, "undelete", "pvc/"+tt.name, "-n", "shop", fmt.Sprint("--revision=", stored.Header.Revision), "--from="+s.Endpoint)
		_, command, advised := strings.Cut(stderr, "run kubectl ")
		if code != clitest.ExitOK || strings.Contains(stdout, "volumeName") != tt.keeps || !strings.Contains(stderr, tt.note) || advised != (tt.note == "kubectl patch") {
			t.Errorf("%s: exit code %d:\n%s%s", tt.name, code, stdout, stderr)
		}
		if !advised {
			continue
		}
		want := "patch pv " + tt.name + ` --type=json -p [{"op":"test","path":"/status/phase","value":"Released"},{"op":"test","path":"/spec/claimRef/uid","value":"old"},` +
			`{"op":"remove","path":"/spec/claimRef/uid"},{"op":"remove","path":"/spec/claimRef/resourceVersion"}] `
		if got, err := exec.CommandContext(t.Context(), "sh", "-c", "printf '%s ' "+command).Output(); err != nil || string(got) != want {
			t.Errorf("kubectl gets %s, %v", got, err)
		}
	}
}

// TestDefinitionAdvice: the advised second run prints the resources, although the first run
// has restored their definition.
func TestDefinitionAdvice(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const crd, ship = "/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "/registry/test.io/ships/shop/argo"
	s.Object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition)
	s.Object(ship, "test.io/v1", "Ship", "", "")
	s.Object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, definition)
	s.Remove(ship)
	s.Remove(crd)
	line := "undelete crd/ships.test.io --from=" + s.Endpoint
	clitest.Prints(t, clitest.ExitOK, line, "kind: Ship", "run the command again")
	s.Object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition)
	clitest.Prints(t, clitest.ExitOK, line, "name: argo", "objects printed: 1")
}

// TestCheckWithTooShortAPrefix: the keys then name no resource, so most damage goes unnoticed.
func TestCheckWithTooShortAPrefix(t *testing.T) {
	t.Parallel()
	for prefix, short := range map[string]string{"/t1/registry": "t1", "/registry": "/", "/kubernetes.io": "/"} {
		s := clitest.NewStore(t)
		s.Set(prefix+"/configmaps/shop/a", `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a","namespace":"shop"}}`)
		s.Set(prefix+"/configmaps/shop/bad", "junk")
		line := "check --objects --from=" + s.Endpoint + " --etcd-prefix="
		clitest.Prints(t, clitest.ExitUnchecked, line+short, "use --etcd-prefix="+prefix+"\n")
		clitest.Prints(t, clitest.ExitFailed, line+prefix, "object: "+prefix+"/configmaps/shop/bad")
	}
}

// TestCheckFindsAnObjectUnderAnotherKey: kube-apiserver caches it under its own name, where it
// hides the real owner of that name, and refuses to update it.
func TestCheckFindsAnObjectUnderAnotherKey(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	line := "check --objects --from=" + s.Endpoint
	s.Set("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", `{"apiVersion":"apiextensions.k8s.io/v1",
		"kind":"CustomResourceDefinition","metadata":{"name":"ships.test.io"},
		"spec":{"group":"test.io","scope":"Namespaced","names":{"plural":"ships","kind":"Ship"},"versions":[{"name":"v1"}]}}`)
	// kube-apiserver ignores the namespace of a cluster-scoped object.
	s.Set("/registry/persistentvolumes/a", `{"apiVersion":"v1","kind":"PersistentVolume","metadata":{"name":"a","namespace":"shop"}}`)
	clitest.Prints(t, clitest.ExitOK, line, "no damage found")
	const configMap = `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a","namespace":"shop"}}`
	for key, value := range map[string]string{
		"/registry/configmaps/shop/b":    configMap,
		"/registry/configmaps/myshop/a":  configMap,
		"/registry/configmaps/a":         configMap,
		"/registry/persistentvolumes/b":  `{"apiVersion":"v1","kind":"PersistentVolume","metadata":{"name":"a"}}`,
		"/registry/test.io/ships/shop/b": `{"apiVersion":"test.io/v1","kind":"Ship","metadata":{"name":"a","namespace":"shop"}}`,
	} {
		s.Set(key, value)
		clitest.Prints(t, clitest.ExitFailed, line, "object: "+key+": its metadata.name or metadata.namespace does not match its key")
	}
}

// TestSoundObjectsAreNoFindings: what keelson cannot decode may be fine for kube-apiserver.
func TestSoundObjectsAreNoFindings(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Set("/registry/configmaps/shop/yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: yaml\n  namespace: shop\n")
	s.Set("/registry/test.io/ships/shop/cbor", "\xd9\xd9\xf7\xa2\x44kind\x44Ship\x4aapiVersion\x4atest.io/v1")
	s.Set("/registry/test.io/roles/root/viewer", `{"apiVersion":"test.io/v1","kind":"Role","metadata":{"name":"viewer"}}`)
	clitest.Prints(t, clitest.ExitOK, "check --objects --from="+s.Endpoint, "3 objects", "differs from their key", "no damage found, but see the notes")
	s.Set("/registry/secrets/shop/s", "k8s:enc:kms:v2:vault:x")
	s.Set("/registry/pods/shop/newer", protoObject("v9", "Pod", ""))
	s.Set("/registry/other.io/things/a", "a format of another API server")
	clitest.Prints(t, clitest.ExitUnchecked, "check --objects --from="+s.Endpoint, "they are encrypted", "stored as v9 Pod", "does not know their format", "3 could not be checked")
	s.Set("/registry/configmaps/shop/future", "\x01a format that keelson has never seen")
	if out := clitest.Prints(t, clitest.ExitFailed, "check --objects --from="+s.Endpoint, "shop/future", "do not restart kube-apiserver yet"); strings.Contains(out, "del") {
		t.Errorf("it advises a deletion:\n%s", out)
	}
}

// TestDamagedSecretAdvice: check has no --show-secrets, so it names a command that does.
func TestDamagedSecretAdvice(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const key = "/registry/secrets/shop/s"
	s.Set(key, "k8s\x00\n\x0c\n\x02v1\x12\x06Secret\x12\x7fcut")
	clitest.Prints(t, clitest.ExitFailed, "check --objects --from="+s.Endpoint, "run keelson get "+key+" --show-secrets")
	clitest.Prints(t, clitest.ExitOK, "get "+key+" --show-secrets --from="+s.Endpoint, "unexpected EOF")
}

// TestIdentityAdvice: some commands take the key only from the environment.
func TestIdentityAdvice(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "backup.db.age")
	testaid.Must(t, os.WriteFile(file, []byte(agekey.Magic+"\n"), 0o600))
	clitest.Prints(t, clitest.ExitFailed, "import --to=data --from="+file, "set KEELSON_BACKUP_IDENTITY_FILE")
	clitest.Prints(t, clitest.ExitFailed, "ls --from="+file, "set --backup-identity-file")
}

func TestVersionAfterEmptyValue(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	const key = "/registry/configmaps/shop/a"
	s.Set(key, "")
	s.Object(key, "v1", "ConfigMap", "", "")
	file := s.Save(dir, 3, 6)
	for _, from := range []string{s.Endpoint, file, file + " --from=" + s.Endpoint} {
		if out := clitest.Prints(t, clitest.ExitOK, "log cm/a -n shop --from="+from); testaid.Says(t, out, "oldest stored") {
			t.Errorf("%s:\n%s", from, out)
		}
	}
}

// TestReplaceAdvice: the data that --force replaces can be saved first, and restored.
func TestReplaceAdvice(t *testing.T) {
	t.Parallel()
	data, keys := clitest.NewData(t)
	other := clitest.NewStore(t)
	saved := filepath.Join(t.TempDir(), "saved.db")
	line := "import --from=" + other.Endpoint + " --to=" + data
	clitest.Prints(t, clitest.ExitFailed, line, "copy the directory if its data is damaged, or else save it first with keelson snapshot save FILE --datastore=sqlite --data-dir="+data)
	clitest.MustRun(t, "snapshot", "save", saved, "--datastore=sqlite", "--data-dir="+data)
	clitest.Prints(t, clitest.ExitOK, line+" --force", "0 keys")
	clitest.Prints(t, clitest.ExitOK, "import --force --from="+saved+" --to="+data, fmt.Sprint(keys, " keys"))
}

func TestEncryptionFileFromWindows(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const key = "/registry/secrets/shop/s"
	secret, iv := []byte("0123456789abcdef"), []byte("twelve bytes")
	block, err := aes.NewCipher(secret)
	testaid.Must(t, err)
	gcm, err := cipher.NewGCM(block)
	testaid.Must(t, err)
	s.Set(key, "k8s:enc:aesgcm:v1:a:"+string(iv)+string(gcm.Seal(nil, iv, []byte(`{"apiVersion":"v1","kind":"Secret","metadata":{"name":"s"}}`), []byte(key))))
	file := filepath.Join(t.TempDir(), "keys.yaml")
	text := "\ufeffkind: EncryptionConfiguration\nresources:\n- providers:\n  - aesgcm:\n      keys:\n      - name: a\n        secret: " + base64.StdEncoding.EncodeToString(secret) + "\n\n"
	testaid.Must(t, os.WriteFile(file, []byte(strings.ReplaceAll(text, "\n", "\r\n")), 0o600))
	clitest.Prints(t, clitest.ExitOK, "get secret/s -n shop --encryption-provider-config="+file+" --from="+s.Endpoint, "kind: Secret")
}
