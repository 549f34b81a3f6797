package object

import (
	"strings"
	"testing"
)

func TestCheckTypes(t *testing.T) {
	const (
		deployment = `{"apiVersion":"apps/v1","kind":"Deployment",`
		quota      = `{"apiVersion":"v1","kind":"ResourceQuota",`
		crd        = `{"apiVersion":"apiextensions.k8s.io/v1beta1","kind":"CustomResourceDefinition",`
	)
	for value, field := range map[string]string{
		deployment + `"spec":{"replicas":3000000000}}`:                                                            "spec.replicas",
		deployment + `"spec":{"strategy":{"rollingUpdate":{"maxSurge":3000000000}}}}`:                             "maxSurge",
		deployment + `"spec":{"replicas":2147483647},"status":{"observedGeneration":3000000000}}`:                 "",
		quota + `"spec":{"hard":{"cpu":"1.2.3"}}}`:                                                                "spec.hard",
		quota + `"metadata":{"resourceVersion":5}}`:                                                               "resourceVersion",
		quota + `"metadata":{"resourceVersion":"5"}}`:                                                             "",
		quota + `"spec":{"hard":{"cpu":"1e9999999999999999999"}}}`:                                                "spec.hard",
		`{"apiVersion":"v1","kind":"Secret","data":{"a":["x"]}}`:                                                  "data",
		`{"apiVersion":"v1","kind":"Secret","data":{"a":[0,255]}}`:                                                "",
		quota + `"spec":{"hard":{"cpu":""}}}`:                                                                     "spec.hard",
		quota + `"spec":{"hard":{"a":"1.5Gi","b":".5","c":"1e3","d":"-2m"}}}`:                                     "",
		string(stored("v1", "ResourceQuota", message(2, message(1, message(1, "cpu", 2, message(1, "1.0.Mi")))))): "spec.hard",
		crd + `"spec":{"versions":[{"served":"true"}]}}`:                                                          "served",
		crd + `"metadata":{"labels":{"a":1}}}`:                                                                    "metadata.labels",
		crd + `"spec":{"version":"v1","validation":{"openAPIV3Schema":{"items":{"maxLength":"1"}}}}}`:             "maxlength",
		crd + `"spec":{"version":"v1","validation":{"openAPIV3Schema":{"additionalProperties":true}}},"status":{"conditions":[{"lastTransitionTime":null}]}}`: "",
		`{"apiVersion":"apiregistration.k8s.io/v1","kind":"APIService","spec":{"service":{"port":"1"}}}`:                                                      "port",
	} {
		o, err := Decode([]byte(value), 1)
		if err != nil {
			t.Fatalf("%q: %v", value, err)
		}
		if err := o.CheckTypes(); (err == nil) != (field == "") || err != nil && !strings.Contains(strings.ToLower(err.Error()), strings.ToLower(field)) {
			t.Errorf("%q: got %v, want an error for the field %q", value, err, field)
		}
	}
}

// TestCheckMicroTime: kube-apiserver reads these times only with exactly six fractional digits.
func TestCheckMicroTime(t *testing.T) {
	for fraction, sound := range map[string]bool{"": false, ".123": false, ".123456": true, ".000000": true, ".123456789": false} {
		o, err := Decode([]byte(`{"apiVersion":"coordination.k8s.io/v1","kind":"Lease","spec":{"renewTime":"2026-01-02T03:04:05`+fraction+`Z"}}`), 1)
		if err != nil {
			t.Fatal(err)
		}
		if err := o.CheckTypes(); (err == nil) != sound {
			t.Errorf("fraction %q: got %v, want sound=%t", fraction, err, sound)
		}
	}
}

// TestCheckConvertedFields covers the fields that keelson replaces or converts before it checks them.
func TestCheckConvertedFields(t *testing.T) {
	const (
		claim    = `{"apiVersion":"v1","kind":"PersistentVolumeClaim","status":`
		set      = `{"apiVersion":"apps/v1","kind":"StatefulSet","spec":{"volumeClaimTemplates":`
		crd      = `{"apiVersion":"apiextensions.k8s.io/v1beta1","kind":"CustomResourceDefinition","spec":`
		external = `{"apiVersion":"apiregistration.k8s.io/v1","kind":"APIService","spec":`
	)
	for _, c := range [][2]string{
		{claim + `{"phase":1}}`, "status.phase"},
		{claim + `{"phase":null}}`, ""},
		{set + `[{"apiVersion":1},{}]}}`, "spec.volumeClaimTemplates.apiVersion"},
		{set + `[{"kind":[]}]}}`, "spec.volumeClaimTemplates.kind"},
		{set + `[{"status":{"phase":{}}}]}}`, "status.phase"},
		{set + `[{"kind":"Other","status":{}}]}}`, ""},
		{crd + `{"version":1,"versions":[{"name":"v1"}]}}`, "spec.version"},
		{crd + `{"version":"v1","versions":{"name":"v1"}}}`, "spec.versions"},
		{crd + `{"version":"v1","validation":{"openAPIV3Schema":{"maxLength":1.0}}}}`, "maxLength"},
		{crd + `{"version":"v1","validation":{"openAPIV3Schema":{"maximum":1.0,"minimum":-1e300,"enum":[1.0]}}}}`, ""},
		{external + `{"versionPriority":1.0}}`, "versionPriority"},
	} {
		o, err := Decode([]byte(c[0]), 1)
		if err != nil {
			t.Fatalf("%s: %v", c[0], err)
		}
		if err := o.CheckTypes(); (err == nil) != (c[1] == "") || err != nil && !strings.Contains(strings.ToLower(err.Error()), strings.ToLower(c[1])) {
			t.Errorf("%s: got %v, want an error for the field %q", c[0], err, c[1])
		}
	}
}
