package cmd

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
)

// TestVolumeAdvice: test/apiserver applies the patch to a real API server.
func TestVolumeAdvice(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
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
		s.object("/registry/persistentvolumes/"+tt.name, "v1", "PersistentVolume", "",
			fmt.Sprintf(`,"spec":{"persistentVolumeReclaimPolicy":%q,"claimRef":{%s}}`, tt.policy, strings.ReplaceAll(tt.ref, "CLAIM", name)))
		s.object(claim, "v1", "PersistentVolumeClaim", `"uid":`+name+",", `,"spec":{"volumeName":`+name+"}")
		stored, err := s.Get(t.Context(), claim)
		must(t, err)
		if !tt.lives {
			s.remove(claim)
		}
		stdout, stderr, code := keelson(t, nil, "undelete", "pvc/"+tt.name, "-n", "shop", fmt.Sprint("--revision=", stored.Header.Revision), "--from="+s.endpoint)
		_, command, advised := strings.Cut(stderr, "run kubectl ")
		if code != exitOK || strings.Contains(stdout, "volumeName") != tt.keeps || !strings.Contains(stderr, tt.note) || advised != (tt.note == "kubectl patch") {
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
	s := newKubeStore(t)
	const crd, ship = "/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "/registry/test.io/ships/shop/argo"
	s.object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition)
	s.object(ship, "test.io/v1", "Ship", "", "")
	s.object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, definition)
	s.remove(ship)
	s.remove(crd)
	line := "undelete crd/ships.test.io --from=" + s.endpoint
	prints(t, exitOK, line, "kind: Ship", "run the command again")
	s.object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition)
	prints(t, exitOK, line, "name: argo", "objects printed: 1")
}

// TestCheckWithTooShortAPrefix: the keys then name no resource, so most damage goes unnoticed.
func TestCheckWithTooShortAPrefix(t *testing.T) {
	t.Parallel()
	for prefix, short := range map[string]string{"/t1/registry": "t1", "/registry": "/", "/kubernetes.io": "/"} {
		s := newKubeStore(t)
		s.put(prefix+"/configmaps/shop/a", `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a","namespace":"shop"}}`)
		s.put(prefix+"/configmaps/shop/bad", "junk")
		line := "check --objects --from=" + s.endpoint + " --etcd-prefix="
		prints(t, exitUnchecked, line+short, "use --etcd-prefix="+prefix+"\n")
		prints(t, exitFailed, line+prefix, "object: "+prefix+"/configmaps/shop/bad")
	}
}

// TestCheckFindsAnObjectUnderAnotherKey: kube-apiserver caches it under its own name, where it
// hides the real owner of that name, and refuses to update it.
func TestCheckFindsAnObjectUnderAnotherKey(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	line := "check --objects --from=" + s.endpoint
	s.put("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", `{"apiVersion":"apiextensions.k8s.io/v1",
		"kind":"CustomResourceDefinition","metadata":{"name":"ships.test.io"},
		"spec":{"group":"test.io","scope":"Namespaced","names":{"plural":"ships","kind":"Ship"},"versions":[{"name":"v1"}]}}`)
	// kube-apiserver ignores the namespace of a cluster-scoped object.
	s.put("/registry/persistentvolumes/a", `{"apiVersion":"v1","kind":"PersistentVolume","metadata":{"name":"a","namespace":"shop"}}`)
	prints(t, exitOK, line, "no damage found")
	const configMap = `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a","namespace":"shop"}}`
	for key, value := range map[string]string{
		"/registry/configmaps/shop/b":    configMap,
		"/registry/configmaps/myshop/a":  configMap,
		"/registry/configmaps/a":         configMap,
		"/registry/persistentvolumes/b":  `{"apiVersion":"v1","kind":"PersistentVolume","metadata":{"name":"a"}}`,
		"/registry/test.io/ships/shop/b": `{"apiVersion":"test.io/v1","kind":"Ship","metadata":{"name":"a","namespace":"shop"}}`,
	} {
		s.put(key, value)
		prints(t, exitFailed, line, "object: "+key+": its metadata.name or metadata.namespace does not match its key")
	}
}

