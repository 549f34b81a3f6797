package object

import (
	"bytes"
	"compress/flate"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/kube/nested"
)

const (
	widgetYAML = "apiVersion: example.com/v1\nkind: Widget\nmetadata:\n  name: w\nspec:\n  bytes: /w==\n  ratio: 0.5\n  size: 3\n"
	widgetCBOR = "\xd9\xd9\xf7\xa4\x44kind\x46Widget\x44spec\xa3\x44size\x03\x45bytes\xd6\x41\xff\x45ratio\xf9\x38\x00" +
		"\x48metadata\xa1\x44name\x41w\x4aapiVersion\x4eexample.com/v1"
	widgetJSON = `{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"name":"w"},"spec":{"bytes":"/w==","ratio":0.5,"size":3}}`
)

func frame(method byte, payload []byte) []byte {
	head := append(bytes.Clone(compressedMagic), method)
	sum := crc32.Checksum(slices.Concat(head, payload), crc32.MakeTable(crc32.Castagnoli))
	return append(binary.LittleEndian.AppendUint32(head, sum), payload...)
}

func deflated(t testing.TB, plain []byte) []byte {
	t.Helper()
	buf := bytes.NewBuffer(binary.AppendUvarint(nil, uint64(len(plain))))
	w, err := flate.NewWriter(buf, flate.BestSpeed)
	if err == nil {
		_, err = w.Write(plain)
	}
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return frame(1, buf.Bytes())
}

// TestEveryForm combines each format with each compression, with and without encryption. The
// configuration has the kind that Talos writes, and key names as k3s chooses them.
func TestEveryForm(t *testing.T) {
	const secret, name = "0123456789abcdef", "aescbckey-2026-03-04T05:06:07Z"
	keys, err := ReadKeys([]byte("kind: EncryptionConfig\nresources:\n- resources: ['*.*']\n  providers:\n  - aescbc: {keys: [" +
		"{name: aescbckey-2026-03-04T05, secret: ZmVkY2JhOTg3NjU0MzIxMA==}, {name: '" + name + "', secret: " + base64.StdEncoding.EncodeToString([]byte(secret)) + "}]}\n"))
	if err != nil {
		t.Fatal(err)
	}
	block, err := aes.NewCipher([]byte(secret))
	if err != nil {
		t.Fatal(err)
	}
	encrypt := func(plain []byte) []byte {
		padding, iv := aes.BlockSize-len(plain)%aes.BlockSize, make([]byte, aes.BlockSize)
		data := slices.Concat(plain, bytes.Repeat([]byte{byte(padding)}, padding))
		cipher.NewCBCEncrypter(block, iv).CryptBlocks(data, data)
		return slices.Concat([]byte("k8s:enc:aescbc:v1:"+name+":"), iv, data)
	}
	widget := strings.Replace(widgetYAML, "name: w\n", "name: w\n  resourceVersion: \"1\"\n", 1)
	for plain, want := range map[string]string{
		widgetJSON: widget, widgetYAML: widget, widgetCBOR: widget,
		string(stored("v1", "ConfigMap", message(1, message(1, "c")))): "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: c\n  resourceVersion: \"1\"\n",
	} {
		for _, value := range [][]byte{[]byte(plain), frame(0, []byte(plain)), deflated(t, []byte(plain))} {
			for _, value := range [][]byte{value, encrypt(value)} {
				decrypted, err := keys.Decrypt("/key", value)
				o, decodeErr := Decode(decrypted, 1)
				if got, _ := o.YAML(); string(got) != want {
					t.Errorf("%q: %v, %v\n%s", value, err, decodeErr, got)
				}
			}
		}
	}
	// kube-apiserver checks every byte of the padding. The bit also garbles the block before it.
	damaged := encrypt(stored("v1", "ConfigMap", message(1, message(1, strings.Repeat("c", 66)))))
	damaged[len(damaged)-aes.BlockSize-2] ^= 1
	if _, err := keys.Decrypt("/key", damaged); !errors.Is(err, ErrWrongKey) {
		t.Errorf("damaged padding: %v", err)
	}
	if _, err := Decode(encrypt(nil), 1); err == nil || !strings.Contains(err.Error(), name) {
		t.Errorf("the error does not name the whole key: %v", err)
	}
}

