package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestNearestServer: what listens at the usual address comes before the service of the
// packages.
func TestNearestServer(t *testing.T) {
	t.Parallel()
	// The address is taken from the beginning, so that no other program can listen there.
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	must(t, err)
	defer syscall.Close(fd)
	must(t, syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	at, err := syscall.Getsockname(fd)
	must(t, err)
	usual := fmt.Sprintf("http://127.0.0.1:%d", at.(*syscall.SockaddrInet4).Port)
	socket := filepath.Join(t.TempDir(), "k.sock")
	packaged := "unix://" + socket
	is := func(when, want string) {
		t.Helper()
		if got := NearestServer(t.Context(), usual, packaged); got != want {
			t.Errorf("%s: %s, want %s", when, got, want)
		}
	}
	is("no server", usual)
	must(t, os.WriteFile(socket, nil, 0o600))
	is("only the service", packaged)
	must(t, syscall.Listen(fd, 1))
	is("both", usual)
}

// TestPackagedServer: the packages' settings have the socket that commands look for.
func TestPackagedServer(t *testing.T) {
	t.Parallel()
	settings, err := os.ReadFile("../../packaging/keelson.yaml")
	must(t, err)
	if !strings.Contains(string(settings), "\nlisten-client-urls: "+PackagedServer+"\n") {
		t.Errorf("%s is not in packaging/keelson.yaml", PackagedServer)
	}
}
