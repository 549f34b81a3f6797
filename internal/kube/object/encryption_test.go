package object

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"errors"
	"strings"
	"testing"
)

// The test in test/apiserver has kube-apiserver encrypt with each provider.

func configuration(secret string) []byte {
	return []byte("kind: EncryptionConfiguration\nresources:\n- resources: [secrets]\n  providers:\n" +
		"  - aesgcm: {keys: [{name: one, secret: " + base64.StdEncoding.EncodeToString([]byte(secret)) + "}]}\n" +
		"  - kms: {apiVersion: v2, name: vault, endpoint: 'unix:///kms.sock'}\n  - identity: {}\n")
}

func TestDecrypt(t *testing.T) {
	const secret, key = "0123456789abcdef", "/registry/secrets/shop/web"
	block, err := aes.NewCipher([]byte(secret))
	if err != nil {
		t.Fatal(err)
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		t.Fatal(err)
	}
	nonce := make([]byte, aead.NonceSize())
	value := append([]byte("k8s:enc:aesgcm:v1:one:"), aead.Seal(nonce, nonce, []byte(widget), []byte(key))...)
	right, err := ReadKeys(configuration(secret))
	if err != nil {
		t.Fatal(err)
	}
	wrong, err := ReadKeys(configuration("fedcba9876543210"))
	if err != nil {
		t.Fatal(err)
	}
	if plain, err := right.Decrypt(key, value); err != nil || string(plain) != widget {
		t.Errorf("%v %q", err, plain)
	}
	if plain, err := right.Decrypt(key, []byte(widget)); err != nil || string(plain) != widget {
		t.Errorf("what is not encrypted: %v %q", err, plain)
	}
	for what, test := range map[string]struct {
		keys  *Keys
		key   string
		value []byte
		want  string
	}{
		"without keys":   {nil, key, value, `encrypted by aesgcm with the key "one"`},
		"a wrong key":    {wrong, key, value, "does not decrypt"},
		"moved":          {right, key + "2", value, "does not decrypt"},
		"truncated":      {right, key, value[:30], "does not decrypt"},
		"another name":   {right, key, bytes.Replace(value, []byte(":one:"), []byte(":two:"), 1), `the key "two"`},
		"by a KMS":       {right, key, []byte("k8s:enc:kms:v2:vault:xyz"), `encrypted by kms with the key "vault"`},
		"only a prefix":  {right, key, []byte("k8s:enc:"), "encrypted"},
		"without a name": {right, key, []byte("k8s:enc:aesgcm:v1"), "encrypted"},
	} {
		if _, err := test.keys.Decrypt(test.key, test.value); !errors.Is(err, ErrEncrypted) || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestReadKeysRefuses(t *testing.T) {
	for config, want := range map[string]string{
		"a: [":                       "yaml",
		"resources: [c2VjcmV0]":      "configuration: line 1 does not have the structure of an EncryptionConfiguration",
		"kind: Config":               `kind is "Config"`,
		string(configuration("abc")): `key "one"`,
		strings.Replace(string(configuration("0123456789abcdef")), "MDEy", "M-Ey", 1): "not base64",
	} {
		if _, err := ReadKeys([]byte(config)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\n%v", config, err)
		}
	}
}
