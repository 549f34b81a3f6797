// Package mytest runs a MariaDB or MySQL server for tests, each in its own temporary
// directory, on a unix socket, with every commit synced. It uses the installed programs
// (Debian: mariadb-server). Run by root, it lets the server run as the user mysql or
// nobody.
package mytest

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/pkg/drivers/sharedlog/servertest"
)

// The user of the tests. It has all rights, and a password, so that tests can check that
// the password is not shown anywhere.
const (
	User     = "keelson"
	Password = "correct-horse-battery"
)

// BinEnv names the directory of the programs, if they are not found, or if tests should
// use MySQL although MariaDB is installed.
const BinEnv = "KEELSON_MYSQL_BIN"

// ErrNotInstalled: there is no MariaDB or MySQL server on this machine.
var ErrNotInstalled = fmt.Errorf("no MariaDB server: %w: install mariadb-server, or set "+BinEnv+" to the directory of mariadbd or mysqld", servertest.ErrNotInstalled)

// startTimeout limits the wait for a server that starts, including recovery.
const startTimeout = 60 * time.Second

// Server is a MariaDB or MySQL server. Its methods are for one goroutine at a time.
type Server struct {
	*servertest.Server
	program  string
	settings []string // "name=value"
}

// New makes a server with settings ("name=value") and starts it. Close removes it. The
// server listens only on its socket, unless the settings contain bind-address and port.
func New(settings ...string) (*Server, error) {
	program, err := findProgram()
	if err != nil {
		return nil, err
	}
	base, err := servertest.New("keelson-my-", "mysql", "nobody")
	if err != nil {
		return nil, err
	}
	s := &Server{Server: base, program: program, settings: settings}
	if err = s.init(); err == nil {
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

// findProgram returns the path of the server.
func findProgram() (string, error) {
	directories := []string{os.Getenv(BinEnv)}
	if directories[0] == "" {
		directories = append(filepath.SplitList(os.Getenv("PATH")), "/usr/sbin") // Debian has the server there
	}
	for _, dir := range directories {
		for _, name := range []string{"mariadbd", "mysqld"} {
			if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
				return path, nil
			}
		}
	}
	return "", ErrNotInstalled
}

// IsMariaDB reports whether the server is MariaDB, not MySQL.
func (s *Server) IsMariaDB() bool { return filepath.Base(s.program) == "mariadbd" }

// init makes the data directory.
func (s *Server) init() error {
	install := []string{s.program, "--no-defaults", "--initialize-insecure"}
	if s.IsMariaDB() {
		path, err := exec.LookPath("mariadb-install-db")
		if err != nil {
			path = filepath.Join(filepath.Dir(s.program), "mariadb-install-db")
		}
		install = []string{path, "--no-defaults", "--auth-root-authentication-method=normal", "--skip-test-db"}
	}
	out, err := s.command(install[0], append(install[1:], "--datadir="+s.data(), "--user="+s.User())...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", install[0], err, out)
	}
	return os.WriteFile(s.initFile(), fmt.Appendf(nil, `CREATE USER IF NOT EXISTS %[1]s@'%%' IDENTIFIED BY '%[2]s';
GRANT ALL ON *.* TO %[1]s@'%%' WITH GRANT OPTION;
`, User, Password), 0o644)
}

func (s *Server) data() string     { return filepath.Join(s.Dir(), "data") }
func (s *Server) initFile() string { return filepath.Join(s.Dir(), "init.sql") }

// socket returns the path of the server's socket.
func (s *Server) socket() string { return filepath.Join(s.Dir(), "s") }

// command returns a command that ends with the test. It has its own directory for
// temporary files: a MariaDB server that starts removes those of all other servers from
// the shared one.
func (s *Server) command(path string, args ...string) *exec.Cmd {
	cmd := exec.Command(path, args...)
	cmd.Dir = s.Dir()
	cmd.Env = append(os.Environ(), "TMPDIR="+s.Dir())
	cmd.SysProcAttr = servertest.EndWithParent(syscall.SIGKILL)
	return cmd
}

// URL returns the URL of a database, with params ("name=value").
func (s *Server) URL(database string, params ...string) string {
	query := url.Values{"socket": {s.socket()}}
	for _, p := range params {
		name, value, _ := strings.Cut(p, "=")
		query.Set(name, value)
	}
	u := url.URL{Scheme: "mysql", User: url.UserPassword(User, Password), Path: "/" + database, RawQuery: query.Encode()}
	return u.String()
}

// DSN returns the data source name of a database, for database/sql.
func (s *Server) DSN(database string) string {
	return User + ":" + Password + "@unix(" + s.socket() + ")/" + database
}

// Start starts a server that was stopped and returns when it answers.
func (s *Server) Start() error {
	args := []string{
		"--no-defaults", "--datadir=" + s.data(), "--user=" + s.User(), "--init-file=" + s.initFile(),
		"--socket=" + s.socket(), "--pid-file=" + filepath.Join(s.Dir(), "pid"),
		"--innodb-buffer-pool-size=64M", "--max-connections=500",
	}
	if !s.IsMariaDB() {
		args = append(args, "--loose-mysqlx=OFF")
	}
	if !slices.ContainsFunc(s.settings, func(setting string) bool { return strings.HasPrefix(setting, "port=") }) {
		args = append(args, "--skip-networking")
	}
	for _, setting := range s.settings {
		args = append(args, "--"+setting)
	}
	return s.Run(s.command(s.program, args...), func() bool {
		// The server listens after recovery and after its init file.
		c, err := net.Dial("unix", s.socket())
		return err == nil && c.Close() == nil
	}, startTimeout)
}

// Kill kills the server (kill -9). The next start recovers.
func (s *Server) Kill() error { return s.End(syscall.SIGKILL) }

// Close ends the server and removes it.
func (s *Server) Close() error { return s.Remove(syscall.SIGKILL) }
