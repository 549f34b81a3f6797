package cmd

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestUndeleteChangesDuringDeletion: an object can be written while a finalizer holds it.
func TestUndeleteChangesDuringDeletion(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const terminating, namespace = `"deletionTimestamp":"2026-01-02T03:04:05Z","finalizers":["a"],`, "/registry/namespaces/shop"
	objects := [][4]string{
		{"persistentvolumes/disk", "PersistentVolume", `,"spec":{"persistentVolumeReclaimPolicy":"Delete","claimRef":{"name":"data"}}`, `,"spec":{"persistentVolumeReclaimPolicy":"Retain"}`},
		{"secrets/shop/db", "Secret", `,"data":{"p":"b2xk","q":"a2VwdA=="}`, `,"data":{"p":"bmV3"}`},
		{"pods/shop/web", "Pod", `,"status":{"phase":"Running"}`, `,"status":{"phase":"Failed"}`},
	}
	s.object(namespace, "v1", "Namespace", "", "")
	for _, o := range objects {
		s.object("/registry/"+o[0], "v1", o[1], "", o[2]) // 3 to 5
	}
	s.object(namespace, "v1", "Namespace", terminating, "")
	for _, o := range objects {
		s.deleted(o[0], "v1", o[1], terminating, o[3])
	}
	s.remove(namespace)
	from := " -n shop --from=" + s.endpoint
	prints(t, exitOK, "undelete pv/disk"+from, "Policy: Retain", "name: data", "WITHOUT the changes to spec.claimRef;")
	for _, name := range []string{"secret/db", "ns/shop"} {
		prints(t, exitOK, "undelete --show-secrets "+name+from, "p: bmV3", "q: a2VwdA==", "later values of data.p;", "WITHOUT the changes to data.q;")
	}
	prints(t, exitOK, "undelete secret/db --show-secrets --revision=4"+from, "p: b2xk")
	if out := prints(t, exitOK, "undelete secret/db"+from); strings.Contains(out, "bmV3") {
		t.Errorf("the later value is not masked:\n%s", out)
	}
	if out := prints(t, exitOK, "undelete pod/web"+from); testaid.Says(t, out, "was changed") {
		t.Errorf("a warning about an ordinary deletion:\n%s", out)
	}
}
