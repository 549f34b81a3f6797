package inspect_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestMain(m *testing.M) { clitest.Main(m) }

const definition = `,"spec":{"group":"test.io","scope":"Namespaced","names":{"plural":"ships","singular":"ship","kind":"Ship","shortNames":["shp"]}}`

// managed returns metadata that names the programs which changed an object, and the
// second of each change.
func managed(programs ...string) string {
	var entries []string
	for i := 0; i < len(programs); i += 2 {
		entries = append(entries, fmt.Sprintf(`{"manager":"%s","operation":"Update","time":"2026-01-02T03:04:%sZ","fieldsV1":{"f:data":{"f:%d":{}}}}`, programs[i], programs[i+1], i))
	}
	return `"creationTimestamp":"2026-01-02T03:04:00Z","managedFields":[` + strings.Join(entries, ",") + `],`
}

func protoField(number protowire.Number, value string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), value))
}

func protoObject(apiVersion, kind, fields string) string {
	return "k8s\x00" + protoField(1, protoField(1, apiVersion)+protoField(2, kind)) + protoField(2, fields)
}

const ownedByArgo = `"ownerReferences":[{"apiVersion":"test.io/v1","kind":"Ship","name":"argo","uid":"argo"}],`

// applyFlagsFor returns the flags that apply to an empty API server, which accepts everything
// except escaped markup and the paths that end in /status.
func applyFlagsFor(t *testing.T, s *clitest.Store) string {
	t.Helper()
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch path := r.URL.Path; {
		case strings.Contains(string(body), `\u003c`), strings.HasSuffix(path, "/status") && !strings.Contains(path, "/ships/"):
			w.WriteHeader(http.StatusForbidden)
		case r.Method == http.MethodGet && strings.Contains(path, "/namespaces/"):
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, `{"status":{"hard":{"pods":"1"}},"resources":[{"name":"ships/status"}`)
		for _, kind := range []string{"ConfigMap", "Pod", "Deployment", "Job", "ResourceQuota", "HorizontalPodAutoscaler", "Ship"} {
			fmt.Fprintf(w, `,{"name":"%ss","kind":%q,"namespaced":true}`, strings.ToLower(kind), kind)
		}
		fmt.Fprint(w, "]}")
	}))
	t.Cleanup(api.Close)
	file := kubeconfigFor(t, api)
	return " -n shop --apply --kubeconfig=" + file + " --from=" + s.Endpoint
}

const deletionBegun = `"deletionTimestamp":"2026-01-02T03:04:05Z",`

// putDeleted stores an object below /registry, and deletes it.
func putDeleted(s *clitest.Store, key, apiVersion, kind, metadata, more string) {
	s.T.Helper()
	s.Object("/registry/"+key, apiVersion, kind, metadata, more)
	s.Remove("/registry/" + key)
}

// undeletes runs undelete, and checks the names of the printed objects, in order, and stderr.
func undeletes(s *clitest.Store, args, names string, code int, notes ...string) string {
	s.T.Helper()
	stdout, stderr, exit := clitest.Run(s.T, nil, strings.Fields("undelete --from="+s.Endpoint+" "+args)...)
	var got []string
	for line := range strings.Lines(stdout) {
		if name, ok := strings.CutPrefix(line, "  name: "); ok {
			got = append(got, strings.TrimSpace(name))
		}
	}
	ok := exit == code && strings.Join(got, " ") == names
	for _, note := range notes {
		ok = ok && strings.Contains(stderr, note)
	}
	if !ok {
		s.T.Errorf("undelete %s: want %q, exit code %d and %q, got %q and %d:\n%s", args, names, code, notes, got, exit, stderr)
	}
	return stdout
}

// prints is clitest.Prints in this process, which is much faster.
func prints(t *testing.T, code int, line string, texts ...string) string {
	t.Helper()
	stdout, stderr, got := clitest.Run(t, nil, strings.Fields(line)...)
	if got != code || !testaid.Shows(t, stdout+stderr, texts...) {
		t.Errorf("keelson %s: exit code %d, want %d and %q:\n%s%s", line, got, code, texts, stdout, stderr)
	}
	return stdout + stderr
}

// kubeconfigFor writes a kubeconfig for a mock API server, and returns its name.
func kubeconfigFor(t *testing.T, api *httptest.Server) string {
	t.Helper()
	const text = `{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: %q}}]}`
	file := filepath.Join(t.TempDir(), "kubeconfig")
	testaid.Must(t, os.WriteFile(file, fmt.Appendf(nil, text, api.URL), 0o600))
	return file
}
