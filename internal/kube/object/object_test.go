package object

import (
	"bytes"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/kube/nested"
)

const widget = `{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"name":"w","namespace":"shop","uid":"u",` +
	`"managedFields":[{"manager":"kubectl"}]},"spec":{"on":"yes","size":3,"ratio":0.5,"big":1e21,"list":[1,"<a>"],"none":null}}` + "\n"

func TestCustomResource(t *testing.T) {
	o, err := Decode([]byte(widget), 42)
	if err != nil {
		t.Fatal(err)
	}
	if o.APIVersion() != "example.com/v1" || o.Kind() != "Widget" || o.Namespace() != "shop" || o.Name() != "w" {
		t.Errorf("%s %s %s/%s", o.APIVersion(), o.Kind(), o.Namespace(), o.Name())
	}
	const want = `apiVersion: example.com/v1
kind: Widget
metadata:
  name: w
  namespace: shop
  resourceVersion: "42"
  uid: u
spec:
  big: 1e+21
  list:
  - 1
  - <a>
  none: null
  "on": "yes"
  ratio: 0.5
  size: 3
`
	if got, err := o.YAML(); string(got) != want || err != nil {
		t.Errorf("%v\n%s", err, got)
	}
	if o.Fields["metadata"].(map[string]any)["managedFields"] == nil {
		t.Error("YAML has removed managedFields")
	}
}

func TestWhatIsNoObject(t *testing.T) {
	for value, want := range map[string]error{
		"": ErrNotObject, "1": ErrNotObject, "{}": ErrNotObject, "k8s\x00": ErrNotObject,
		"k8s:enc:aescbc:v1:key1:xyz": ErrEncrypted, "k8s:enc:": ErrEncrypted,
	} {
		if _, err := Decode([]byte(value), 1); !errors.Is(err, want) {
			t.Errorf("%q: %v", value, err)
		}
	}
}

