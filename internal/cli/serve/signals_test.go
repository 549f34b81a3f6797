package serve_test

import (
	"bufio"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

const reloaded = "SIGHUP: log files are reopened and certificates read again"

// TestReload: SIGHUP does not end the server. After a rotation, it continues its log in a
// new file. It warns about unusable certificates, and tells systemd when the reload
// begins and ends.
func TestReload(t *testing.T) {
	t.Parallel()
	dir, ca := testaid.ShortDir(t), certtest.New(t)
	ca.Issue(t, dir, "server")
	told := startSystemd(t, filepath.Join(dir, "notify"))
	p := clitest.StartProcess(t, dir, []string{"NOTIFY_SOCKET=" + filepath.Join(dir, "notify")}, "--data-dir=d",
		"--listen-client-urls=https://127.0.0.1:0", "--cert-file=server.crt", "--key-file=server.key", "--log-outputs=stderr,log")
	p.Says(clitest.Ready)
	for !strings.HasPrefix(told(), "READY=1") {
	}

	log := filepath.Join(dir, "log")
	if err := os.Rename(log, log+".1"); err != nil {
		t.Fatal(err)
	}
	p.Signal(syscall.SIGHUP)
	p.Says(reloaded)
	if text := told(); !strings.HasPrefix(text, "RELOADING=1\nMONOTONIC_USEC=") {
		t.Errorf("systemd is told %q", text)
	}
	if text := told(); text != "READY=1" {
		t.Errorf("after the reload systemd is told %q", text)
	}
	if text, err := os.ReadFile(log); err != nil || !strings.Contains(string(text), reloaded) {
		t.Errorf("the new log file: %q, %v", text, err)
	}

	if err := os.WriteFile(filepath.Join(dir, "server.key"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	p.Signal(syscall.SIGHUP)
	if line := p.Says("SIGHUP: not all"); !strings.Contains(line, "server.key") {
		t.Errorf("with an empty key: %s", line)
	}
	p.Signal(syscall.SIGTERM)
	if code := p.Ends(); code != clitest.ExitOK {
		t.Errorf("exit code %d", code)
	}
}

// TestNoReader: if nobody reads one of the log outputs any more, the server keeps
// running, and the other outputs still get the log.
func TestNoReader(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	cmd := clitest.Command(dir, "--data-dir=d", "--listen-client-urls=unix://"+dir+"/k.sock", "--log-outputs=stderr,log")
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_ = stderr.Close()
	log := followFile(t, filepath.Join(dir, "log"))
	log(clitest.Ready)
	for _, sig := range []os.Signal{syscall.SIGHUP, syscall.SIGTERM} {
		if err := cmd.Process.Signal(sig); err != nil {
			t.Fatal(err)
		}
		if sig == syscall.SIGHUP {
			log(reloaded)
		}
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
	log(`"stopped"`)
}

// followFile returns a function that waits until a file contains a text.
func followFile(t *testing.T, path string) (has func(text string)) {
	t.Helper()
	return func(text string) {
		t.Helper()
		var content []byte
		for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
			if content, _ = os.ReadFile(path); strings.Contains(string(content), text) {
				return
			}
		}
		t.Fatalf("%s lacks %q:\n%s", path, text, content)
	}
}

// terminal opens a pseudo terminal: one side for the window, one for the programs.
func terminal(t *testing.T) (window, inside *os.File) {
	t.Helper()
	window, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.IoctlSetPointerInt(int(window.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(int(window.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	if inside, err = os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		t.Fatal(err)
	}
	return window, inside
}

// TestColours: on a terminal, the log has a format for people.
func TestColours(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	window, inside := terminal(t)
	cmd := clitest.Command(dir, "--data-dir=d", "--listen-client-urls=unix://"+dir+"/k.sock")
	cmd.Stderr = inside
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_ = inside.Close()
	for lines := bufio.NewScanner(window); lines.Scan(); {
		if !strings.HasPrefix(lines.Text(), "\x1b[") {
			t.Errorf("no colour: %q", lines.Text())
		}
		if strings.Contains(lines.Text(), clitest.Ready) {
			_ = cmd.Process.Signal(syscall.SIGTERM)
		}
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
	_ = window.Close()
}

// TestTerminalCloses: when its terminal closes, a server shuts down cleanly; with nohup
// it keeps running.
func TestTerminalCloses(t *testing.T) {
	t.Parallel()
	caught := make(chan os.Signal, 1) // so that the servers do not inherit an ignored SIGHUP, if nohup runs the tests
	signal.Notify(caught, syscall.SIGHUP)
	t.Cleanup(func() { signal.Stop(caught) })
	for name, script := range map[string]string{"watched": `exec "$@"`, "nohup": `trap '' HUP; exec "$@"`} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := testaid.ShortDir(t)
			window, inside := terminal(t)
			cmd := clitest.Command(dir)
			cmd.Args = []string{"sh", "-c", script, "sh", cmd.Path, "--data-dir=d", "--listen-client-urls=unix://" + dir + "/k.sock", "--log-outputs=stderr,log"}
			cmd.Path = "/bin/sh"
			cmd.Stdin, cmd.Stdout, cmd.Stderr = inside, inside, inside
			cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			_ = inside.Close()
			log := followFile(t, filepath.Join(dir, "log"))
			log(clitest.Ready)
			_ = window.Close()
			if name == "nohup" {
				log(reloaded)
				if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
					t.Fatal(err)
				}
			}
			if err := cmd.Wait(); err != nil {
				t.Error(err)
			}
			log(`"stopped"`)
			if name == "watched" {
				log("the terminal has closed")
			}
		})
	}
}
