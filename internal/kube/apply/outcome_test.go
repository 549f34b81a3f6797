package apply

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestStatusOutcomes(t *testing.T) {
	for _, c := range []struct {
		created       bool
		manager, want string
	}{
		{true, "", "given its status"},
		{true, "operator", "left WITHOUT its old status"},
		{false, "operator", "has a status from a controller"},
		{false, FieldManager, ""},
	} {
		r, out := fakeRun(t, func(w http.ResponseWriter, r *http.Request) {
			if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "observedGeneration") {
				w.WriteHeader(http.StatusUnprocessableEntity)
			}
			fmt.Fprint(w, `{"message":"status.observedGeneration: Invalid value: 0"}`)
		})
		o := &Object{Manifest: parse(t, `{"apiVersion":"test.io/v1","kind":"Ship"}`), created: c.created, resource: resource{status: true}}
		o.Manifest["status"] = map[string]any{"id": "a", "observedGeneration": int64(3)}
		if c.manager != "" {
			o.current = parse(t, `{"metadata":{"managedFields":[{"manager":"`+c.manager+`","subresource":"status"}]}}`)
		}
		if err := r.restoreStatus(t.Context(), o); err != nil || !strings.HasPrefix(out.String(), c.want) || c.want == "" && out.Len() > 0 {
			t.Errorf("%+v: got %q, %v", c, out, err)
		}
	}
}

func TestPrunedStatusIsReported(t *testing.T) {
	r, out := fakeRun(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"kind":"Ship","status":{"id":"a","docked":false}}`)
	})
	o := &Object{created: true, resource: resource{status: true}}
	o.Manifest = parse(t, `{"apiVersion":"test.io/v1","kind":"Ship","status":{"id":"a","docked":false,"afloat":false,"volume":"v","crew":[]}}`)
	const want = "given its status, but WITHOUT fields that the API server does not know: status.afloat, status.volume"
	if err := r.restoreStatus(t.Context(), o); err != nil || strings.TrimSpace(out.String()) != want {
		t.Errorf("got %q, %v", out, err)
	}
}

func TestDryRunWithUnknownStatus(t *testing.T) {
	r, out := fakeRun(t, func(http.ResponseWriter, *http.Request) { t.Error("the object does not exist yet") })
	r.dryRun = true
	o := &Object{Manifest: parse(t, `{"apiVersion":"test.io/v1","kind":"Ship","status":{"id":"a"}}`), resource: resource{status: true}}
	o.created, o.statusUnknown = true, true
	if err := r.restoreStatus(t.Context(), o); err != nil || !strings.HasPrefix(out.String(), "would be left WITHOUT its status") {
		t.Errorf("got %q, %v", out, err)
	}
}

func TestStatusOfAnyType(t *testing.T) {
	for status, restored := range map[string]bool{`"ready"`: true, `["a"]`: true, `false`: true, `{}`: false, `null`: false} {
		r, out := fakeRun(t, func(w http.ResponseWriter, r *http.Request) {
			if body, _ := io.ReadAll(r.Body); !strings.Contains(string(body), `"value":`+status) {
				t.Errorf("%s: sent %s", status, body)
			}
			fmt.Fprint(w, `{}`)
		})
		o := &Object{Manifest: parse(t, `{"apiVersion":"test.io/v1","kind":"Ship","status":`+status+`}`), created: true, resource: resource{status: true}}
		if err := r.restoreStatus(t.Context(), o); err != nil || strings.HasPrefix(out.String(), "given its status") != restored {
			t.Errorf("%s: got %q, %v", status, out, err)
		}
	}
}

func TestControllerRevisionKeepsItsBytes(t *testing.T) {
	const data = `"data":{"command":"a \u0026\u0026 b \u003e c"}`
	r, _ := fakeRun(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if !strings.Contains(string(body), data) {
			t.Errorf("sent %s, want %s", body, data)
		}
		fmt.Fprint(w, `{}`)
	})
	o := &Object{Manifest: parse(t, `{"apiVersion":"apps/v1","kind":"ControllerRevision","metadata":{"name":"a"},`+data+`}`)}
	if err := r.create(t.Context(), o, false); err != nil || !o.created {
		t.Errorf("created %t, %v", o.created, err)
	}
}

func TestExistingWithoutStatus(t *testing.T) {
	r, out := fakeRun(t, func(http.ResponseWriter, *http.Request) {})
	o := &Object{Manifest: parse(t, `{"apiVersion":"test.io/v1","kind":"Ship","status":{"id":"a"}}`), current: parse(t, `{"metadata":{"uid":"new"}}`)}
	if err := r.keep(t.Context(), o); err != nil || !strings.Contains(out.String(), "WITHOUT its old status") {
		t.Errorf("got %q, %v", out, err)
	}
}

func TestExistingDefinitionWithoutVersion(t *testing.T) {
	const definition = `{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition",
		"resources":[{"name":"customresourcedefinitions","kind":"CustomResourceDefinition"}],
		"spec":{"group":"test.io","names":{"kind":"Ship"},"versions":[{"name":%q,"served":true}]}}`
	r, _ := fakeRun(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, definition, "v2") })
	r.dryRun, r.defined = true, make(map[string]bool)
	if err := r.restore(t.Context(), &Object{Manifest: parse(t, fmt.Sprintf(definition, "v1"))}); err != nil {
		t.Fatal(err)
	}
	if err := r.restore(t.Context(), &Object{Manifest: parse(t, `{"apiVersion":"test.io/v1","kind":"Ship"}`)}); !errors.Is(err, errNotServed) {
		t.Errorf("got %v, want %v", err, errNotServed)
	}
}

func TestWhatIsNotRestoredIsReported(t *testing.T) {
	r, out := fakeRun(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"resources":[{"name":"configmaps","kind":"ConfigMap","namespaced":true}]}`)
	})
	role := &Object{created: true, Stored: parse(t, `{"metadata":{"ownerReferences":[{"apiVersion":"v1","kind":"ConfigMap","name":"a"}]}}`)}
	account := &Object{
		Manifest: parse(t, `{"apiVersion":"v1","kind":"ServiceAccount","metadata":{"name":"default"},"automountServiceAccountToken":false}`),
		current:  parse(t, `{"imagePullSecrets":[{"name":"injected"}]}`),
	}
	err := errors.Join(r.link(t.Context(), role), r.keep(t.Context(), account))
	if err != nil || !strings.Contains(out.String(), "namespaced owner") || !strings.Contains(out.String(), "other settings") {
		t.Errorf("got %q, %v", out, err)
	}
}

