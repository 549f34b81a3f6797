package inspect_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestOutcomesAsJSON: a script can tell a refusal from a write that may have taken effect.
func TestOutcomesAsJSON(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "configmaps/shop/app", "v1", "ConfigMap", "", "")
	for status, want := range map[int]string{http.StatusCreated: "done", http.StatusBadRequest: "failed", http.StatusGatewayTimeout: "unknown"} {
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				w.WriteHeader(status)
			} else if len(r.URL.Path) > len("/api/v1") {
				w.WriteHeader(http.StatusNotFound)
			}
			fmt.Fprint(w, `{"resources":[{"name":"configmaps","kind":"ConfigMap","namespaced":true}]}`)
		}))
		t.Cleanup(api.Close)
		out, _, code := clitest.Run(t, nil, "undelete", "cm/app", "-n", "shop", "--apply", "-o", "json", "--kubeconfig="+kubeconfigFor(t, api), "--from="+s.Endpoint)
		var report struct {
			Outcomes []struct{ Namespace, Name, Result string }
			Error    string
		}
		testaid.Must(t, json.Unmarshal([]byte(out), &report))
		if ok := want == "done"; fmt.Sprint(report.Outcomes) != "[{shop configmap/app "+want+"}]" || (report.Error == "") != ok || (code == 0) != ok {
			t.Errorf("status %d: exit code %d, %s", status, code, out)
		}
	}
}
