package serve_test

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// startWithFullPipe starts a server whose stderr blocks until the test reads it. wait returns the exit code.
func startWithFullPipe(t *testing.T, dir string, args ...string) (p *os.Process, stderr io.Reader, wait func() int) {
	t.Helper()
	r, w, err := os.Pipe()
	testaid.Must(t, err)
	defer w.Close()
	size, err := unix.FcntlInt(w.Fd(), unix.F_GETPIPE_SZ, 0)
	testaid.Must(t, err)
	testaid.Must(t, clitest.ErrOf(w.Write(make([]byte, size))))
	cmd := clitest.Command(dir, args...)
	cmd.Stderr = w
	testaid.Must(t, cmd.Start())
	overdue := time.AfterFunc(2*time.Minute, func() { _ = cmd.Process.Kill() })
	t.Cleanup(func() {
		overdue.Stop()
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		_ = r.Close()
	})
	return cmd.Process, r, func() int {
		_ = cmd.Wait()
		return cmd.ProcessState.ExitCode()
	}
}

// TestBlockedLog: the server starts, writes, reloads and exits, and the other output gets the log.
func TestBlockedLog(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	endpoint, log := "unix://"+dir+"/k.sock", followFile(t, dir+"/log")
	p, _, wait := startWithFullPipe(t, dir, "--data-dir=d", "--listen-client-urls="+endpoint,
		"--log-outputs=stderr,log", "--warning-unary-request-duration=1ns")
	log(clitest.Ready)
	etcdtest.PutSome(t, clitest.Connect(t, endpoint), "/a", "/b")
	log("the disk is slow") // from the committer
	testaid.Must(t, p.Signal(syscall.SIGHUP))
	log(reloaded)
	testaid.Must(t, p.Signal(syscall.SIGTERM))
	if code := wait(); code != clitest.ExitOK {
		t.Errorf("exit code %d", code)
	}
	log(`"stopped"`)
}

func TestBlockedLogInKineMode(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	endpoint := "unix://" + dir + "/k.sock"
	startWithFullPipe(t, dir, "kine", "--listen-address="+endpoint, "--metrics-bind-address=0")
	etcdtest.PutSome(t, clitest.Connect(t, endpoint), "/a")
}

// TestBlockedLogGetsReason: a reader that resumes after a failure still learns its reason.
func TestBlockedLogGetsReason(t *testing.T) {
	t.Parallel()
	const reason = "keelson could not start"
	dir := testaid.ShortDir(t)
	_, stderr, _ := startWithFullPipe(t, dir, "--data-dir=log/d", "--listen-client-urls=unix://"+dir+"/k.sock", "--log-outputs=stderr,log")
	followFile(t, dir+"/log")(reason)
	if text, err := io.ReadAll(stderr); err != nil || !testaid.Shows(t, string(text), reason) {
		t.Errorf("stderr lacks the reason: %v", err)
	}
}

// TestBlockedSystemd: a full notification socket holds up neither writes nor the exit.
func TestBlockedSystemd(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	endpoint, socket := "unix://"+dir+"/k.sock", dir+"/notify"
	startSystemd(t, socket)
	for full := false; !full; { // each message needs a new sender, whose own buffer would fill first
		conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: socket})
		testaid.Must(t, err)
		raw, err := conn.SyscallConn()
		testaid.Must(t, err)
		testaid.Must(t, raw.Control(func(fd uintptr) { _, err = unix.Write(int(fd), []byte("filler")) }))
		if full = errors.Is(err, unix.EAGAIN); !full {
			testaid.Must(t, err)
		}
		testaid.Must(t, conn.Close())
	}
	p := clitest.StartProcess(t, dir, []string{"NOTIFY_SOCKET=" + socket}, "--data-dir=d", "--listen-client-urls="+endpoint)
	p.Says(clitest.Ready)
	etcdtest.PutSome(t, clitest.Connect(t, endpoint), "/a")
	p.Signal(syscall.SIGTERM)
	if code := p.Ends(); code != clitest.ExitOK {
		t.Errorf("exit code %d", code)
	}
}
