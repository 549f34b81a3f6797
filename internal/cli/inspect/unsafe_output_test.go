package inspect_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestPastVersionOfTerminatingObject: kubectl replace would drop the finalizer, and so delete the object.
func TestPastVersionOfTerminatingObject(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const key = "/registry/configmaps/shop/a"
	s.Object(key, "v1", "ConfigMap", "", "") // 2
	s.Object(key, "v1", "ConfigMap", `"finalizers":["test.io/a"],"deletionTimestamp":"2026-01-01T00:00:00Z",`, "")
	clitest.Prints(t, clitest.ExitOK, "undelete cm/a -n shop --revision=2 --from="+s.Endpoint, "can remove its finalizers")
	if page := clitest.Visit(t, s.Endpoint).Get("/object?key=" + key + "&revision=2"); testaid.Says(t, page, "kubectl replace") {
		t.Errorf("the page offers kubectl replace:\n%s", page)
	}
}

func TestAdviceWhenNoKeyHelps(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Set("/registry/secrets/shop/kms", "k8s:enc:kms:v2:vault:xyz")
	s.Remove("/registry/secrets/shop/kms")
	clitest.Prints(t, clitest.ExitFailed, "undelete secret/kms -n shop --from="+s.Endpoint, "cannot decrypt objects that a KMS encrypted")
	file := filepath.Join(t.TempDir(), "keys.yaml")
	for _, provider := range []string{"aescbc", "aesgcm", "secretbox"} {
		s.Set("/registry/secrets/shop/cut", "k8s:enc:"+provider+":v1:a:twenty bytes of data")
		testaid.Must(t, os.WriteFile(file, []byte("kind: EncryptionConfiguration\nresources: [{resources: [secrets], providers: [{"+
			provider+": {keys: [{name: a, secret: "+strings.Repeat("A", 43)+"=}]}}]}]"), 0o600))
		clitest.Prints(t, clitest.ExitFailed, "check --objects --encryption-provider-config="+file+" --from="+s.Endpoint, "no key can", "#a-damaged-object")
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

// TestGetUnreadableFails: a script that writes get's output back must not take a description for the object.
func TestGetUnreadableFails(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Set("/registry/secrets/shop/s", "k8s:enc:aescbc:v1:key1:0123456789abcdef0123456789abcdef")
	s.Set("/registry/configmaps/shop/c", "damaged")
	for _, name := range []string{"secret/s", "cm/c"} {
		for _, format := range []string{"json", "yaml"} {
			if code, stdout, stderr := clitest.Exec(t, t.TempDir(), "get", name, "-n", "shop", "-o", format, "--from="+s.Endpoint); code != clitest.ExitFailed {
				t.Errorf("%s as %s: exit code %d\n%s%s", name, format, code, stdout, stderr)
			}
		}
	}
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

// TestPastVolumeOfTerminatingClaim: pods may still use the claim, so kubectl replace must not unbind the volume.
func TestPastVolumeOfTerminatingClaim(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const volume = "/registry/persistentvolumes/disk"
	s.Object(volume, "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"data","uid":"the-claim"}},"status":{"phase":"Bound"}`) // 2
	s.Set("/registry/persistentvolumeclaims/shop/data", `{"apiVersion":"v1","kind":"PersistentVolumeClaim",`+
		`"metadata":{"namespace":"shop","name":"data","uid":"the-claim","deletionTimestamp":"2026-01-01T00:00:00Z"}}`)
	command := "undelete pv/disk --revision=2 --from=" + s.Endpoint
	if out := clitest.Prints(t, clitest.ExitOK, command); !strings.Contains(out, "uid: the-claim") {
		t.Errorf("the manifest unbinds the volume:\n%s", out)
	}
	s.Remove(volume)
	if out := clitest.Prints(t, clitest.ExitOK, command); strings.Contains(out, "uid: the-claim") {
		t.Errorf("a new volume would be released together with the claim:\n%s", out)
	}
}
