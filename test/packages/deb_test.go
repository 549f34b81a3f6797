package packages

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestDeb builds the packages, unpacks the deb and the archive, and runs the deb's program
// with the deb's settings. It needs neither root nor systemd, so CI runs it.
func TestDeb(t *testing.T) {
	tier.Full(t)
	root, err := harness.Root()
	testaid.Must(t, err)
	command(t, root, "make", "packages")
	release, dir := filepath.Join(root, "bin/release"), harness.TempDir(t)
	command(t, release, "sha256sum", "--check", "--strict", "SHA256SUMS")
	command(t, dir, "dpkg-deb", "--extract", only(t, release+"/*.deb"), "deb")
	command(t, dir, "tar", "--extract", "--file", only(t, release+"/*.tar.gz"))

	socket := "unix://" + filepath.Join(dir, "s")
	harness.StartProcess(t, dir, "keelson", filepath.Join(dir, "deb/usr/bin/keelson"), "--config-file="+filepath.Join(dir, "deb/etc/keelson/keelson.yaml"),
		"--data-dir="+filepath.Join(dir, "data"), "--listen-client-urls="+socket, "--listen-metrics-urls="+socket+".metrics", "--unix-socket-group=",
		"--snapshot-dir="+filepath.Join(dir, "backups"))
	c := connect(t, socket)
	put(t, c, "greeting", "hello")
	wantValue(t, c, "greeting", "hello")

	completion := strings.TrimPrefix(filepath.Dir(only(t, dir+"/deb/usr/share/zsh/*/_keelson")), dir+"/deb")
	fpath, err := exec.Command("zsh", "--no-rcs", "-c", "print -l $fpath").Output()
	if err != nil || !strings.Contains(string(fpath), completion+"\n") {
		t.Errorf("zsh does not look for completions in %s: %v\n%s", completion, err, fpath)
	}

	archive := only(t, dir+"/keelson_*")
	testaid.Must(t, fs.WalkDir(os.DirFS(root), "docs", func(page string, _ fs.DirEntry, err error) error {
		if err == nil {
			_, err = os.Stat(filepath.Join(archive, page))
		}
		return err
	}))
}

// TestUpgradeScript: the upgrade neither waits for keelson's restart nor fails with it.
func TestUpgradeScript(t *testing.T) {
	tier.Full(t)
	root, err := harness.Root()
	testaid.Must(t, err)
	dir := harness.TempDir(t)
	script, err := os.ReadFile(filepath.Join(root, "packaging/scripts/postinstall.sh"))
	testaid.Must(t, err)
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "systemctl"), []byte("#!/bin/sh\necho \"$@\"\nexit 1\n"), 0o755))
	upgrade := exec.Command("sh", "-ec", strings.ReplaceAll(string(script), "/run/systemd/system", dir))
	upgrade.Env = []string{"PATH=" + dir}
	if calls, err := upgrade.CombinedOutput(); err != nil || !strings.Contains(string(calls), "--no-block try-restart keelson.service") {
		t.Errorf("with a systemctl that fails: %v\n%s", err, calls)
	}
}

// TestUpgradeKeepsProtectionOff replaces the config file between the scripts, as a package manager does.
func TestUpgradeKeepsProtectionOff(t *testing.T) {
	tier.Scheduled(t, "packages")
	root, err := harness.Root()
	testaid.Must(t, err)
	for before, want := range map[string]string{
		"true": "5", "cp keelson.yaml $0": "5", "echo '#history-retention: 24h' >$0/keelson.yaml": "0",
	} {
		install := exec.Command("sh", "-ec", before+`
			getent() { :; }
			script() { eval "$(sed "s|/etc/keelson|$0|g; s|/run/systemd|$0|; s|rc-service|absent|" scripts/$1.sh)" >&2; }
			script preinstall; cp keelson.yaml $0; script postinstall
			grep -cE '^(history-|snapshot-|restore-)' $0/keelson.yaml || :
			ls -A $0`, t.TempDir())
		install.Dir = filepath.Join(root, "packaging")
		if out, err := install.Output(); err != nil || string(out) != want+"\nkeelson.yaml\n" {
			t.Errorf("after %s: %q, %v; want %s active settings", before, out, err, want)
		}
	}
}

// only returns the one file that matches pattern.
func only(t *testing.T, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(pattern)
	if err != nil || len(found) != 1 {
		t.Fatalf("%s: %q, %v", pattern, found, err)
	}
	return found[0]
}
