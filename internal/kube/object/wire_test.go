package object

import "testing"

// TestWireTypes: kube-apiserver also rejects a wrong wire type inside a time, a quantity or an IntOrString.
func TestWireTypes(t *testing.T) {
	for name, value := range map[string][]byte{
		"time":        stored("v1", "ConfigMap", message(1, message(8, message(1, "x")))),
		"quantity":    stored("v1", "ResourceQuota", message(2, message(1, message(1, "cpu", 2, "\x08\x01")))),
		"IntOrString": stored("v1", "Service", message(2, message(1, message(4, message(1, "x"))))),
	} {
		if _, err := Decode(value, 1); err == nil {
			t.Errorf("%s: decoded", name)
		}
	}
}

// TestResourceWithEmptyGroup: kube-apiserver reads "secrets." as "secrets".
func TestResourceWithEmptyGroup(t *testing.T) {
	keys, err := ReadKeys([]byte(`{kind: EncryptionConfiguration, resources: [{resources: [secrets.], providers: [{kms: {name: a}}]}]}`))
	if err != nil {
		t.Fatal(err)
	}
	if err := keys.Accepts(Resource{Name: "secrets"}, []byte("k8s:enc:kms:v2:a:x")); err != nil {
		t.Error(err)
	}
}
