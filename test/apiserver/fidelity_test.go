package apiserver

import (
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// restoreBehavior: a restored quota limits the restored workloads, an autoscaler remembers that it
// has scaled to zero, and server-side apply changes and removes the fields that it had set.
func (c *cluster) restoreBehavior(t *testing.T) {
	t.Helper()
	kubectl := func(input string, args ...string) string {
		return c.kubectl(t, input, append([]string{"-n", "lab"}, args...)...)
	}
	apply := func(name, replicas, container string) {
		kubectl(`{"apiVersion":"apps/v1","kind":"Deployment","metadata":{"name":"`+name+`"},"spec":{"replicas":`+replicas+`,"selector":{"matchLabels":{"a":"`+name+`"}},
			"template":{"metadata":{"labels":{"a":"`+name+`"}},"spec":{"containers":[{"name":"c",`+container+`}]}}}}`, "apply", "--server-side", "--field-manager=flux", "-f", "-")
	}
	c.kubectl(t, "", "create", "namespace", "lab")
	kubectl("", "create", "quota", "none", "--hard=pods=0")
	kubectl("", "wait", "--timeout=180s", "quota/none", "--for=jsonpath={.status.used.pods}=0")
	apply("busy", "3", `"image":"a"`)
	apply("idle", "0", `"image":"a","livenessProbe":{"httpGet":{"port":80}}`)
	kubectl(`{"apiVersion":"autoscaling/v2","kind":"HorizontalPodAutoscaler","metadata":{"name":"idle"},"spec":{"minReplicas":0,"maxReplicas":5,
		"scaleTargetRef":{"apiVersion":"apps/v1","kind":"Deployment","name":"idle"},
		"metrics":[{"type":"External","external":{"metric":{"name":"queue"},"target":{"type":"Value","value":"1"}}}]}}`, "create", "-f", "-")
	kubectl("", "patch", "hpa/idle", "--subresource=status", "--type=merge", "-p", // there is no metrics server
		`{"status":{"desiredReplicas":0,"conditions":[{"type":"ScaledToZero","status":"True","reason":"ScaledToZero","lastTransitionTime":"2026-01-02T03:04:05Z"}]}}`)
	c.mustShell(t, "kubectl -n lab delete deploy,hpa --all --timeout=180s")
	harness.Eventually(t, "the ReplicaSets are gone", func() bool { return kubectl("", "get", "replicasets,pods", "-o", "name") == "" })
	kubectl("", "delete", "quota/none")

	const undelete = "keelson undelete deploy,hpa,quota -n lab --apply"
	contains(t, c.mustShell(t, undelete), "resourcequota/none -n lab: created\ndeployment.apps/busy -n lab: created")
	contains(t, c.mustShell(t, undelete), " 0 created, 4 exist, 0 failed")
	if status := kubectl("", "get", "hpa/idle", "-o", `jsonpath={.status.conditions[?(@.type=="ScaledToZero")].status}`); status != "True" {
		t.Errorf("the condition ScaledToZero is %q", status)
	}
	apply("idle", "0", `"image":"b"`)
	if probe := kubectl("", "get", "deploy/idle", "-o", "jsonpath={..containers[0].livenessProbe}"); probe != "" {
		t.Errorf("server-side apply has left the probe %s", probe)
	}
	contains(t, kubectl("", "get", "deploy/idle", "-o", "jsonpath={.metadata.managedFields[*].manager}"), "keelson-undelete") // a second run needs it
	kubectl("", "wait", "--timeout=180s", "deploy/busy", "--for=condition=ReplicaFailure")
	if pods := kubectl("", "get", "pods", "-o", "name"); pods != "" {
		t.Errorf("a quota of no pods has admitted:\n%s", pods)
	}
}

// TestUndeleteThenKubectlApply: after any kind of restore, applying the original file keeps an entry
// that another program had added, and a later apply still removes the file's own entry.
func TestUndeleteThenKubectlApply(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := startCluster(t, harness.Keelson)
	for name, tt := range map[string]struct{ restore, mode string }{
		"create":      {"kubectl delete secret/$n && keelson undelete secret/$n --show-secrets | kubectl create -f -", "--server-side=false"},
		"replace":     {"keelson undelete secret/$n --show-secrets --revision=$r | kubectl replace -f -", "--server-side=false"},
		"client-side": {"kubectl delete secret/$n && keelson undelete secret/$n --apply", "--server-side=false"},
		"server-side": {"kubectl delete secret/$n && keelson undelete secret/$n --apply", "--server-side"},
	} {
		apply := func(mode, data string) string {
			return c.kubectl(t, `{"apiVersion":"v1","kind":"Secret","metadata":{"name":"`+name+`"},"data":{`+data+`}}`,
				"apply", mode, "-f", "-", "-o", "jsonpath={.data}")
		}
		apply("--server-side=false", `"a":"YQ==","b":"Yg=="`)
		revision := c.kubectl(t, "", "patch", "secret/"+name, "-p", `{"data":{"key":"aw=="}}`, "-o", "jsonpath={.metadata.resourceVersion}")
		c.mustShell(t, "n="+name+" r="+revision+"; "+tt.restore)
		apply(tt.mode, `"a":"YQ==","b":"Yg=="`)
		if got, want := apply(tt.mode, `"a":"YQ=="`), `{"a":"YQ==","key":"aw=="}`; !strings.HasSuffix(got, want) {
			t.Errorf("%s: the data is %s, want %s", name, got, want)
		}
	}
	c.restoreAddresses(t)
	testaid.Must(t, c.api.Stop())
	testaid.Must(t, c.backend.Stop())
}

// restoreAddresses: a Service gets each of its allocations back unless another one has taken it, even after an earlier restore.
func (c *cluster) restoreAddresses(t *testing.T) {
	t.Helper()
	create := func(name, spec string) {
		c.kubectl(t, `{"apiVersion":"v1","kind":"Service","metadata":{"name":"`+name+`"},"spec":{`+spec+`}}`, "create", "-f", "-")
	}
	allocated := func() []string {
		return strings.Fields(c.kubectl(t, "", "get", "svc/web", "-o", "jsonpath={.spec.clusterIP} {.spec.ports[*].nodePort} {.spec.healthCheckNodePort}"))
	}
	create("web", `"type":"LoadBalancer","externalTrafficPolicy":"Local","ports":[{"name":"a","port":80},{"name":"b","port":81}]`)
	old := allocated()
	out := c.mustShell(t, "kubectl delete svc/web && keelson undelete svc/web --apply")
	if now := allocated(); !slices.Equal(now, old) || strings.Contains(out, "warning") {
		t.Errorf("the Service had %v, and has %v:\n%s", old, now, out)
	}
	c.kubectl(t, "", "delete", "svc/web")
	create("rival", `"type":"NodePort","clusterIP":"`+old[0]+`","ports":[{"name":"a","port":80,"nodePort":`+old[2]+`},{"name":"b","port":81,"nodePort":`+old[3]+`}]`)
	contains(t, c.mustShell(t, "keelson undelete svc/web --apply"), "cannot keep its old", "clusterIP "+old[0], "nodePort "+old[2], "healthCheckNodePort "+old[3])
	if now := allocated(); now[1] != old[1] {
		t.Errorf("the Service had %v, of which %s was free, and has %v", old, old[1], now)
	}
}
