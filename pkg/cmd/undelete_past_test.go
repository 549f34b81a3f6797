package cmd

import (
	"strings"
	"testing"
)

// TestUndeleteVolumeBoundLater: the data of a later claim must not go to any claim, or to a former one.
func TestUndeleteVolumeBoundLater(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const volume = "/registry/persistentvolumes/disk"
	s.object(volume, "v1", "PersistentVolume", "", `,"spec":{}`) // 2
	early := t.TempDir() + "/early.db"
	mustRun(t, "snapshot", "save", early, "--endpoints="+s.endpoint)
	prints(t, exitOK, "undelete pv/disk --from="+early, "has no claim in this version")
	for _, name := range []string{"former", "last", "last"} {
		s.object(volume, "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"`+name+`"}}`)
	}
	s.remove(volume)
	backup := t.TempDir() + "/b.db"
	mustRun(t, "snapshot", "save", backup, "--endpoints="+s.endpoint)
	for _, from := range []string{s.endpoint, backup} {
		for _, revision := range []string{"2", "3"} {
			out := prints(t, exitFailed, "undelete pv/disk --revision="+revision+" --from="+from, "data of the later claim shop/last", "--revision=5")
			if strings.Contains(out, "kind: PersistentVolume") {
				t.Errorf("revision %s of %s is printed:\n%s", revision, from, out)
			}
		}
		for _, revision := range []string{"4", "5"} {
			prints(t, exitOK, "undelete pv/disk --revision="+revision+" --from="+from, "name: last")
		}
	}
}

func TestUndeleteClaimBoundLater(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const claim = "/registry/persistentvolumeclaims/shop/data"
	s.object(claim, "v1", "PersistentVolumeClaim", "", `,"spec":{}`) // 2
	s.object("/registry/persistentvolumes/disk", "v1", "PersistentVolume", "", `,"spec":{"persistentVolumeReclaimPolicy":"Retain"}`)
	s.object(claim, "v1", "PersistentVolumeClaim", "", `,"spec":{"volumeName":"disk"}`)
	s.remove(claim)
	s.undeletes("pvc/data -n shop --revision=2", "data", exitOK, "was bound to the volume disk only later", "--revision=4")
	if out := s.undeletes("pvc/data -n shop --revision=4", "data", exitOK); !strings.Contains(out, "volumeName: disk") {
		t.Errorf("the advice does not lead to the volume:\n%s", out)
	}
}

// TestUndeleteAfterTheDeletion: the revision or time of a deletion is no reason to turn to a backup.
func TestUndeleteAfterTheDeletion(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.deleted("configmaps/shop/app", "v1", "ConfigMap", "", "")
	s.deleted("namespaces/shop", "v1", "Namespace", "", "") // 4 and 5
	s.object("/registry/namespaces/other", "v1", "Namespace", "", "")
	for _, args := range []string{"ns/shop", "ns/other ns/shop", "cm/app -n shop", "cm -n shop"} {
		s.undeletes(args+" --revision=6", "", exitFailed, "at revision 6 of ", "omit --revision and --at")
	}
	s.undeletes("cm/app -n shop", "app", exitOK)
}

// TestUndeleteFormerNamespace: at the revision of its last change, a namespace is usually empty.
func TestUndeleteFormerNamespace(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const namespace = "/registry/namespaces/shop"
	s.object(namespace, "v1", "Namespace", "", "")
	s.object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	s.remove(namespace) // 4
	s.remove("/registry/configmaps/shop/app")
	s.deleted("namespaces/shop", "v1", "Namespace", "", "")
	if out := prints(t, exitOK, "undelete ns --from="+s.endpoint, "the revision just before its deletion began"); strings.Contains(out, "--revision=2") {
		t.Errorf("the advice leads to an empty namespace:\n%s", out)
	}
	s.undeletes("ns/shop --revision=3", "shop app", exitOK)
}

func TestRollbackWarnsOfLaterFinalizers(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	for _, finalizers := range []string{`"test.io/old"`, `"test.io/old","test.io/new"`} { // revisions 2 and 3
		s.object("/registry/configmaps/shop/app", "v1", "ConfigMap", `"finalizers":[`+finalizers+`],`, "")
	}
	s.undeletes("cm/app -n shop --revision=2", "app", exitOK, "configmap/app -n shop has finalizers that this version lacks, and kubectl replace removes them: test.io/new\n")
	if out := prints(t, exitOK, "undelete cm/app -n shop --revision=3 --from="+s.endpoint); strings.Contains(out, "lacks") {
		t.Errorf("a warning although the finalizers are the same:\n%s", out)
	}
}
