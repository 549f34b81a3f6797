package cmd

import "testing"

// TestPastVolumeOfAnotherClaim: undelete prints no version with which kubectl replace would unbind a volume.
func TestPastVolumeOfAnotherClaim(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const volume = "/registry/persistentvolumes/disk"
	s.object(volume, "v1", "PersistentVolume", "", `,"spec":{"storageClassName":"fast"}`) // 2
	for _, uid := range []string{"former", "current"} {
		s.object(volume, "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"data","uid":"`+uid+`"}}`)
	}
	for _, revision := range []string{"--revision=2", "--revision=3"} {
		says(t, exitFailed, "would unbind it; view the version with keelson get "+revision, "undelete", "pv/disk", revision, "--from="+s.endpoint)
		mustRun(t, "get", "pv/disk", revision, "--from="+s.endpoint)
	}
	mustRun(t, "undelete", "pv/disk", "--revision=4", "--from="+s.endpoint)
}

// TestGetUnreadableFails: a script that writes get's output back must not take a description for the object.
func TestGetUnreadableFails(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.put("/registry/secrets/shop/s", "k8s:enc:aescbc:v1:key1:0123456789abcdef0123456789abcdef")
	s.put("/registry/configmaps/shop/c", "damaged")
	for _, name := range []string{"secret/s", "cm/c"} {
		for _, format := range []string{"json", "yaml"} {
			if code, stdout, stderr := outcome(t, t.TempDir(), "get", name, "-n", "shop", "-o", format, "--from="+s.endpoint); code != exitFailed {
				t.Errorf("%s as %s: exit code %d\n%s%s", name, format, code, stdout, stderr)
			}
		}
	}
}
