package apiserver

import (
	"regexp"
	"testing"

	"github.com/keelson-io/keelson/test/harness"
)

// TestUndeleteAgain runs undelete --apply on objects that an earlier restore has created.
func TestUndeleteAgain(t *testing.T) {
	t.Parallel()
	c := startCluster(t, harness.Keelson)
	controllers := c.startControllers(t)
	t.Run("owner links", c.relinkEmptyRole)
	t.Run("another version of a Job", c.followJobAdvice)
	check(t, controllers.Stop())
	check(t, c.api.Stop())
	check(t, c.backend.Stop())
}

// relinkEmptyRole: a second run links an object without fields to its owner, unless kubectl has
// created the object. Then it reports the missing link.
func (c *cluster) relinkEmptyRole(t *testing.T) {
	uid := func() string { return c.kubectl(t, "", "get", "clusterrole/owner", "-o", "jsonpath={.metadata.uid}") }
	owners := func() string {
		return c.kubectl(t, "", "get", "clusterrole/empty", "-o", "jsonpath={.metadata.ownerReferences[*].uid}")
	}
	c.mustShell(t, "kubectl create clusterrole owner --verb=get --resource=pods")
	c.kubectl(t, `{"apiVersion":"rbac.authorization.k8s.io/v1","kind":"ClusterRole","metadata":{"name":"empty",
		"ownerReferences":[{"apiVersion":"rbac.authorization.k8s.io/v1","kind":"ClusterRole","name":"owner","uid":"`+uid()+`"}]}}`, "create", "-f", "-")
	const remove, both = "kubectl delete clusterrole empty owner", "keelson undelete clusterrole/empty clusterrole/owner"
	contains(t, c.mustShell(t, remove+" && keelson undelete clusterrole/empty --apply"), "not linked to clusterrole/owner")
	if out := c.mustShell(t, both+" --apply"); owners() != uid() {
		t.Fatalf("the second run has not linked the role:\n%s", out)
	}
	c.mustShell(t, remove+" && "+both+" | kubectl create -f -")
	contains(t, c.mustShell(t, both+" --apply"), "not linked to clusterrole/owner, because --apply did not create it")
	if got := owners(); got != "" {
		t.Errorf("a role that kubectl has created got the owner %s", got)
	}
}

// followJobAdvice replaces a restored Job with an earlier one of that name, as undelete advises.
func (c *cluster) followJobAdvice(t *testing.T) {
	runs := func(images string) {
		t.Helper()
		harness.Eventually(t, "the pods have the images: "+images, func() bool {
			return c.kubectl(t, "", "-n", "default", "get", "pods", "-o", "jsonpath={.items[*].spec.containers[0].image}") == images
		})
	}
	for _, image := range []string{"right", "wrong"} {
		c.mustShell(t, "kubectl create job migrate --image="+image)
		runs(image)
		c.mustShell(t, "kubectl delete job migrate")
		runs("")
	}
	const undelete = "keelson undelete job/migrate --apply "
	out := c.mustShell(t, undelete)
	contains(t, out, "kubectl delete --cascade=orphan", "After you delete a Job, delete its pods as well")
	runs("wrong")
	c.mustShell(t, "kubectl delete --cascade=orphan job migrate --timeout=180s")
	contains(t, c.mustShell(t, "kubectl delete pods -l job-name=migrate --timeout=180s"), `pod "migrate-`) // it has outlived its Job
	c.mustShell(t, undelete+regexp.MustCompile(`--revision=\d+`).FindString(out))
	runs("right")
}
