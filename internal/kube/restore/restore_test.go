package restore

import (
	"errors"
	"testing"
)

func TestPlannedDependency(t *testing.T) {
	in := func(namespace, kind, name string) *Object {
		return &Object{Manifest: map[string]any{"apiVersion": "v1", "kind": kind, "metadata": map[string]any{"namespace": namespace, "name": name}}}
	}
	account := in("shop", "ServiceAccount", "app")
	r := restorer{planned: []*Object{in("bank", "ServiceAccount", "other"), account}}
	for refusal, want := range map[string]*Object{
		`pods "p" is forbidden: error looking up service account shop/app: serviceaccount "app" not found`:     account,
		`pods "p" is forbidden: error looking up service account shop/other: serviceaccount "other" not found`: nil,
		`pods "app" is forbidden: exceeded quota`:                                                              nil,
	} {
		if got := r.plannedDependency(in("shop", "Pod", "p"), errors.New(refusal)); got != want {
			t.Errorf("%s: got %v, want %v", refusal, got, want)
		}
	}
}
