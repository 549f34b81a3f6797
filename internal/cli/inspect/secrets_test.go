package inspect_test

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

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
	prints(t, clitest.ExitOK, "get secret/s -n shop --encryption-provider-config="+file+" --from="+s.Endpoint, "kind: Secret")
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
		if stdout, stderr, code := clitest.Run(t, nil, args...); code == clitest.ExitUsage || stdout+stderr == "" || strings.Contains(stdout+stderr, "LEAK") {
			t.Errorf("%s: exit code %d\n%s%s", line, code, stdout, stderr)
		}
	}
	from := " -n shop --from=" + s.Endpoint
	prints(t, clitest.ExitFailed, "diff secret/annotation --revision=9"+from, "any.io/copy: '*** (another value)'")
	prints(t, clitest.ExitOK, "get secret/badjson --show-secrets"+from, "LEAK2")
	s.Object("/registry/test.io/secrets/shop/a", "test.io/v1", "Secret", "", `,"spec":"visible"`)
	prints(t, clitest.ExitOK, "get /registry/test.io/secrets/shop/a"+from, "spec: visible")
}

func TestSecretsInListDoNotLeak(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for _, value := range []string{"LEAK1", "LEAK2"} {
		s.Set("/saved", `{"apiVersion":"v1","kind":"List","items":[{"apiVersion":"v1","kind":"Secret","data":{"a":"`+value+`"}}]}`)
	}
	from := " /saved --from=" + s.Endpoint
	for _, line := range []string{"get", "log -o json", "diff", "diff --revision=2"} {
		if stdout, stderr, _ := clitest.Run(t, nil, strings.Fields(line+from)...); !strings.Contains(stdout, "items") || strings.Contains(stdout+stderr, "LEAK") {
			t.Errorf("%s:\n%s%s", line, stdout, stderr)
		}
	}
	prints(t, clitest.ExitFailed, "diff --revision=2"+from, "(another value)")
	prints(t, clitest.ExitFailed, "diff --show-secrets"+from, "LEAK2")
}

func TestDamagedSecretKindIsHidden(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	hides := func(code int, args string) {
		t.Helper()
		if out := prints(t, code, args+" -n shop --from="+s.Endpoint); strings.Contains(strings.ToLower(out), "canary") {
			t.Errorf("%s shows the Secret:\n%s", args, out)
		}
	}
	s.Object("/registry/secrets/shop/s", "v1 canary", "Secret canary", "", "")
	for _, args := range []string{"get secret/s", "ls", "log"} {
		hides(clitest.ExitOK, args)
	}
	s.Remove("/registry/secrets/shop/s")
	hides(clitest.ExitFailed, "undelete secret/s")
}
