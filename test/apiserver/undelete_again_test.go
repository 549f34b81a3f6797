package apiserver

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestUndeleteAgain runs undelete --apply on objects that an earlier restore has created or left out.
func TestUndeleteAgain(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	second := harness.StartServer(t, harness.Keelson)
	c := startCluster(t, harness.Keelson, "--etcd-servers-overrides=/podtemplates#"+second.Endpoint)
	controllers := c.startControllers(t)
	t.Run("owner links", c.relinkEmptyRole)
	t.Run("another version of a Job", c.followJobAdvice)
	t.Run("a volume after its pending claim", func(t *testing.T) { c.followLateVolumeAdvice(t, "pending") })
	t.Run("a volume after its bound claim", func(t *testing.T) { c.followLateVolumeAdvice(t, "bound") })
	t.Run("other stores", func(t *testing.T) { c.followOtherStoreAdvice(t, second.Endpoint) })
	testaid.Must(t, controllers.Stop())
	testaid.Must(t, c.api.Stop())
	testaid.Must(t, c.backend.Stop())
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

// followLateVolumeAdvice restores a retained volume after the claim of a StatefulSet, which is
// "pending", or "bound" to an empty volume by then. Free volumes stand in for a provisioner.
func (c *cluster) followLateVolumeAdvice(t *testing.T, name string) {
	set, claim, pod, old := "sts/"+name, "pvc/data-"+name+"-0", "pod/"+name+"-0", name+"-old"
	offer := func(volume string) {
		c.kubectl(t, fmt.Sprintf(`{"apiVersion":"v1","kind":"PersistentVolume","metadata":{"name":%q},"spec":{"storageClassName":%q,
			"accessModes":["ReadWriteOnce"],"capacity":{"storage":"1Gi"},"hostPath":{"path":"/%[1]s"},"persistentVolumeReclaimPolicy":"Retain"}}`,
			volume, name), "create", "-f", "-")
	}
	await := func(state string) {
		t.Helper()
		harness.Eventually(t, "the pod exists, and its claim is "+state, func() bool {
			got, err := c.tryKubectl("", "get", claim, pod, "-o", "jsonpath={.items[0].status.phase} {.items[0].spec.volumeName}")
			return err == nil && got == state
		})
	}
	offer(old)
	c.kubectl(t, fmt.Sprintf(`{"apiVersion":"apps/v1","kind":"StatefulSet","metadata":{"name":%q},"spec":{"selector":{"matchLabels":{"app":%[1]q}},
		"template":{"metadata":{"labels":{"app":%[1]q}},"spec":{"containers":[{"name":"db","image":"db"}]}},
		"volumeClaimTemplates":[{"metadata":{"name":"data"},
		"spec":{"storageClassName":%[1]q,"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"1Gi"}}}}]}}`, name), "create", "-f", "-")
	await("Bound " + old)
	c.kubectl(t, "", "delete", set, "--cascade=foreground", "--timeout=180s")
	c.kubectl(t, "", "delete", claim, "pv/"+old, "--timeout=180s")

	out := c.mustShell(t, "keelson undelete --apply "+set+" "+claim)
	contains(t, out, "first undelete the volume; only if the claim has bound another one, then delete the claim and its pods")
	await("Pending")
	if name == "bound" {
		offer("empty")
		await("Bound empty")
		offer("also-empty") // the next claim would bind it, if the old volume were not back
	}
	c.mustShell(t, "keelson undelete --apply pv/"+old)
	if name == "bound" {
		c.kubectl(t, "", "wait", "--for=jsonpath={.status.phase}=Available", "--timeout=180s", "pv/"+old) // the controller has seen it
		c.kubectl(t, "", "delete", claim, pod, "--wait=false")                                            // both come back at once
		await("Bound " + old)                                                                             // the StatefulSet is faster than a person
		c.mustShell(t, "keelson undelete --apply "+claim+" "+regexp.MustCompile(`--revision=\d+`).FindString(out))
	}
	await("Bound " + old)
}
