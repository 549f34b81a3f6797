package inspect_test

import (
	"os"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestApplyWithNamespaceInContext: kubectl and undelete without --apply would select different objects.
func TestApplyWithNamespaceInContext(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("configmaps/shop/app", "v1", "ConfigMap", "", "")
	s.Deleted("configmaps/default/app", "v1", "ConfigMap", "", "")
	apply := strings.TrimPrefix(applyFlagsFor(t, s), " -n shop")
	file := strings.TrimPrefix(strings.Fields(apply)[1], "--kubeconfig=")
	kubeconfig, err := os.ReadFile(file)
	testaid.Must(t, err)
	use := func(namespace string) {
		testaid.Must(t, os.WriteFile(file, []byte(strings.Replace(string(kubeconfig), "{cluster: c}", "{cluster: c, namespace: "+namespace+"}", 1)), 0o600))
	}
	for _, namespace := range []string{"default", `""`} {
		use(namespace)
		clitest.Prints(t, clitest.ExitOK, "undelete cm/app"+apply, "configmap/app -n default: created")
	}
	use("shop")
	for _, args := range []string{"cm/app", "cm", "all", "ns/shop cm/app"} {
		clitest.Prints(t, clitest.ExitUsage, "undelete "+args+apply, "add -n shop or -n default")
	}
	for args, want := range map[string]string{
		"cm/app -n shop": "-n shop: created", "cm/app -n default": "-n default: created", "cm -A": "2 created", "all -A": "2 created",
		"/registry/configmaps/shop/app": "-n shop: created",
	} {
		clitest.Prints(t, clitest.ExitOK, "undelete "+args+apply, want)
	}
	clitest.Prints(t, clitest.ExitFailed, "undelete ns/none"+apply, "not found")
}

func TestNamespaceHintOnlyWhereItHelps(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("configmaps/shop/app", "v1", "ConfigMap", "", "")
	for command, code := range map[string]int{"get": clitest.ExitOK, "diff": clitest.ExitOK, "log": clitest.ExitFailed, "undelete": clitest.ExitFailed} {
		for args, want := range map[string]bool{"ns": false, "pv": false, "/none/": false, "pods -A": false, "pods": true, "ns,pods": true} {
			if out := clitest.Prints(t, code, command+" "+args+" --from="+s.Endpoint); strings.Contains(out, "-n or -A") != want {
				t.Errorf("%s %s: want a hint: %t, got:\n%s", command, args, want, out)
			}
		}
	}
	if out := clitest.Prints(t, clitest.ExitFailed, "log ns/none --from="+s.Endpoint); testaid.Says(t, out, "-n or -A") {
		t.Error(out)
	}
}
