package apply

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/keelson-io/keelson/internal/kube/nested"
)

// managersRun returns a run whose API server answers a patch with the managedFields that it got.
func managersRun(t *testing.T) (r *restorer, patches *int) {
	t.Helper()
	patches = new(int)
	r, _ = fakeRun(t, func(w http.ResponseWriter, req *http.Request) {
		var patch map[string]any
		if req.Method != http.MethodPatch {
			fmt.Fprint(w, `{"metadata":{"uid":"new"},"resources":[{"name":"ships","kind":"Ship"}]}`)
		} else if err := json.NewDecoder(req.Body).Decode(&patch); err != nil {
			t.Error(err)
		} else {
			*patches++
			nested.Map(patch, "metadata")["ownerReferences"] = []any{map[string]any{"uid": "new"}}
			_ = json.NewEncoder(w).Encode(patch)
		}
	})
	return r, patches
}

// owners lists the managers of a field.
func owners(o *Object, path ...string) (names []string) {
	for _, entry := range nested.List(o.current, "metadata", "managedFields") {
		if nested.Map(nested.Map(entry, "fieldsV1"), path...) != nil {
			names = append(names, nested.String(entry, "manager"))
		}
	}
	return names
}

func TestSubresourcesReturnToTheirManagers(t *testing.T) {
	r, patches := managersRun(t)
	o := &Object{Manifest: parse(t, `{"apiVersion":"test.io/v1","kind":"Ship"}`)}
	o.Stored = parse(t, `{"metadata":{"managedFields":[{"manager":"flux","operation":"Apply"},
		{"manager":"scaler","operation":"Update","subresource":"scale","fieldsV1":{"f:spec":{"f:replicas":{}}}},
		{"manager":"operator","operation":"Apply","subresource":"status","fieldsV1":{"f:status":{}}}]}}`)
	o.current = parse(t, `{"metadata":{"managedFields":[{"manager":"keelson-undelete","operation":"Update","fieldsV1":{"f:spec":{"f:replicas":{}}}},
		{"manager":"keelson-undelete","operation":"Update","subresource":"status","fieldsV1":{"f:status":{}}}]}}`)
	for range 2 {
		err := r.restoreManagers(t.Context(), o)
		got := append(owners(o, "f:spec", "f:replicas"), owners(o, "f:status")...)
		if err != nil || *patches != 1 || !slices.Equal(got, []string{"scaler", "operator"}) {
			t.Errorf("the managers are %v after %d patches: %v", got, *patches, err)
		}
	}
}

func TestOwnerReferenceReturnsToItsManager(t *testing.T) {
	r, patches := managersRun(t)
	r.restored = map[string]bool{"old": true}
	o := &Object{created: true}
	o.Stored = parse(t, `{"metadata":{"ownerReferences":[{"apiVersion":"test.io/v1","kind":"Ship","name":"a","uid":"old"}],
		"managedFields":[{"manager":"operator","operation":"Apply","fieldsV1":{"f:metadata":{"f:ownerReferences":{"k:{\"uid\":\"old\"}":{}}}}}]}}`)
	o.current = parse(t, `{"metadata":{"ownerReferences":[{"uid":"new"}],
		"managedFields":[{"manager":"keelson-undelete","operation":"Update","fieldsV1":{"f:metadata":{"f:ownerReferences":{"k:{\"uid\":\"new\"}":{}}}}}]}}`)
	for range 2 {
		err := r.link(t.Context(), o)
		got := owners(o, "f:metadata", "f:ownerReferences", `k:{"uid":"new"}`)
		if err != nil || *patches != 1 || !slices.Equal(got, []string{"operator"}) {
			t.Errorf("the managers are %v after %d patches: %v", got, *patches, err)
		}
	}
}
