package inspect_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestVolumeAdvice: test/apiserver applies the patch to a real API server.
func TestVolumeAdvice(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for _, tt := range []struct {
		name, policy, ref string
		lives, keeps      bool
		note              string
	}{
		{`released\';echo`, "Retain", `"namespace":"shop","name":CLAIM,"uid":"old","resourceVersion":"7"`, false, true, "kubectl patch"},
		{"bound", "Retain", `"namespace":"shop","name":CLAIM,"uid":"bound"`, true, true, ""},
		{"bound-delete", "Delete", `"namespace":"shop","name":CLAIM,"uid":"bound-delete"`, true, true, ""},
		{"taken", "Retain", `"namespace":"bank","name":CLAIM,"uid":"other"`, false, false, "belongs to claim bank/taken now"},
		{"reserved", "Retain", `"namespace":"shop","name":CLAIM`, false, true, ""},
		{"deleted", "Delete", `"namespace":"shop","name":CLAIM,"uid":"old"`, false, false, "gets a new, empty volume"},
	} {
		name, claim := fmt.Sprintf("%q", tt.name), "/registry/persistentvolumeclaims/shop/"+tt.name
		s.Object("/registry/persistentvolumes/"+tt.name, "v1", "PersistentVolume", "",
			fmt.Sprintf(`,"spec":{"persistentVolumeReclaimPolicy":%q,"claimRef":{%s}}`, tt.policy, strings.ReplaceAll(tt.ref, "CLAIM", name)))
		s.Object(claim, "v1", "PersistentVolumeClaim", `"uid":`+name+",", `,"spec":{"volumeName":`+name+"}")
		stored, err := s.Get(t.Context(), claim)
		testaid.Must(t, err)
		if !tt.lives {
			s.Remove(claim)
		}
		stdout, stderr, code := clitest.Run(t, nil, "undelete", "pvc/"+tt.name, "-n", "shop", fmt.Sprint("--revision=", stored.Header.Revision), "--from="+s.Endpoint)
		_, command, advised := strings.Cut(stderr, "run kubectl ")
		if code != clitest.ExitOK || strings.Contains(stdout, "volumeName") != tt.keeps || !strings.Contains(stderr, tt.note) || advised != (tt.note == "kubectl patch") {
			t.Errorf("%s: exit code %d:\n%s%s", tt.name, code, stdout, stderr)
		}
		if !advised {
			continue
		}
		want := "patch pv " + tt.name + ` --type=json -p [{"op":"test","path":"/status/phase","value":"Released"},{"op":"test","path":"/spec/claimRef/uid","value":"old"},` +
			`{"op":"remove","path":"/spec/claimRef/uid"},{"op":"remove","path":"/spec/claimRef/resourceVersion"}] `
		if got, err := exec.CommandContext(t.Context(), "sh", "-c", "printf '%s ' "+command).Output(); err != nil || string(got) != want {
			t.Errorf("kubectl gets %s, %v", got, err)
		}
	}
}

func TestUndeleteNamesClaimsOfStatefulSet(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const set, claims = "/registry/statefulsets/shop/db", "/registry/persistentvolumeclaims/shop/"
	s.Object(set, "apps/v1", "StatefulSet", "", `,"spec":{"volumeClaimTemplates":[{"metadata":{"name":"data"}}]}`)
	for _, name := range []string{"data-db-0", "data-db-1", "data-db-other-0"} {
		s.Object(claims+name, "v1", "PersistentVolumeClaim", "", "")
	}
	backup := t.TempDir() + "/b.db"
	clitest.MustRun(t, "snapshot", "save", backup, "--endpoints="+s.Endpoint)
	prints(t, clitest.ExitOK, "undelete sts/db -n shop --from="+backup, "same command: pvc/data-db-0 pvc/data-db-1\n")
	s.Remove(set)
	s.Remove(claims + "data-db-0")
	s.Remove(claims + "data-db-other-0")
	undeletes(s, "sts/db -n shop", "db", clitest.ExitOK, "name them in the same command: pvc/data-db-0\n")
	_, stderr, code := clitest.Run(t, nil, "undelete", "sts/db", "pvc/data-db-0", "-n", "shop", "--from="+s.Endpoint)
	if code != clitest.ExitOK || !strings.Contains(stderr, "objects printed: 2") || testaid.Says(t, stderr, "name them in the same command") {
		t.Errorf("with its claim: exit code %d:\n%s", code, stderr)
	}
}

func TestUndeleteNamesRetainedVolume(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for name, policy := range map[string]string{"kept": "Retain", "erased": "Delete"} {
		putDeleted(s, "persistentvolumeclaims/shop/"+name, "v1", "PersistentVolumeClaim", "", `,"spec":{"volumeName":"`+name+`"}`)
		putDeleted(s, "persistentvolumes/"+name, "v1", "PersistentVolume", "",
			`,"spec":{"persistentVolumeReclaimPolicy":"`+policy+`","claimRef":{"namespace":"shop","name":"`+name+`"}}`)
	}
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/persistentvolume") {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, `{"resources":[{"name":"persistentvolumeclaims","kind":"PersistentVolumeClaim","namespaced":true}]}`)
	}))
	defer api.Close()
	file := kubeconfigFor(t, api)
	for _, flags := range []string{"", " --apply --kubeconfig=" + file} {
		if out := prints(t, clitest.ExitOK, "undelete pvc -n shop --from="+s.Endpoint+flags, "name pv/kept in the same command",
			"first undelete the volume; only if the claim has bound another one, then delete", "the claim with --revision="); strings.Contains(out, "pv/erased") {
			t.Errorf("advice to restore a volume without data:\n%s", out)
		}
	}
	// A StatefulSet recreates a deleted claim at once, so the volume must already be waiting for it.
	if out := undeletes(s, "pv/kept", "kept", clitest.ExitOK); !strings.Contains(out, "claimRef:\n    name: kept\n    namespace: shop\n") {
		t.Errorf("the volume alone is not reserved for its claim:\n%s", out)
	}
	if out := undeletes(s, "pvc/kept pv/kept -n shop", "kept kept", clitest.ExitOK); !strings.Contains(out, "volumeName: kept") {
		t.Errorf("the claim does not get its volume:\n%s", out)
	}
	undeletes(s, "pv/erased", "erased", clitest.ExitOK, "its storage may have been deleted")
}

