package apply

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/kube/client"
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

func TestUncollectedDependent(t *testing.T) {
	for kind, want := range map[string]string{"Secret": "kubectl delete x", "PersistentVolumeClaim": "kubectl edit x"} {
		metadata := map[string]any{"uid": "u"}
		fields := map[string]any{"apiVersion": "v1", "kind": kind, "metadata": metadata}
		refusal := func() error {
			return new(restorer).keep(t.Context(), &Object{Title: "x", Args: "x", UID: "u", Doomed: true, Manifest: fields, current: fields})
		}
		if err := refusal(); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", kind, err, want)
		}
		metadata["ownerReferences"] = []any{map[string]any{"uid": "a"}, map[string]any{"uid": "b"}}
		if err := refusal(); err == nil || !strings.HasSuffix(err.Error(), "kubectl edit x") {
			t.Errorf("%s with two owners: %v", kind, err)
		}
		metadata["deletionTimestamp"] = "2026-01-02T03:04:05Z"
		if err := refusal(); err == nil || !strings.HasPrefix(err.Error(), "it is still being deleted") {
			t.Errorf("%s that is being deleted: %v", kind, err)
		}
	}
}

func TestOwnerWithLowerCaseKind(t *testing.T) {
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"metadata":{"uid":"u"},"resources":[{"name":"configmaps","kind":"ConfigMap","namespaced":true}]}`)
	}))
	defer api.Close()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	config := `{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "` + api.URL + `"}}]}`
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	client, err := client.Open(client.Options{Kubeconfig: file})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	r := restorer{API: NewAPI(client, FieldManager, false)}
	uid, err := r.ownerUID(t.Context(), "shop", map[string]any{"apiVersion": "v1", "kind": "configmap", "name": "owner", "uid": "u"})
	if uid != "u" || err != nil {
		t.Errorf("got the UID %q, %v; want u", uid, err)
	}
}

func TestFormerManagersKeepAnEarlierRestore(t *testing.T) {
	earlier := map[string]any{"manager": FieldManager, "operation": "Update"}
	stored := map[string]any{"metadata": map[string]any{"managedFields": []any{Marker(FieldManager, "v1"), earlier}}}
	if got := formerManagers(stored); len(got) != 1 || Applied(stored) {
		t.Errorf("the former managers are %v, want only %v", got, earlier)
	}
}
