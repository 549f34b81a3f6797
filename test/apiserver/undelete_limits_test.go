package apiserver

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/test/harness"
)

// The aggregated API server shares the store, and has the key layout of k8s.io/apiserver.
const (
	aggregatedPrefix = "/registry/harbor"
	dockKey          = aggregatedPrefix + "/harbor.keelson.io/docks/port/north"
	docks            = "/apis/harbor.keelson.io/v1/namespaces/port/docks"
)

// followOtherStoreAdvice follows docs/undelete.md#limits for a namespace with a PodTemplate in a
// second store, and an object of an aggregated API server.
func (c *cluster) followOtherStoreAdvice(t *testing.T, second string) {
	c.aggregate(t)
	c.kubectl(t, `{"apiVersion":"v1","kind":"PodTemplate","metadata":{"name":"crane"},"template":{"spec":{"containers":[{"name":"c","image":"crane"}]}}}
		{"apiVersion":"harbor.keelson.io/v1","kind":"Dock","metadata":{"name":"north"},"spec":{"depth":12}}`,
		"create", "-n", c.namespace(t, "port"), "--validate=false", "-f", "-")
	c.kubectl(t, "", "delete", "ns/port", "--timeout=180s")
	for _, step := range []struct{ undelete, want string }{
		{"ns/port", ""},
		{"podtemplates -n port --from=" + second, "crane"},
		{"all -n port --from=" + c.backend.Endpoint + " --etcd-prefix=" + aggregatedPrefix, "crane12"},
	} {
		out := c.mustShell(t, "keelson undelete --apply "+step.undelete)
		got := c.kubectl(t, "", "get", "-n", "port", "podtemplate/crane", "--ignore-not-found", "-o", "jsonpath={..image}") +
			c.kubectl(t, "", "get", "-n", "port", "dock/north", "--ignore-not-found", "-o", "jsonpath={.spec.depth}")
		if got != step.want {
			t.Fatalf("after undelete %s, the objects have %q, want %q:\n%s", step.undelete, got, step.want, out)
		}
	}
}

// aggregate registers an API server that can store one object. Building a real one takes minutes.
func (c *cluster) aggregate(t *testing.T) {
	t.Helper()
	program := harness.Tool(t, "etcdctl")
	etcdctl := func(args ...string) string {
		out, err := exec.Command(program, append(args, "--endpoints="+c.backend.Endpoint, "--command-timeout=60s", "--dial-timeout=60s")...).Output()
		if err != nil {
			t.Errorf("etcdctl %s: %v", args, err)
		}
		return string(out)
	}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer string
		switch r.Method + " " + r.URL.Path {
		case "GET /apis/harbor.keelson.io/v1":
			answer = `{"apiVersion":"v1","kind":"APIResourceList","groupVersion":"harbor.keelson.io/v1",
				"resources":[{"name":"docks","singularName":"dock","kind":"Dock","namespaced":true,"verbs":["create","get","delete","deletecollection"]}]}`
		case "POST " + docks:
			body, _ := io.ReadAll(r.Body) // the test notices a truncated object
			answer = string(body)
			etcdctl("put", dockKey, answer)
		case "GET " + docks + "/north":
			answer = etcdctl("get", dockKey, "--print-value-only")
		case "DELETE " + docks:
			etcdctl("del", dockKey)
			answer = `{"apiVersion":"v1","kind":"Status","status":"Success"}`
		}
		if answer == "" {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, answer)
	}))
	t.Cleanup(server.Close)
	host, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	c.kubectl(t, "", "create", "service", "externalname", "harbor", "--external-name="+host)
	c.kubectl(t, `{"apiVersion":"apiregistration.k8s.io/v1","kind":"APIService","metadata":{"name":"v1.harbor.keelson.io"},
		"spec":{"group":"harbor.keelson.io","version":"v1","groupPriorityMinimum":1000,"versionPriority":1,"insecureSkipTLSVerify":true,
		"service":{"namespace":"default","name":"harbor","port":`+port+`}}}`, "create", "-f", "-")
	c.kubectl(t, "", "wait", "--for=condition=Available", "--timeout=180s", "apiservice/v1.harbor.keelson.io")
	harness.Eventually(t, "the aggregated API is discovered", func() bool {
		out, err := c.tryKubectl("", "api-resources")
		return err == nil && strings.Contains(out, "Dock")
	})
}