func TestBadCompression(t *testing.T) {
	good := deflated(t, []byte(widget))
	for what, value := range map[string][]byte{
		"short": good[:7], "truncated": good[:len(good)-1], "no length": frame(1, nil),
		"trailing bytes": frame(1, slices.Concat(good[9:], []byte{0})), "wrong length": frame(1, slices.Concat([]byte{1}, good[11:])),
	} {
		if _, err := Decode(value, 1); err == nil || errors.Is(err, ErrUnsupported) || errors.Is(err, ErrNotObject) {
			t.Errorf("%s: %v", what, err)
		}
	}
	for _, value := range [][]byte{frame(7, nil), frame(1, binary.AppendUvarint(nil, 1<<40))} {
		if _, err := Decode(value, 1); !errors.Is(err, ErrUnsupported) {
			t.Errorf("%q: %v", value, err)
		}
	}
}

// FuzzInflate gets past the checksum, which stops FuzzDecode.
func FuzzInflate(f *testing.F) {
	f.Add(deflated(f, []byte(widget))[9:])
	f.Fuzz(func(t *testing.T, payload []byte) {
		plain, err := decompress(frame(1, payload))
		if size, _ := binary.Uvarint(payload); err == nil && uint64(len(plain)) != size {
			t.Fatalf("%d bytes, declared %d", len(plain), size)
		}
	})
}

func TestOtherReleases(t *testing.T) {
	decode := func(value []byte) Object {
		o, err := Decode(value, 1)
		if err != nil {
			t.Fatal(err)
		}
		return o
	}
	old := decode(stored("v1", "Service", message(1, message(1, "x", 15, ""), 2, message(16, "zone"))))
	if metadata := nested.Map(old.Fields, "metadata"); len(metadata) != 2 || !slices.Equal(old.Unknown, []string{"spec.topologyKeys"}) {
		t.Errorf("metadata %v, unknown %q", metadata, old.Unknown)
	}
	if known, dropped := decode(stored("flowcontrol.apiserver.k8s.io/v1alpha1", "FlowSchema", nil)).BuiltIn(); !known || dropped != 29 {
		t.Errorf("known %v, dropped in %d", known, dropped)
	}
	if known, dropped := decode(stored("lifecycle.k8s.io/v1alpha1", "EvictionRequest", nil)).BuiltIn(); !known || dropped != 0 {
		t.Errorf("a kind that is newer than 1.36: known %v, dropped in %d", known, dropped)
	}
	if _, ok := FindResource("evictionrequests"); !ok {
		t.Error("a resource that is newer than 1.36 is unknown")
	}
}

func TestAccepts(t *testing.T) {
	keys, err := ReadKeys([]byte(`{kind: EncryptionConfiguration, resources: [
		{resources: [events], providers: [{identity: {}}]},
		{resources: ['*.', deployments.apps], providers: [{kms: {name: vault}}]}]}`))
	if err != nil {
		t.Fatal(err)
	}
	for name, wantEncrypted := range map[string]bool{"events": false, "secrets": true, "deploy": true, "jobs": false} {
		r, _ := FindResource(name)
		for value, encrypted := range map[string]bool{"{}": false, "k8s:enc:kms:v2:vault:x": true} {
			if err := keys.Accepts(r, []byte(value)); (err == nil) != (encrypted == wantEncrypted) {
				t.Errorf("%s, %q: %v", name, value, err)
			}
		}
	}
}

// The manual tells users to restore a missing key under the name that the error gives.
func TestKeyNamesWithColons(t *testing.T) {
	for name, want := range map[string]string{
		"prod:2026":                `the key "prod" or "prod:2026"`,
		"prod:eu:1":                `the key "prod" or "prod:eu" or "prod:eu:1"`,
		"prod:2026-03-04T05:06Z":   `"prod:2026-03-04T05:06Z"`,
		"key-2026-03-04T05:06:07Z": `the key "key-2026-03-04T05:06:07Z"`,
	} {
		first, _, _ := strings.Cut(name, ":")
		keys, err := ReadKeys([]byte("kind: EncryptionConfiguration\nresources:\n- resources: [secrets]\n  providers:\n" +
			"  - aescbc: {keys: [{name: " + first + ", secret: ZmVkY2JhOTg3NjU0MzIxMA==}]}\n"))
		if err != nil {
			t.Fatal(err)
		}
		_, err = keys.Decrypt("/key", append([]byte("k8s:enc:aescbc:v1:"+name+":"), make([]byte, 4*aes.BlockSize)...))
		if !errors.Is(err, ErrWrongKey) || errors.Is(err, ErrDamagedCiphertext) || !strings.Contains(err.Error(), want+":") {
			t.Errorf("%s: %v; want an intact value with %s", name, err, want)
		}
	}
}
