package cmd

import (
	"os"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestApplyWithNamespaceInContext: kubectl and undelete without --apply would select different objects.
func TestApplyWithNamespaceInContext(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.deleted("configmaps/shop/app", "v1", "ConfigMap", "", "")
	s.deleted("configmaps/default/app", "v1", "ConfigMap", "", "")
	apply := strings.TrimPrefix(applyFlagsFor(t, s), " -n shop")
	file := strings.TrimPrefix(strings.Fields(apply)[1], "--kubeconfig=")
	kubeconfig, err := os.ReadFile(file)
	must(t, err)
	use := func(namespace string) {
		must(t, os.WriteFile(file, []byte(strings.Replace(string(kubeconfig), "{cluster: c}", "{cluster: c, namespace: "+namespace+"}", 1)), 0o600))
	}
	for _, namespace := range []string{"default", `""`} {
		use(namespace)
		prints(t, exitOK, "undelete cm/app"+apply, "configmap/app -n default: created")
	}
	use("shop")
	for _, args := range []string{"cm/app", "cm", "all", "ns/shop cm/app"} {
		prints(t, exitUsage, "undelete "+args+apply, "add -n shop or -n default")
	}
	for args, want := range map[string]string{
		"cm/app -n shop": "-n shop: created", "cm/app -n default": "-n default: created", "cm -A": "2 created", "all -A": "2 created",
		"/registry/configmaps/shop/app": "-n shop: created",
	} {
		prints(t, exitOK, "undelete "+args+apply, want)
	}
	prints(t, exitFailed, "undelete ns/none"+apply, "not found")
}

func TestNamespaceHintOnlyWhereItHelps(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.deleted("configmaps/shop/app", "v1", "ConfigMap", "", "")
	for command, code := range map[string]int{"get": exitOK, "diff": exitOK, "log": exitFailed, "undelete": exitFailed} {
		for args, want := range map[string]bool{"ns": false, "pv": false, "/none/": false, "pods -A": false, "pods": true, "ns,pods": true} {
			if out := prints(t, code, command+" "+args+" --from="+s.endpoint); strings.Contains(out, "-n or -A") != want {
				t.Errorf("%s %s: want a hint: %t, got:\n%s", command, args, want, out)
			}
		}
	}
	if out := prints(t, exitFailed, "log ns/none --from="+s.endpoint); testaid.Says(t, out, "-n or -A") {
		t.Error(out)
	}
}
