// Package pgtest runs a PostgreSQL server for tests, each in its own temporary directory,
// on a unix socket, with fsync on. It uses the installed programs (Debian: postgresql).
// Run by root, it starts them as the user postgres or nobody, since they refuse to run as
// root.
package pgtest

import (
	"errors"
	"net/url"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/launch"
	"github.com/keelson-io/keelson/internal/testaid/servertest"
)

// The superuser of the server. It has a password, so that tests can check that the
// password is not shown anywhere.
const (
	User     = "keelson"
	Password = "correct-horse-battery"
)

// Server is a PostgreSQL server. Its methods are for one goroutine at a time.
type Server struct {
	*servertest.Server
	db *launch.Postgres
}

// New makes a server with settings ("name=value") and starts it. Close removes it. The
// server listens only on its socket, unless the settings contain listen_addresses and
// port.
func New(settings ...string) (*Server, error) {
	bin, err := launch.FindPostgres()
	if err != nil {
		return nil, err
	}
	base, err := servertest.New("keelson-pg-", "postgres", "nobody")
	if err != nil {
		return nil, err
	}
	db := &launch.Postgres{Server: (*launch.Server)(base), Bin: bin, Data: "data", Superuser: User, Settings: settings}
	s := &Server{Server: base, db: db}
	if err = db.Init(Password, "--auth=scram-sha-256", "--no-sync"); err == nil {
		err = s.Start()
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// ForTest calls New for a test and closes the server at the end of the test. It skips the
// test if PostgreSQL is not installed.
func ForTest(t testing.TB, settings ...string) *Server {
	t.Helper()
	return servertest.ForTest(t, func() (*Server, error) { return New(settings...) })
}

// URL returns the URL of a database, with params ("name=value").
func (s *Server) URL(database string, params ...string) string {
	query := launch.Query(url.Values{"host": {s.Dir()}, "port": {s.Port()}}, params)
	u := url.URL{Scheme: "postgres", User: url.UserPassword(User, Password), Path: "/" + database, RawQuery: query}
	return u.String()
}

// Start starts a server that was stopped and returns when it answers.
func (s *Server) Start() error { return s.db.Start() }

// Port returns the port of the server's socket, which is also its port on 127.0.0.1 if it
// listens there.
func (s *Server) Port() string { return s.db.Port() }

// Command returns a command for another program, which runs as the server's user and ends
// with the test.
func (s *Server) Command(path string, args ...string) *exec.Cmd { return s.db.Command(path, args...) }

// Program returns the path of a program of PostgreSQL, such as pg_dump.
func (s *Server) Program(name string) string { return filepath.Join(s.db.Bin, name) }

// Stop ends the server and its connections. All commits are kept.
func (s *Server) Stop() error { return s.End(syscall.SIGINT) }

// Kill kills all processes of the server (kill -9). The next start recovers.
func (s *Server) Kill() error { return s.db.Kill() }

// Close ends the server and removes it.
func (s *Server) Close() error { return s.Remove(syscall.SIGQUIT) } // nothing in it is needed any more
