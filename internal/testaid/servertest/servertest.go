// Package servertest runs a database server for tests in a temporary directory. Packages
// pgtest and mytest know the programs.
package servertest

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/launch"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// Server is a server process with its directory. Only one goroutine may use it at a time.
// If the process exits unexpectedly, the test of ForTest fails; without one, the program panics.
type Server launch.Server

func (s *Server) base() *launch.Server { return (*launch.Server)(s) }

// embedsServer is a Server, or a type that embeds one.
type embedsServer interface{ base() *launch.Server }

var _ embedsServer = (*Server)(nil)

// New creates the directory of a server, whose name begins with prefix. If root runs the
// tests, the directory belongs to the first existing user in users, since database
// servers refuse to run as root.
func New(prefix string, users ...string) (*Server, error) {
	if !tier.Runs("gate") {
		return nil, shortError{}
	}
	s, err := launch.TempServer(prefix, users...)
	return (*Server)(s), err
}

// shortError makes tests skip in the quick tier as they do without an installed server.
type shortError struct{}

func (shortError) Error() string {
	return "a database server needs KEELSON_TIER=gate"
}

func (shortError) Unwrap() error { return launch.ErrNotInstalled }

// ForTest starts a server with start, and stops it at the end of the test. It skips the
// test if no server is installed, and in the quick tier (-short).
func ForTest[S io.Closer](t testing.TB, start func() (S, error)) S {
	t.Helper()
	s, err := start()
	if errors.Is(err, launch.ErrNotInstalled) {
		tier.NoDatabase(t, err)
	}
	if err != nil {
		t.Fatal(err)
	}
	server, launched := any(s).(embedsServer)
	if launched {
		server.base().OnCrash(launch.FailTest(t))
	}
	t.Cleanup(func() {
		if launched && t.Failed() { // a client can notice a crash before the process has exited
			t.Logf("end of the database's log:\n%s", launch.Tail(server.base().LogFile(), 25))
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// Dir returns the directory of the server.
func (s *Server) Dir() string { return s.base().Dir() }

// User returns the name of the user that runs the server.
func (s *Server) User() string { return s.base().User() }

// Credential returns the credential of the server's user; nil if it is the user that runs
// the tests.
func (s *Server) Credential() *syscall.Credential { return s.base().Credential() }

// Own gives a directory to the server's user.
func (s *Server) Own(dir string) error { return s.base().Own(dir) }

// LogFile returns the path of the server's log.
func (s *Server) LogFile() string { return s.base().LogFile() }

// Run starts the server, with its output in LogFile. It returns when ready returns true,
// or an error after limit.
func (s *Server) Run(cmd *exec.Cmd, ready func() bool, limit time.Duration) error {
	return s.base().Run(cmd, limit, func(context.Context) error {
		if !ready() {
			return errors.New("no answer")
		}
		return nil
	})
}

// Process returns the process of the server, or nil if it is stopped. The caller may end it, so
// its exit does not fail the test.
func (s *Server) Process() *os.Process {
	p := s.base().Process()
	if p == nil {
		return nil
	}
	p.ExpectExit()
	return p.Cmd.Process
}

// End sends signal to the server and waits until it has ended. It does nothing if the
// server is stopped.
func (s *Server) End(signal syscall.Signal) error { return s.base().End(signal) }

// Remove ends the server like End, and deletes its directory.
func (s *Server) Remove(signal syscall.Signal) error { return s.base().Remove(signal) }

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
