// Package mytest runs a MariaDB or MySQL server for tests, each in its own temporary
// directory, on a unix socket, with every commit synced. It uses the installed programs
// (Debian: mariadb-server). Run by root, it lets the server run as the user mysql or
// nobody.
package mytest

import (
	"errors"
	"fmt"
	"net/url"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/launch"
	"github.com/keelson-io/keelson/internal/testaid/servertest"
)

// The user of the tests. It has all rights, and a password, so that tests can check that
// the password is not shown anywhere.
const (
	User     = "keelson"
	Password = "correct-horse-battery"
)

const createUser = `CREATE USER IF NOT EXISTS %[1]s@'%%' IDENTIFIED BY '%[2]s';
GRANT ALL ON *.* TO %[1]s@'%%' WITH GRANT OPTION;
`

// Server is a MariaDB or MySQL server. Its methods are for one goroutine at a time.
type Server struct {
	*servertest.Server
	db *launch.MySQL
}

// New makes a server with settings ("name=value") and starts it. Close removes it. The
// server listens only on its socket, unless the settings contain bind-address and port.
func New(settings ...string) (*Server, error) {
	program, err := launch.FindMySQL("mariadbd", "mysqld")
	if err != nil {
		return nil, err
	}
	base, err := servertest.New("keelson-my-", "mysql", "nobody")
	if err != nil {
		return nil, err
	}
	s := &Server{Server: base, db: launch.SmallMySQL((*launch.Server)(base), program, settings)}
	if err = s.db.Init(fmt.Sprintf(createUser, User, Password)); err == nil {
		err = s.Start()
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// ForTest calls New for a test and closes the server at the end of the test. It skips the
// test if no server is installed.
func ForTest(t testing.TB, settings ...string) *Server {
	t.Helper()
	return servertest.ForTest(t, func() (*Server, error) { return New(settings...) })
}

// IsMariaDB reports whether the server is MariaDB, not MySQL.
func (s *Server) IsMariaDB() bool { return s.db.IsMariaDB() }

// URL returns the URL of a database, with params ("name=value").
func (s *Server) URL(database string, params ...string) string {
	query := launch.Query(url.Values{"socket": {s.db.Socket()}}, params)
	u := url.URL{Scheme: "mysql", User: url.UserPassword(User, Password), Path: "/" + database, RawQuery: query}
	return u.String()
}

// DSN returns the data source name of a database, for database/sql.
func (s *Server) DSN(database string) string {
	return User + ":" + Password + "@unix(" + s.db.Socket() + ")/" + database
}

// Start starts a server that was stopped and returns when it answers.
func (s *Server) Start() error { return s.db.Start() }

// Kill kills the server (kill -9). The next start recovers.
func (s *Server) Kill() error { return s.End(syscall.SIGKILL) }

// Close ends the server and removes it.
func (s *Server) Close() error { return s.Remove(syscall.SIGKILL) }