func TestFindResource(t *testing.T) {
	crd := Object{Fields: map[string]any{"kind": "CustomResourceDefinition", "spec": map[string]any{
		"group": "example.com", "scope": "Namespaced",
		"names": map[string]any{"plural": "widgets", "singular": "widget", "kind": "Widget", "shortNames": []any{"wi"}},
	}}}
	widgets, ok := CustomResource(crd)
	if !ok {
		t.Fatal("not a CustomResourceDefinition")
	}
	for name, prefix := range map[string]string{
		"deploy": "deployments", "deployments.apps": "deployments", "deployments.v1.apps": "deployments", "Deployment": "deployments",
		"no": "minions", "svc": "services/specs", "ep": "services/endpoints", "ev": "events", "ing": "ingress",
		"crd": "apiextensions.k8s.io/customresourcedefinitions", "wi": "example.com/widgets", "widgets.example.com": "example.com/widgets",
		"deployments.example.com": "", "unheard": "",
	} {
		if r, ok := FindResource(name, widgets); r.Prefix != prefix || ok != (prefix != "") {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

func TestParseKey(t *testing.T) {
	for key, want := range map[string]string{
		"deployments/shop/web":                                 "deployments shop web",
		"minions/node-1":                                       "nodes  node-1",
		"services/specs/shop/web":                              "services shop web",
		"services/endpoints/shop/ep":                           "endpoints shop ep",
		"apiextensions.k8s.io/customresourcedefinitions/a.b.c": "customresourcedefinitions  a.b.c",
		"example.com/widgets/shop/w":                           "widgets shop w",
		"example.com/things/t":                                 "things  t",
		"health":                                               "",
		"ranges/serviceips":                                    "",
		"deployments/shop":                                     "",
		"deployments/shop/web/more":                            "",
	} {
		r, namespace, name, ok := ParseKey(key)
		if got := r.Name + " " + namespace + " " + name; ok != (want != "") || ok && got != want {
			t.Errorf("%s: %s %v", key, got, ok)
		}
	}
}

func TestNewerKubernetes(t *testing.T) {
	metadata := message(1, "x")
	for _, test := range []struct {
		value   []byte
		unknown []string
		want    string
	}{
		{
			stored("v1", "ConfigMap", message(1, metadata, 2, message(1, "a", 2, "b"), 77, message(1, "new", 2, 3))), []string{"77"},
			"\"77\":\n  \"1\": new\n  \"2\": 3\napiVersion: v1\ndata:\n  a: b\nkind: ConfigMap\nmetadata:\n  name: x\n  resourceVersion: \"7\"\n",
		},
		{
			stored("v1", "ServiceAccount", message(1, metadata, 2, message(1, "Secret", 66, "new"), 2, message(66, "new"))), []string{"secrets.66"},
			"apiVersion: v1\nkind: ServiceAccount\nmetadata:\n  name: x\n  resourceVersion: \"7\"\nsecrets:\n- \"66\": new\n  kind: Secret\n- \"66\": new\n",
		},
		{
			stored("new.k8s.io/v1", "Novelty", message(1, metadata, 2, message(1, "a", 1, "b"), 3, "\xff")), []string{"2", "3"},
			"\"2\":\n  \"1\":\n  - a\n  - b\n\"3\": /w==\napiVersion: new.k8s.io/v1\nkind: Novelty\nmetadata:\n  name: x\n  resourceVersion: \"7\"\n",
		},
	} {
		o, err := Decode(test.value, 7)
		if err != nil {
			t.Error(err)
			continue
		}
		if got, _ := o.YAML(); string(got) != test.want || !slices.Equal(o.Unknown, test.unknown) {
			t.Errorf("unknown %q\n%s", o.Unknown, got)
		}
		o.DropUnknown()
		if got, _ := o.YAML(); regexp.MustCompile(`"\d+":`).Match(got) {
			t.Errorf("without what is unknown\n%s", got)
		}
	}
}

func TestDamaged(t *testing.T) {
	whole := stored("v1", "Pod", message(1, message(1, "x"), 2, message(2, message(1, "a"))))
	deep := message(1, 1)
	for range 10_000 {
		deep = message(3, deep)
	}
	for what, value := range map[string][]byte{
		"truncated":        whole[:len(whole)-1],
		"a wrong type":     stored("v1", "Pod", message(1, 5)),
		"not JSON":         stored("v1", "Pod", message(1, message(17, message(7, message(1, "{"))))),
		"JSON ends early":  []byte(widget[:100]),
		"two JSON values":  []byte(widget + widget),
		"empty containers": stored("v1", "Pod", message(1, message(1, "x"), 2, bytes.Repeat(message(2, ""), 500_000))),
		"unknown messages": stored("v1", "Unheard", message(2, bytes.Repeat(message(2, "\x08\x01"), 500_000))),
	} {
		if _, err := Decode(value, 1); err == nil || errors.Is(err, ErrNotObject) || errors.Is(err, ErrEncrypted) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if o, err := Decode(stored("v1", "Unheard", deep), 1); err != nil {
		t.Errorf("a deep one: %v", err)
	} else if _, err := o.YAML(); err != nil {
		t.Errorf("a deep one in YAML: %v", err)
	}
}

func TestMaskSecrets(t *testing.T) {
	const secret = `{"apiVersion":"v1","kind":"Secret","metadata":{"name":"s","annotations":{"a":"b",` +
		`"kubectl.kubernetes.io/last-applied-configuration":"{\"kind\":\"Secret\",\"stringData\":{\"key\":\"hidden\"}}\n"}},"data":{"key":"aGlkZGVu"}}`
	for _, value := range []string{secret, strings.Replace(secret, `"{\"kind`, `"{{\"kind`, 1)} {
		o, err := Decode([]byte(value), 1)
		if err != nil {
			t.Fatal(err)
		}
		List([]Object{o}).MaskSecrets()
		got, err := o.JSON()
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(got), "hidden") || strings.Contains(string(got), "aGlkZGVu") || !strings.Contains(string(got), `"key": "***"`) {
			t.Errorf("%s", got)
		}
	}
}

// TestMaskDamagedSecret changes each byte before an annotation's key to every other value.
func TestMaskDamagedSecret(t *testing.T) {
	const key = "copy"
	metadata := message(1, "db-x", 2, "db-", 3, "shop", 5, "uid", 11, message(1, "app", 2, "web"), 12, message(1, key, 2, `{"password":"hidden"}`))
	sound := stored("v1", "Secret", message(1, metadata))
	for i := bytes.Index(sound, metadata); i < bytes.Index(sound, []byte(key)); i++ {
		for b := range 256 {
			value := bytes.Clone(sound)
			value[i] = byte(b)
			o, err := Decode(value, 1)
			if err != nil {
				continue
			}
			o.Mask()
			got, _ := o.JSON()
			if bytes.Contains(got, []byte("hidden")) || value[i] == sound[i] && bytes.Count(got, []byte(masked)) != 1 {
				t.Errorf("byte %d is %#x: %s", i, b, got)
			}
		}
	}
}

// TestYAMLBetterThanKubectl: kubectl fails with the first of these characters,
// and loses the second.
func TestYAMLBetterThanKubectl(t *testing.T) {
	got, err := PrintYAML(map[string]any{"a": "\x7f", "b": "\u0085"})
	if want := "a: \"\\x7F\"\nb: \"\\N\"\n"; string(got) != want || err != nil {
		t.Errorf("%v\n%s", err, got)
	}
}

func TestDecodeShort(t *testing.T) {
	managed := message(1, "x", 17, message(1, "kubectl", 7, message(1, `{"f:data":{}}`)))
	value := stored("v1", "ConfigMap", message(1, managed, 2, message(1, "a", 2, "b")))
	whole, err := Decode(value, 1)
	if err != nil || nested.Map(whole.Fields, "metadata")[managedFields] == nil {
		t.Fatalf("%v, %v", whole, err)
	}
	short, err := DecodeShort(value, 1)
	if err != nil || nested.Map(short.Fields, "metadata")[managedFields] != nil {
		t.Fatalf("%v, %v", short, err)
	}
	want, _ := whole.YAML()
	if got, err := short.YAML(); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%v\n%s\nwant\n%s", err, got, want)
	}
}
