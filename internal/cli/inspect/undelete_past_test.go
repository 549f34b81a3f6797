package inspect_test

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestUndeleteVolumeBoundLater: the data of a later claim must not go to any claim, or to a former one.
func TestUndeleteVolumeBoundLater(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const volume = "/registry/persistentvolumes/disk"
	s.Object(volume, "v1", "PersistentVolume", "", `,"spec":{}`) // 2
	early := t.TempDir() + "/early.db"
	clitest.MustRun(t, "snapshot", "save", early, "--endpoints="+s.Endpoint)
	clitest.Prints(t, clitest.ExitOK, "undelete pv/disk --from="+early, "has no claim in this version")
	for _, name := range []string{"former", "last", "last"} {
		s.Object(volume, "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"`+name+`"}}`)
	}
	s.Remove(volume)
	backup := t.TempDir() + "/b.db"
	clitest.MustRun(t, "snapshot", "save", backup, "--endpoints="+s.Endpoint)
	for _, from := range []string{s.Endpoint, backup} {
		for _, revision := range []string{"2", "3"} {
			out := clitest.Prints(t, clitest.ExitFailed, "undelete pv/disk --revision="+revision+" --from="+from, "data of the later claim shop/last", "--revision=5")
			if strings.Contains(out, "kind: PersistentVolume") {
				t.Errorf("revision %s of %s is printed:\n%s", revision, from, out)
			}
		}
		for _, revision := range []string{"4", "5"} {
			clitest.Prints(t, clitest.ExitOK, "undelete pv/disk --revision="+revision+" --from="+from, "name: last")
		}
	}
}

func TestUndeleteClaimBoundLater(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const claim = "/registry/persistentvolumeclaims/shop/data"
	s.Object(claim, "v1", "PersistentVolumeClaim", "", `,"spec":{}`) // 2
	s.Object("/registry/persistentvolumes/disk", "v1", "PersistentVolume", "", `,"spec":{"persistentVolumeReclaimPolicy":"Retain"}`)
	s.Object(claim, "v1", "PersistentVolumeClaim", "", `,"spec":{"volumeName":"disk"}`)
	s.Remove(claim)
	s.Undeletes("pvc/data -n shop --revision=2", "data", clitest.ExitOK, "was bound to the volume disk only later", "--revision=4")
	if out := s.Undeletes("pvc/data -n shop --revision=4", "data", clitest.ExitOK); !strings.Contains(out, "volumeName: disk") {
		t.Errorf("the advice does not lead to the volume:\n%s", out)
	}
}

// TestUndeleteAfterTheDeletion: the revision or time of a deletion is no reason to turn to a backup.
func TestUndeleteAfterTheDeletion(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("configmaps/shop/app", "v1", "ConfigMap", "", "")
	s.Deleted("namespaces/shop", "v1", "Namespace", "", "") // 4 and 5
	s.Object("/registry/namespaces/other", "v1", "Namespace", "", "")
	for _, args := range []string{"ns/shop", "ns/other ns/shop", "cm/app -n shop", "cm -n shop"} {
		s.Undeletes(args+" --revision=6", "", clitest.ExitFailed, "at revision 6 of ", "omit --revision and --at")
	}
	s.Undeletes("cm/app -n shop", "app", clitest.ExitOK)
}

// TestUndeleteFormerNamespace: at the revision of its last change, a namespace is usually empty.
func TestUndeleteFormerNamespace(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace = "/registry/namespaces/shop"
	s.Object(namespace, "v1", "Namespace", "", "")
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	s.Remove(namespace) // 4
	s.Remove("/registry/configmaps/shop/app")
	s.Deleted("namespaces/shop", "v1", "Namespace", "", "")
	if out := clitest.Prints(t, clitest.ExitOK, "undelete ns --from="+s.Endpoint, "the revision just before its deletion began"); strings.Contains(out, "--revision=2") {
		t.Errorf("the advice leads to an empty namespace:\n%s", out)
	}
	s.Undeletes("ns/shop --revision=3", "shop app", clitest.ExitOK)
}

func TestRollbackWarnsOfLaterFinalizers(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for _, finalizers := range []string{`"test.io/old"`, `"test.io/old","test.io/new"`} { // revisions 2 and 3
		s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", `"finalizers":[`+finalizers+`],`, "")
	}
	s.Undeletes("cm/app -n shop --revision=2", "app", clitest.ExitOK, "configmap/app -n shop has finalizers that this version lacks, and kubectl replace removes them: test.io/new\n")
	if out := clitest.Prints(t, clitest.ExitOK, "undelete cm/app -n shop --revision=3 --from="+s.Endpoint); strings.Contains(out, "lacks") {
		t.Errorf("a warning although the finalizers are the same:\n%s", out)
	}
}
