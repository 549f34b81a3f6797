package apply

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

func parse(t *testing.T, text string) (fields map[string]any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &fields); err != nil {
		t.Fatal(err)
	}
	return fields
}

// fakeRun returns a restorer whose API server is handle, and its reports.
func fakeRun(t *testing.T, handle http.HandlerFunc) (*restorer, *strings.Builder) {
	t.Helper()
	api := httptest.NewServer(handle)
	t.Cleanup(api.Close)
	file := filepath.Join(t.TempDir(), "kubeconfig")
	config := `{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "` + api.URL + `"}}]}`
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	client, err := client.Open(client.Options{Kubeconfig: file})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	var out strings.Builder
	return &restorer{API: NewAPI(client, FieldManager, false), options: Options{Report: func(o Outcome) { fmt.Fprintln(&out, o.Text) }}}, &out
}

func TestClaimMustMatchVolume(t *testing.T) {
	const has = `"capacity":{"storage":"1Gi"},"accessModes":["ReadWriteOnce"],"persistentVolumeReclaimPolicy":"Retain"`
	for spec, field := range map[string]string{
		`"resources":{"requests":{"storage":"1073M"}},"accessModes":["ReadWriteOnce"],"volumeMode":"Filesystem"`: "",

		`"resources":{"requests":{"storage":"1074M"}}`: "requested size",
		`"accessModes":["ReadWriteMany"]`:              "accessModes",
		`"volumeMode":"Block"`:                         "volumeMode",
		`"volumeAttributesClassName":"fast"`:           "volumeAttributesClassName",
	} {
		claim := &Object{
			Manifest: parse(t, `{"metadata":{"namespace":"shop","name":"data"},"spec":{"volumeName":"disk",`+spec+`}}`),
			current:  parse(t, `{"metadata":{"uid":"new"},"status":{"phase":"Pending"},"spec":{`+spec+`}}`),
		}
		r, _ := fakeRun(t, func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"status":{"phase":"Released"},"spec":{"claimRef":{"namespace":"shop","name":"data","uid":"old"},`+has+`}}`)
		})
		if err := r.unblockClaim(t.Context(), claim); (err == nil) != (field == "") || err != nil && !strings.Contains(err.Error(), field) {
			t.Errorf("pending claim with %s: %v", spec, err)
		}
		r, out := fakeRun(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"spec":{`+has+`}}`) })
		err := r.chooseVolume(t.Context(), claim)
		pending, doubted := strings.Contains(out.String(), "stays pending"), strings.Contains(out.String(), "may not get its data back")
		if err != nil || !doubted || pending != (field != "") || !strings.Contains(out.String(), field) {
			t.Errorf("free volume with %s: %q, %v", spec, out, err)
		}
		if nested.Map(claim.Manifest, "spec")["storageClassName"] != "" {
			t.Error("the claim would get the default class")
		}
	}
}
