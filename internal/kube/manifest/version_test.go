package manifest

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/kube/object"
)

func decode(t *testing.T, apiVersion, kind, fields string) object.Object {
	t.Helper()
	o, err := object.Decode([]byte(`{"apiVersion":"`+apiVersion+`","kind":"`+kind+`",`+fields+`}`), 1)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func TestVersions(t *testing.T) {
	const versions = `"versions":[{"name":"v1"},{"name":"v2","served":true},{"name":"v3","served":true,"storage":true,"subresources":{"status":{}}}]`
	for _, tt := range []struct{ version, kind, fields, wantVersion, wantFields, warning string }{
		{"batch/v1beta1", "CronJob", `"spec":{}`, "batch/v1", `"spec":{}`, ""},
		{"policy/v1beta1", "PodDisruptionBudget", `"spec":{"selector":{}}`, "policy/v1", `"spec":{}`, ""},
		{"autoscaling/v2beta1", "HorizontalPodAutoscaler", `"spec":{}`, "autoscaling/v2beta1", `"spec":{}`, "may not serve"},
		{
			"extensions/v1beta1", "Ingress", `"spec":{"backend":{"serviceName":"a","servicePort":80},"rules":[{"http":{"paths":[{"backend":{"serviceName":"b","servicePort":"web"}}]}}]}`,
			"networking.k8s.io/v1", `"spec":{"defaultBackend":{"service":{"name":"a","port":{"number":80}}},"rules":[{"http":{"paths":[{"backend":{"service":{"name":"b","port":{"name":"web"}}},"pathType":"ImplementationSpecific"}]}}]}`, "",
		},
		{"test.io/v1", "Ship", `"spec":{},"status":{}`, "test.io/v3", `"spec":{}`, ""},
		{"test.io/v2", "Ship", `"spec":{},"status":{}`, "test.io/v2", `"spec":{},"status":{}`, ""},
		{"test.io/v1", "Converted", `"spec":{}`, "test.io/v1", `"spec":{}`, "cannot convert"},
		{"test.io/v2", "Namespace", `"spec":{"a":1}`, "test.io/v2", `"spec":{"a":1}`, ""},
		{"test.io/v2", "Event", `"spec":{"a":1}`, "test.io/v2", `"spec":{"a":1}`, ""},
		{"test.io/v2", "Service", `"spec":{"clusterIP":"x"}`, "test.io/v2", `"spec":{"clusterIP":"x"}`, ""},
	} {
		var warning string
		m := Maker{Warn: func(text string) { warning = text }, Definition: func(o object.Object) object.Object {
			strategy := map[bool]string{true: "Webhook", false: "None"}[o.Kind() == "Converted"]
			return decode(t, "apiextensions.k8s.io/v1", "CustomResourceDefinition", `"spec":{"conversion":{"strategy":"`+strategy+`"},`+versions+`}`)
		}}
		made, _ := m.Make(decode(t, tt.version, tt.kind, tt.fields))
		got, _ := json.Marshal(made.Fields)
		want := `{"apiVersion":"` + tt.wantVersion + `","kind":"` + tt.kind + `","metadata":{},` + tt.wantFields + `}`
		if string(got) != want || !strings.Contains(warning, tt.warning) || tt.warning == "" && warning != "" {
			t.Errorf("%s %s: got %s and the warning %q, want %s", tt.version, tt.kind, got, warning, want)
		}
	}
}
