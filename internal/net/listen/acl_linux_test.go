package listen

import (
	"errors"
	"os"
	"os/exec"
	"os/user"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/testaid"
)

func TestSocketUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to act as other users")
	}
	dir, err := os.MkdirTemp("/dev/shm", "acl")
	testaid.Must(t, errors.Join(err, os.Chmod(dir, 0o755)))
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	u := endpoint.URL{Scheme: "unix", Address: dir + "/s"}
	if _, err := Listen(t.Context(), u, SocketOptions{User: "no-such-user"}); !errors.Is(err, user.UnknownUserError("no-such-user")) {
		t.Fatalf("an unknown user: %v", err)
	}
	l, err := Listen(t.Context(), u, SocketOptions{User: "1001"})
	testaid.Must(t, err)
	defer func() { _ = l.Close() }()
	for uid, want := range map[uint32]bool{1001: true, 1002: false} { // both in the socket's group
		check := exec.Command("sh", "-c", `test -w "$0"`, u.Address)
		check.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid}}
		if err := check.Run(); (err == nil) != want {
			t.Errorf("user %d: %v", uid, err)
		}
	}
}
