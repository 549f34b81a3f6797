package inspect_test

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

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
	clitest.Prints(t, clitest.ExitOK, "check --objects"+newFirst, "all is well")
	s.Set("/registry/secrets/shop/a", encrypt(true))
	clitest.Prints(t, clitest.ExitOK, "check --objects"+with(oldCBCKey+","+newCBCKey), "all is well")
	clitest.Prints(t, clitest.ExitFailed, "check --objects"+newFirst, "encryption: /registry/secrets/shop/a", "an earlier key of the same name")

	// The manual's fix: print the object, and store it again.
	_, sound, _ := clitest.Exec(t, t.TempDir(), strings.Fields("get secret/a -n shop -o json --show-secrets --show-managed-fields"+newFirst)...)
	s.Set("/registry/secrets/shop/a", sound)
	clitest.Prints(t, clitest.ExitOK, "check --objects"+newFirst, "all is well")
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
			clitest.Prints(t, clitest.ExitOK, "check --objects"+flags, "all is well")
			continue
		}
		clitest.Prints(t, clitest.ExitFailed, "check --objects"+flags, "kube-apiserver does not start with this file", want)
		clitest.Prints(t, clitest.ExitOK, "get secret/a -n shop"+flags, "kind: Secret")
	}
}
