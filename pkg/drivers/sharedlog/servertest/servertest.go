// Package servertest runs a database server for tests in a temporary directory. Packages
// pgtest and mytest know the programs.
package servertest

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// ErrNotInstalled means that this machine has no such server.
var ErrNotInstalled = errors.New("not installed")

// patience limits the wait for the end of a server.
const patience = 60 * time.Second

// Server is a server process with its directory. Only one goroutine may use it at a time.
type Server struct {
	dir      string
	user     string
	uid, gid uint32

	process *exec.Cmd     // nil: stopped
	exited  chan struct{} // closed when process has ended
}

// New creates the directory of a server, whose name begins with prefix. If root runs the
// tests, the directory belongs to the first existing user in users, since database
// servers refuse to run as root.
func New(prefix string, users ...string) (*Server, error) {
	if !tier.Runs("gate") {
		return nil, shortError{}
	}
	me, err := user.Current()
	if err != nil {
		return nil, err
	}
	s := &Server{user: me.Username}
	if os.Geteuid() == 0 {
		var u *user.User
		for _, name := range users {
			if u, err = user.Lookup(name); err == nil {
				break
			}
		}
		if err != nil {
			return nil, err
		}
		if _, err := fmt.Sscan(u.Uid+" "+u.Gid, &s.uid, &s.gid); err != nil {
			return nil, err
		}
		s.user = u.Username
	}
	if s.dir, err = os.MkdirTemp("", prefix); err != nil {
		return nil, err
	}
	return s, s.Own(s.dir)
}

// shortError makes tests skip in the quick tier as they do without an installed server.
type shortError struct{}

func (shortError) Error() string {
	return "a database server needs KEELSON_TIER=gate"
}

func (shortError) Unwrap() error { return ErrNotInstalled }

// ForTest starts a server with start, and stops it at the end of the test. It skips the
// test if no server is installed, and in the quick tier (-short).
func ForTest[S io.Closer](t testing.TB, start func() (S, error)) S {
	t.Helper()
	s, err := start()
	if errors.Is(err, ErrNotInstalled) {
		tier.NoDatabase(t, err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// Dir returns the directory of the server.
func (s *Server) Dir() string { return s.dir }

// User returns the name of the user that runs the server.
func (s *Server) User() string { return s.user }

// Credential returns the credential of the server's user; nil if it is the user that runs
// the tests.
func (s *Server) Credential() *syscall.Credential {
	if s.uid == 0 {
		return nil
	}
	return &syscall.Credential{Uid: s.uid, Gid: s.gid}
}

// Own gives a directory to the server's user.
func (s *Server) Own(dir string) error {
	if s.uid == 0 {
		return nil
	}
	return os.Chown(dir, int(s.uid), int(s.gid))
}

// LogFile returns the path of the server's log.
func (s *Server) LogFile() string { return filepath.Join(s.dir, "log") }

// Run starts the server, with its output in LogFile. It returns when ready returns true,
// or an error after limit.
func (s *Server) Run(cmd *exec.Cmd, ready func() bool, limit time.Duration) error {
	log, err := os.OpenFile(s.LogFile(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	exited := make(chan struct{})
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return err
	}
	s.process, s.exited = cmd, exited
	go func() {
		_ = cmd.Wait() // its log says how it ended
		close(exited)
	}()
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); {
		if ready() {
			return nil
		}
		select {
		case <-exited:
			s.process = nil
			out, _ := os.ReadFile(s.LogFile())
			return fmt.Errorf("%s ended: %s", cmd.Path, out[max(0, len(out)-2000):])
		case <-time.After(20 * time.Millisecond):
		}
	}
	return errors.Join(fmt.Errorf("%s was not ready after %v", cmd.Path, limit), s.End(syscall.SIGKILL))
}

// Process returns the process of the server, or nil if it is stopped.
func (s *Server) Process() *os.Process {
	if s.process == nil {
		return nil
	}
	return s.process.Process
}

// End sends signal to the server and waits until it has ended. It does nothing if the
// server is stopped.
func (s *Server) End(signal syscall.Signal) error {
	if s.process == nil {
		return nil
	}
	if err := s.process.Process.Signal(signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	select {
	case <-s.exited:
	case <-time.After(patience):
		return fmt.Errorf("%s does not end", s.process.Path)
	}
	s.process = nil
	return nil
}

// Remove ends the server like End, and deletes its directory.
func (s *Server) Remove(signal syscall.Signal) error {
	return errors.Join(s.End(signal), os.RemoveAll(s.dir))
}

// FreePort returns a port of 127.0.0.1 that was free a moment ago.
func FreePort(t testing.TB) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, port, err := net.SplitHostPort(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	return port
}
