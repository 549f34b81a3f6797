package inspect_test

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestUndeleteChangesDuringDeletion: an object can be written while a finalizer holds it.
func TestUndeleteChangesDuringDeletion(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const terminating, namespace = `"deletionTimestamp":"2026-01-02T03:04:05Z","finalizers":["a"],`, "/registry/namespaces/shop"
	objects := [][4]string{
		{"persistentvolumes/disk", "PersistentVolume", `,"spec":{"persistentVolumeReclaimPolicy":"Delete","claimRef":{"name":"data"}}`, `,"spec":{"persistentVolumeReclaimPolicy":"Retain"}`},
		{"secrets/shop/db", "Secret", `,"data":{"p":"b2xk","q":"a2VwdA=="}`, `,"data":{"p":"bmV3"}`},
		{"pods/shop/web", "Pod", `,"status":{"phase":"Running"}`, `,"status":{"phase":"Failed"}`},
	}
	s.Object(namespace, "v1", "Namespace", "", "")
	for _, o := range objects {
		s.Object("/registry/"+o[0], "v1", o[1], "", o[2]) // 3 to 5
	}
	s.Object(namespace, "v1", "Namespace", terminating, "")
	for _, o := range objects {
		s.Deleted(o[0], "v1", o[1], terminating, o[3])
	}
	s.Remove(namespace)
	from := " -n shop --from=" + s.Endpoint
	clitest.Prints(t, clitest.ExitOK, "undelete pv/disk"+from, "Policy: Retain", "name: data", "WITHOUT the changes to spec.claimRef;")
	for _, name := range []string{"secret/db", "ns/shop"} {
		clitest.Prints(t, clitest.ExitOK, "undelete --show-secrets "+name+from, "p: bmV3", "q: a2VwdA==", "later values of data.p;", "WITHOUT the changes to data.q;")
	}
	clitest.Prints(t, clitest.ExitOK, "undelete secret/db --show-secrets --revision=4"+from, "p: b2xk")
	if out := clitest.Prints(t, clitest.ExitOK, "undelete secret/db"+from); strings.Contains(out, "bmV3") {
		t.Errorf("the later value is not masked:\n%s", out)
	}
	if out := clitest.Prints(t, clitest.ExitOK, "undelete pod/web"+from); testaid.Says(t, out, "was changed") {
		t.Errorf("a warning about an ordinary deletion:\n%s", out)
	}
}
