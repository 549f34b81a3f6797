package writers

import (
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/testaid"
)

func parse(t *testing.T, text string) (fields map[string]any) {
	t.Helper()
	testaid.Must(t, yaml.Unmarshal([]byte("{"+text+"}"), &fields))
	return fields
}

func resource(name string) object.Resource {
	r, _ := object.FindResource(name)
	r.Name = name
	return r
}

func TestJudge(t *testing.T) {
	const (
		owned   = "ownerReferences: [{controller: true}], "
		applied = "managedFields: [{manager: x, fieldsV1: {f:metadata: {f:annotations: {f:meta.helm.sh/release-name: {}}}}}]"
		stack   = "managedFields: [{manager: k0s, fieldsV1: {f:metadata: {f:labels: {f:k0s.k0sproject.io/stack: {}}}}}]"
		adopted = "managedFields: [{manager: helm}, {manager: keda, fieldsV1: {f:metadata: {f:ownerReferences: {}}}}]"
	)
	e := NewEvidence()
	for _, name := range []string{"k0s", "argocd-application-controller"} {
		e.AddRenewals("lease/a", name, rewrites)
	}
	e.AddObject("lease/a", parse(t, "kind: Lease, metadata: {managedFields: [{manager: x}]}"), false)
	e.AddRenewals("lease/a", "x", 1)
	for _, tt := range []struct {
		resource, metadata string
		event              Event
		by                 string
		want               Basis
	}{
		{"nodes", owned, Changed, "kubectl-label", Tool},
		{"roles", "", Changed, "argocd-application-controller", Tool},
		{"configmaps", "", Changed, "kubelet helm", Tool},
		{"configmaps", "", Changed, "x", NoSign},
		{"configmaps", "", Changed, "x-operator", Named},
		{"configmaps", owned, Changed, "x", Unusual},
		{"configmaps", "ownerReferences: [{kind: Pod}]", Changed, "x", Unusual},
		{"nodes", "", Changed, "x", Unusual},
		{"ships", "", Changed, "x", Unusual},
		{"ships", applied, Changed, "x", Deploys},
		{"ships", owned + applied, Changed, "x", Unusual},
		{"ships", "managedFields: [{manager: x, subresource: status}]", Changed, "x", WritesStatus},
		{"ships", "managedFields: [{manager: x, fieldsV1: {f:status: {f:a: {}}}}]", Changed, "x", WritesStatus},
		{"ships", "managedFields: [{manager: x, fieldsV1: {f:status: {}}}]", Changed, "x", Unusual},
		{"configmaps", "", Changed, "k0s", HoldsLease},
		{"configmaps", stack, Changed, "k0s", Deploys},

		{"persistentvolumeclaims", owned, Deleted, "", Irreplaceable},
		{"persistentvolumeclaims", owned, Changed, "", Owned},
		{"nodes", "managedFields: [{manager: kubelet}]", Deleted, "", Unusual},
		{"configmaps", adopted, Deleted, "", Owned},
		{"configmaps", "managedFields: [{manager: keda}, {manager: helm, operation: Apply}]", Deleted, "", Tool},
		{"configmaps", "managedFields: [{manager: keda}, {manager: kubectl, subresource: status}]", Deleted, "", Named},
		{"configmaps", "managedFields: [{manager: keda}, {manager: keelson-undelete, operation: Apply}]", Deleted, "", Named},
		{"configmaps", "managedFields: [{manager: keda}, {manager: keelson-undelete, operation: Update}]", Deleted, "", Tool},
		{"ships", "", Deleted, "", NoSign},
		{"ships", "", Changed, "", Unusual},
		{"", "", Changed, "", NoSign},
	} {
		s := NewSubject("key", "title", resource(tt.resource), parse(t, "metadata: {"+tt.metadata+"}"), nil)
		if got := e.Judge(s, tt.event, strings.Fields(tt.by)); got.Basis != tt.want {
			t.Errorf("%+v: got %+v", tt, got)
		}
	}
}

func TestRewrites(t *testing.T) {
	for edits, want := range map[string]bool{
		"x x x x x x":              true,
		"x x x x x":                false,
		"x y x keda x y x y x y x": true,
		"x x x helm x x x":         false,
		"x x x y y y y y x x x":    false, // a pause
	} {
		e, at := NewEvidence(), time.Time{}
		for writer := range strings.FieldsSeq(edits) {
			at = at.Add(time.Minute)
			e.AddEdit("key", "title", writer, at)
		}
		if e.Settled("x") != want {
			t.Errorf("%s: want %v", edits, want)
		}
	}
}

func TestLeases(t *testing.T) {
	for held, want := range map[string]bool{"Lease holderIdentity": true, "Lease renewTime": true, "Lease leaseDurationSeconds": false, "Ship renewTime": false} {
		kind, field, _ := strings.Cut(held, " ")
		e := NewEvidence()
		fields := parse(t, "kind: "+kind+", metadata: {managedFields: [{manager: x, fieldsV1: {f:spec: {f:"+field+": {}}}}]}")
		e.AddObject("title", fields, false)
		if e.Settled("x") != want {
			t.Errorf("%s: want %v", held, want)
		}
	}
}

func TestIsTurnover(t *testing.T) {
	const finished = "status: {phase: Succeeded}, "
	for text, want := range map[string]bool{
		"Lease": true,
		"Node":  false,
		"Endpoints metadata: {managedFields: [{manager: k3s}]}":         true,
		"Endpoints metadata: {managedFields: [{manager: db-operator}]}": false,
		"Secret metadata: {managedFields: [{manager: k3s}]}":            false,
		"ConfigMap metadata: {name: kube-root-ca.crt}":                  true,
		"Pod " + finished: false,
		"Pod " + finished + "metadata: {ownerReferences: [{controller: true}]}": true,
	} {
		kind, rest, _ := strings.Cut(text, " ")
		if IsTurnover(resource(kind), parse(t, "apiVersion: v1, kind: "+kind+", "+rest)) != want {
			t.Errorf("%s: want %v", text, want)
		}
	}
}

func TestNames(t *testing.T) {
	for _, tt := range []struct {
		name, managers string
		want           bool
	}{
		{" helm", "ci Helm", true}, {"kubectl", "kubectl-edit", true}, {"unknown", "", true},
		{"kubectl", "helm", false}, {"helm", "kubectl-edit", false}, {"unknown", "helm", false},
	} {
		if (Names{tt.name}).Match(strings.Fields(tt.managers)...) != tt.want {
			t.Errorf("%+v", tt)
		}
	}
}