// TestSoundObjectsAreNoFindings: what keelson cannot decode may be fine for kube-apiserver.
func TestSoundObjectsAreNoFindings(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.put("/registry/configmaps/shop/yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: yaml\n  namespace: shop\n")
	s.put("/registry/test.io/ships/shop/cbor", "\xd9\xd9\xf7\xa2\x44kind\x44Ship\x4aapiVersion\x4atest.io/v1")
	s.put("/registry/test.io/roles/root/viewer", `{"apiVersion":"test.io/v1","kind":"Role","metadata":{"name":"viewer"}}`)
	prints(t, exitOK, "check --objects --from="+s.endpoint, "3 objects", "differs from their key", "no damage found, but see the notes")
	s.put("/registry/secrets/shop/s", "k8s:enc:kms:v2:vault:x")
	s.put("/registry/pods/shop/newer", protoObject("v9", "Pod", ""))
	s.put("/registry/other.io/things/a", "a format of another API server")
	prints(t, exitUnchecked, "check --objects --from="+s.endpoint, "they are encrypted", "stored as v9 Pod", "does not know their format", "3 could not be checked")
	s.put("/registry/configmaps/shop/future", "\x01a format that keelson has never seen")
	if out := prints(t, exitFailed, "check --objects --from="+s.endpoint, "shop/future", "do not restart kube-apiserver yet"); strings.Contains(out, "del") {
		t.Errorf("it advises a deletion:\n%s", out)
	}
}

// TestDamagedSecretAdvice: check has no --show-secrets, so it names a command that does.
func TestDamagedSecretAdvice(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const key = "/registry/secrets/shop/s"
	s.put(key, "k8s\x00\n\x0c\n\x02v1\x12\x06Secret\x12\x7fcut")
	prints(t, exitFailed, "check --objects --from="+s.endpoint, "run keelson get "+key+" --show-secrets")
	prints(t, exitOK, "get "+key+" --show-secrets --from="+s.endpoint, "unexpected EOF")
}

// TestIdentityAdvice: some commands take the key only from the environment.
func TestIdentityAdvice(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "backup.db.age")
	must(t, os.WriteFile(file, []byte(agekey.Magic+"\n"), 0o600))
	prints(t, exitFailed, "import --to=data --from="+file, "set KEELSON_BACKUP_IDENTITY_FILE")
	prints(t, exitFailed, "ls --from="+file, "set --backup-identity-file")
}

func TestVersionAfterEmptyValue(t *testing.T) {
	t.Parallel()
	s, dir := newKubeStore(t), t.TempDir()
	const key = "/registry/configmaps/shop/a"
	s.put(key, "")
	s.object(key, "v1", "ConfigMap", "", "")
	file := s.save(dir, 3, 6)
	for _, from := range []string{s.endpoint, file, file + " --from=" + s.endpoint} {
		if out := prints(t, exitOK, "log cm/a -n shop --from="+from); testaid.Says(t, out, "oldest stored") {
			t.Errorf("%s:\n%s", from, out)
		}
	}
}

// TestReplaceAdvice: the data that --force replaces can be saved first, and restored.
func TestReplaceAdvice(t *testing.T) {
	t.Parallel()
	data, keys := newData(t)
	other := newKubeStore(t)
	saved := filepath.Join(t.TempDir(), "saved.db")
	line := "import --from=" + other.endpoint + " --to=" + data
	prints(t, exitFailed, line, "copy the directory if its data is damaged, or else save it first with keelson snapshot save FILE --datastore=sqlite --data-dir="+data)
	mustRun(t, "snapshot", "save", saved, "--datastore=sqlite", "--data-dir="+data)
	prints(t, exitOK, line+" --force", "0 keys")
	prints(t, exitOK, "import --force --from="+saved+" --to="+data, fmt.Sprint(keys, " keys"))
}

func TestEncryptionFileFromWindows(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const key = "/registry/secrets/shop/s"
	secret, iv := []byte("0123456789abcdef"), []byte("twelve bytes")
	block, err := aes.NewCipher(secret)
	must(t, err)
	gcm, err := cipher.NewGCM(block)
	must(t, err)
	s.put(key, "k8s:enc:aesgcm:v1:a:"+string(iv)+string(gcm.Seal(nil, iv, []byte(`{"apiVersion":"v1","kind":"Secret","metadata":{"name":"s"}}`), []byte(key))))
	file := filepath.Join(t.TempDir(), "keys.yaml")
	text := "\ufeffkind: EncryptionConfiguration\nresources:\n- providers:\n  - aesgcm:\n      keys:\n      - name: a\n        secret: " + base64.StdEncoding.EncodeToString(secret) + "\n\n"
	must(t, os.WriteFile(file, []byte(strings.ReplaceAll(text, "\n", "\r\n")), 0o600))
	prints(t, exitOK, "get secret/s -n shop --encryption-provider-config="+file+" --from="+s.endpoint, "kind: Secret")
}
