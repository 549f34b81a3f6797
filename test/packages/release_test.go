package packages

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestRelease makes a release twice, from clones in other directories, the second one for a user
// with another umask and time zone. All of its files are the same. Those for other processors run
// by emulation.
func TestRelease(t *testing.T) {
	tier.Scheduled(t, "packages")
	root, err := harness.Root()
	testaid.Must(t, err)
	dir := harness.TempDir(t)
	first, second := filepath.Join(dir, "first"), filepath.Join(dir, "in/another/place")
	command(t, dir, "git", "clone", "--quiet", root, first)
	tag(t, first, "v9.8.3")
	command(t, first, "make", "release")
	command(t, dir, "sh", "-ec", `umask 077; git clone --quiet "$0" "$1"; cd "$1"; TZ=Asia/Tokyo make release`, first, second)

	sums := func(clone string) map[string]string {
		text, err := os.ReadFile(filepath.Join(clone, "bin/release/SHA256SUMS"))
		testaid.Must(t, err)
		byName := map[string]string{}
		for line := range strings.Lines(string(text)) {
			sum, name, _ := strings.Cut(strings.TrimSpace(line), "  ")
			byName[name] = sum
		}
		return byName
	}
	again := sums(second)
	for name, sum := range sums(first) {
		if again[name] != sum {
			t.Errorf("%s differs", name)
		}
		delete(again, name)
	}
	if len(again) > 0 {
		t.Errorf("only the second release has %v", again)
	}

	for _, p := range []struct{ archive, emulator string }{
		{"linux_arm64", "qemu-aarch64-static"},
		{"linux_armv7", "qemu-arm-static"},
		{"linux_riscv64", "qemu-riscv64-static"},
	} {
		t.Run(p.archive, func(t *testing.T) {
			emulator, err := exec.LookPath(p.emulator)
			if err != nil {
				t.Fatalf("%s is missing: install Debian's package qemu-user-static", p.emulator)
			}
			dir := harness.TempDir(t)
			name := "keelson_9.8.3_" + p.archive
			command(t, dir, "tar", "--extract", "--file", filepath.Join(first, "bin/release", name+".tar.gz"))
			program, socket := filepath.Join(dir, name, "keelson"), "unix://"+filepath.Join(dir, "s")
			harness.StartProcess(t, dir, "keelson", emulator, program, "--data-dir="+filepath.Join(dir, "data"), "--listen-client-urls="+socket)
			c := connect(t, socket)
			put(t, c, "greeting", "hello")
			wantValue(t, c, "greeting", "hello")
			command(t, dir, emulator, program, "snapshot", "save", "--endpoints="+socket, "backup.db")
			command(t, dir, emulator, program, "snapshot", "status", "backup.db")
		})
	}
}