func TestTerminatingNamespaceWithClaims(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/namespaces/shop", "v1", "Namespace", "", "")
	s.Object("/registry/persistentvolumeclaims/shop/data", "v1", "PersistentVolumeClaim", "", "")
	s.Object("/registry/namespaces/shop", "v1", "Namespace", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "")
	prints(t, clitest.ExitOK, "undelete ns/shop --from="+s.Endpoint, "to Retain now")
	prints(t, clitest.ExitFailed, "undelete ns/shop"+applyFlagsFor(t, s), "to Retain now")
}

// Waiting for a claim to go can erase its volume, so all such advice must mention Retain.
func TestWaitAdviceKeepsData(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const ship, claim, retain = "/registry/test.io/ships/shop/argo", "/registry/persistentvolumeclaims/shop/data", "to Retain now"
	s.Object(ship, "test.io/v1", "Ship", `"uid":"argo",`, "")
	s.Object(claim, "v1", "PersistentVolumeClaim", `"uid":"data",`+ownedByArgo, "") // 3
	s.Object(ship, "test.io/v1", "Ship", `"uid":"argo",`+deletionBegun, "")
	undeletes(s, ship, "", clitest.ExitFailed, retain)
	undeletes(s, ship+" --revision=3", "argo", clitest.ExitOK, retain)
	s.Remove(ship)
	s.Object(claim, "v1", "PersistentVolumeClaim", `"uid":"data",`+deletionBegun+ownedByArgo, "")
	undeletes(s, ship, "argo", clitest.ExitOK, retain)
	undeletes(s, "pvc -n shop", "", clitest.ExitFailed, retain)
	undeletes(s, "pvc/data -n shop --revision=3", "data", clitest.ExitOK, retain)

	for _, terminating := range []string{"/api/v1/namespaces/shop", "/api/v1/namespaces/shop/persistentvolumeclaims/data"} {
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == terminating {
				fmt.Fprint(w, `{"metadata":{`+deletionBegun+`"uid":"data"}}`)
			} else {
				fmt.Fprint(w, `{"resources":[{"name":"persistentvolumeclaims","kind":"PersistentVolumeClaim","namespaced":true}]}`)
			}
		}))
		t.Cleanup(api.Close)
		file := kubeconfigFor(t, api)
		prints(t, clitest.ExitFailed, "undelete pvc/data -n shop --revision=3 --apply --kubeconfig="+file+" --from="+s.Endpoint, "being deleted", retain)
	}
}

// TestPastVolumeOfAnotherClaim: undelete prints no version with which kubectl replace would unbind a volume.
func TestPastVolumeOfAnotherClaim(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const volume = "/registry/persistentvolumes/disk"
	s.Object(volume, "v1", "PersistentVolume", "", `,"spec":{"storageClassName":"fast"}`) // 2
	for _, uid := range []string{"former", "current"} {
		s.Object(volume, "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"data","uid":"`+uid+`"}}`)
	}
	for _, revision := range []string{"--revision=2", "--revision=3"} {
		clitest.PrintsLine(t, clitest.ExitFailed, "would unbind it; view the version with keelson get "+revision, "undelete", "pv/disk", revision, "--from="+s.Endpoint)
		clitest.MustRun(t, "get", "pv/disk", revision, "--from="+s.Endpoint)
	}
	clitest.MustRun(t, "undelete", "pv/disk", "--revision=4", "--from="+s.Endpoint)
}

// TestPastPolicyOfRetainedVolume: with its old reclaim policy, a released volume would be erased at once.
func TestPastPolicyOfRetainedVolume(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const volume = "/registry/persistentvolumes/disk"
	for _, policy := range []string{"Delete", "Recycle", "Retain", "Retain"} { // 2 to 5
		s.Object(volume, "v1", "PersistentVolume", "", `,"spec":{"persistentVolumeReclaimPolicy":"`+policy+
			`","claimRef":{"namespace":"shop","name":"data","uid":"gone"}},"status":{"phase":"Released"}`)
	}
	page := clitest.Visit(t, s.Endpoint)
	for _, revision := range []string{"2", "3"} {
		clitest.PrintsLine(t, clitest.ExitFailed, "can erase its data; view the version with keelson get --revision="+revision,
			"undelete", "pv/disk", "--revision="+revision, "--from="+s.Endpoint)
		clitest.MustRun(t, "get", "pv/disk", "--revision="+revision, "--from="+s.Endpoint)
		if strings.Contains(page.Get("/object?key="+volume+"&revision="+revision), "kubectl replace") {
			t.Errorf("the page offers kubectl replace for revision %s", revision)
		}
	}
	clitest.MustRun(t, "undelete", "pv/disk", "--revision=4", "--from="+s.Endpoint)
}
