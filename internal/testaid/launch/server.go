package launch

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// ErrNotInstalled means that this machine has no such server.
var ErrNotInstalled = errors.New("not installed")

// Server is the directory, user and process of a database server. Only one goroutine may use it at a time.
// Invariant: it has no exported fields, which servertest.Server would publish.
type Server struct {
	dir, logFile string
	user         string
	credential   *syscall.Credential
	process      *Process // nil: stopped
	onCrash      atomic.Pointer[func(error)]
}

// NewServer returns a stopped server in an existing directory. Database servers refuse to run as
// root, so root gives the directory to the first of users that exists.
func NewServer(dir, logFile string, users ...string) (*Server, error) {
	s := &Server{dir: dir, logFile: logFile}
	s.OnCrash(func(err error) { panic(err) })
	u, err := user.Current()
	if os.Geteuid() == 0 {
		for _, name := range users {
			if u, err = user.Lookup(name); err == nil {
				s.credential = &syscall.Credential{}
				_, err = fmt.Sscan(u.Uid+" "+u.Gid, &s.credential.Uid, &s.credential.Gid)
				break
			}
		}
	}
	if err != nil {
		return nil, err
	}
	s.user = u.Username
	return s, s.Own(dir)
}

// TempServer is NewServer in a new temporary directory, whose name begins with prefix.
func TempServer(prefix string, users ...string) (*Server, error) {
	dir, err := os.MkdirTemp("", prefix)
	if err != nil {
		return nil, err
	}
	return NewServer(dir, filepath.Join(dir, "log"), users...)
}

// OnCrash sets who is told of an unexpected exit. The default panics, which suits a server that all tests share.
func (s *Server) OnCrash(report func(error)) { s.onCrash.Store(&report) }

func (s *Server) crashed(err error) { (*s.onCrash.Load())(err) }

// Dir returns the directory of the server.
func (s *Server) Dir() string { return s.dir }

// Path returns the path of a file in Dir.
func (s *Server) Path(name string) string { return filepath.Join(s.dir, name) }

// LogFile returns the path of the server's log.
func (s *Server) LogFile() string { return s.logFile }

// User returns the name of the user that runs the server.
func (s *Server) User() string { return s.user }

// Credential returns the credential of User, or nil if that is the current user.
func (s *Server) Credential() *syscall.Credential { return s.credential }

// Process returns nil if the server is stopped.
func (s *Server) Process() *Process { return s.process }

// Own gives a file or directory to User.
func (s *Server) Own(path string) error {
	if s.credential == nil {
		return nil
	}
	return os.Chown(path, int(s.credential.Uid), int(s.credential.Gid))
}

// WriteFile writes a file in Dir that only User can read.
func (s *Server) WriteFile(name, text string) error {
	if err := os.WriteFile(s.Path(name), []byte(text), 0o600); err != nil {
		return err
	}
	return s.Own(s.Path(name))
}

// Run starts the server, and returns when probe succeeds.
func (s *Server) Run(cmd *exec.Cmd, limit time.Duration, probe func(context.Context) error) error {
	p, err := Start(cmd, s.logFile)
	if err != nil {
		return err
	}
	s.process = p
	if err := p.WaitReady(limit, probe); err != nil {
		return errors.Join(fmt.Errorf("%s: %w", cmd.Path, err), s.End(syscall.SIGKILL))
	}
	p.Watch(s.crashed)
	return nil
}

// End sends signal and waits for the exit. It does nothing if the server is stopped.
func (s *Server) End(signal syscall.Signal) error {
	p := s.process
	if p == nil {
		return nil
	}
	s.process = nil
	return p.End(signal)
}

// Remove is End, and deletes the directory in any case.
func (s *Server) Remove(signal syscall.Signal) error {
	return errors.Join(s.End(signal), os.RemoveAll(s.dir))
}

// listens returns a probe that connects to a unix socket.
func listens(socket string) func(context.Context) error {
	return func(ctx context.Context) error {
		c, err := new(net.Dialer).DialContext(ctx, "unix", socket)
		if err != nil {
			return err
		}
		return c.Close()
	}
}

// Setting returns the last value of name in settings ("name=value"), or "".
func Setting(settings []string, name string) (value string) {
	for _, setting := range settings {
		if v, ok := strings.CutPrefix(setting, name+"="); ok {
			value = v
		}
	}
	return value
}

// Query sets params ("name=value") in the query of a URL, and encodes it.
func Query(query url.Values, params []string) string {
	for _, param := range params {
		name, value, _ := strings.Cut(param, "=")
		query.Set(name, value)
	}
	return query.Encode()
}
