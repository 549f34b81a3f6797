package durable_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/base/durable"
)

// nobody is a user that has no files here.
const nobody = 65534

// asNobody calls fn in a thread that is nobody's, which ends after that.
func asNobody(t *testing.T, fn func()) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can become another user, to whom the files do not belong")
	}
	done := make(chan syscall.Errno)
	go func() {
		runtime.LockOSThread() // and never unlocked
		_, _, errno := syscall.RawSyscall(unix.SYS_SETRESUID, nobody, nobody, nobody)
		if errno == 0 {
			fn()
		}
		done <- errno
	}()
	if errno := <-done; errno != 0 {
		t.Fatal(errno)
	}
}

func TestExplain(t *testing.T) {
	base := t.TempDir()
	open := filepath.Join(base, "open")
	for path, mode := range map[string]fs.FileMode{filepath.Dir(base): 0o755, base: 0o755} {
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
	}
	for _, dir := range []string{"root's", "closed/in", "open", "locked", "service"} {
		if err := os.MkdirAll(filepath.Join(base, dir), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(
		os.WriteFile(filepath.Join(open, "file"), nil, 0o600), os.Chown(open, nobody, -1),
		os.Chown(filepath.Join(base, "service"), 4321, -1),
		os.Chown(filepath.Join(base, "locked"), nobody, -1), os.Chmod(filepath.Join(base, "locked"), 0o500),
	); err != nil {
		t.Skipf("files cannot be given to another user: %v", err)
	}
	asNobody(t, func() {
		for dir, want := range map[string]string{
			"root's":    `root's belongs to user root, but keelson runs as nobody: change the owner as root: chown -R nobody: '` + base + `/root'\''s'`,
			"closed/in": "keelson runs as user nobody, which has no access to " + base + "/closed: ",
			"open":      "open/file belongs to user root, but keelson runs as nobody: change the owner as root: chown -R nobody: " + open,
			"service":   "service belongs to user 4321, but keelson runs as nobody: run it as 4321, or with sudo. Only if",
			"locked":    "chmod -R u+rwX " + base + "/locked",
			"none":      "install -d -m 700 -o nobody " + base + "/none",
		} {
			at := filepath.Join(base, dir)
			err := os.Mkdir(at, 0o700)
			if !errors.Is(err, fs.ErrPermission) {
				err = os.WriteFile(filepath.Join(at, "file"), nil, 0o600)
			}
			explained := durable.Explain(err, at)
			if !errors.Is(explained, fs.ErrPermission) || !strings.Contains(explained.Error(), want) {
				t.Errorf("%s: %v; want it to say %s", dir, explained, want)
			}
			if again := durable.Explain(explained, at); again.Error() != explained.Error() {
				t.Errorf("%s, explained twice: %v", dir, again)
			}
		}
	})
	err := &fs.PathError{Op: "open", Path: open, Err: syscall.EROFS}
	if got := durable.Explain(err, base); !strings.Contains(got.Error(), "read-only file system: mount the file system for writing") {
		t.Error(got)
	}
	if got := durable.Explain(err, filepath.Join(base, "other")); got.Error() != err.Error() {
		t.Errorf("of something elsewhere: %v", got)
	}
	if durable.Explain(nil, base) != nil {
		t.Error("no error is one")
	}
}