func TestPrunedPlainStatusIsReported(t *testing.T) {
	for subresource, want := range map[bool]string{
		false: "created, but WITHOUT fields that the API server does not know: status.volume\n",
		true:  "created\n", // restoreStatus writes it later
	} {
		r, out := fakeRun(t, func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"apiVersion":"test.io/v1","kind":"Ship","status":{"id":"a"}}`)
		})
		o := &Object{resource: resource{status: subresource}}
		o.Manifest = parse(t, `{"apiVersion":"test.io/v1","kind":"Ship","metadata":{"name":"argo"},"status":{"id":"a","volume":"v"}}`)
		if err := r.create(t.Context(), o, false); err != nil || out.String() != want {
			t.Errorf("subresource %t: got %q, %v", subresource, out, err)
		}
	}
}

func TestExistingThatDiffers(t *testing.T) {
	const (
		policy    = `{"apiVersion":"networking.k8s.io/v1","kind":"NetworkPolicy","spec":{"ingress":[{"ports":[{"port":80}]}]}}`
		namespace = `{"apiVersion":"v1","kind":"Namespace","metadata":{"annotations":{"a":"b"}}}`
		ship      = `{"apiVersion":"test.io/v1","kind":"Ship","status":{"id":"a"}}`
	)
	for _, c := range []struct{ manifest, current, want string }{
		{policy, policy, "exists\n"},
		{policy, `{"spec":{"ingress":[{}]}}`, "exists, but with other rules"},
		{namespace, namespace, "exists\n"},
		{namespace, `{}`, "exists, but with other annotations"},
		{ship, `{"metadata":{"uid":"new"},"status":{"id":"a","more":1}}`, "exists\n"},
		{ship, `{"metadata":{"uid":"old"},"status":{"id":"b"}}`, "exists\n"},
		{ship, `{"metadata":{"uid":"new"},"status":{"phase":"default"}}`, "exists, but WITHOUT its old status"},
		{ship, `{"metadata":{"uid":"new"},"status":{"id":"default"}}`, "exists, but WITHOUT its old status"},
	} {
		r, out := fakeRun(t, func(http.ResponseWriter, *http.Request) {})
		o := &Object{UID: "old", Manifest: parse(t, c.manifest), current: parse(t, c.current)}
		if err := r.keep(t.Context(), o); err != nil || !strings.HasPrefix(out.String(), c.want) {
			t.Errorf("%s over %s: got %q, %v", c.manifest, c.current, out, err)
		}
	}
}
