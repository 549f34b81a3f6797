package packages

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

func TestDebVersions(t *testing.T) {
	tier.Full(t)
	wantAscending(t, "deb", "0.0.1~dev-", func(a, b string) bool {
		return exec.Command("dpkg", "--compare-versions", a, "lt", b).Run() == nil
	})
}

func TestRPMVersions(t *testing.T) {
	tier.Scheduled(t, "packages")
	d := unpack(t)
	wantAscending(t, "rpm", "0.0.1~dev_", func(a, b string) bool {
		return printed(t, "/", "chroot", d.root, "rpm", "--eval", fmt.Sprintf("%%{lua:print(rpm.vercmp(%q, %q))}", a, b)) == "-1"
	})
}

func TestAPKVersions(t *testing.T) {
	tier.Scheduled(t, "apk")
	wantAscending(t, "apk", "0.0.1_dev-", func(a, b string) bool {
		command(t, "/", "apk", "version", "--check", b)
		if strings.Contains(a, "_dev-") { // invalid, so apk 3 has no command that compares it
			a = "0.0.1"
		}
		return printed(t, "/", "apk", "version", "--test", a, b) == "<"
	})
}

// wantAscending checks that each build of a repository is an upgrade from the previous one, and from
// the builds whose version is hashPrefix and a hash.
func wantAscending(t *testing.T, format, hashPrefix string, less func(a, b string) bool) {
	t.Helper()
	dir := t.TempDir()
	script := absolute(t, "../../packaging/version.sh")
	earlier := []string{hashPrefix + "0000000", hashPrefix + "9999999", hashPrefix + "fffffff"}
	build := func() string {
		version := printed(t, dir, script, format)
		for _, old := range earlier {
			if !less(old, version) {
				t.Errorf("%s is not an upgrade from %s", version, old)
			}
		}
		earlier = append(earlier[:3], version)
		return version
	}
	command(t, dir, "git", "init", "--quiet")
	for i, release := range []string{"", "", "", "0.1.0-rc.1", "", "", "0.1.0-rc.2", "0.1.0", "", "", "0.1.1-rc1", "", "0.1.1", "", "0.2.0"} {
		// Each commit is a second later, but an hour earlier in its local time.
		t.Setenv("GIT_COMMITTER_DATE", fmt.Sprintf("2026-12-31T%02d:00:%02d%+03d00", 20-i, i, 7-i))
		command(t, dir, "git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--quiet", "--allow-empty", "--message=change")
		if release != "" {
			command(t, dir, "git", "tag", "v"+release)
		}
		if version := build(); release == "0.1.0" && version != release {
			t.Errorf("release %s has the version %s", release, version)
		}
	}
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "uncommitted"), nil, 0o600))
	command(t, dir, "git", "add", ".")
	build()
}

// printed is command, and returns the standard output.
func printed(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	testaid.Must(t, err)
	return strings.TrimSpace(string(out))
}
