package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// PostgresBinEnv names the directory of PostgreSQL's programs.
const PostgresBinEnv = "KEELSON_POSTGRES_BIN"

// ErrNoPostgres means that FindPostgres has found nothing.
var ErrNoPostgres = fmt.Errorf("no PostgreSQL server: %w: install postgresql, or set %s to the directory of initdb and postgres",
	ErrNotInstalled, PostgresBinEnv)

// FindPostgres returns the directory of the newest installed PostgreSQL.
func FindPostgres() (string, error) {
	if dir := os.Getenv(PostgresBinEnv); dir != "" {
		return dir, nil
	}
	if path, err := exec.LookPath("initdb"); err == nil {
		path, err = filepath.EvalSymlinks(path) // the other programs are beside it
		return filepath.Dir(path), err
	}
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // the pattern is valid
	if len(found) == 0 {
		return "", ErrNoPostgres
	}
	version := func(path string) int {
		n, _ := strconv.Atoi(strings.Split(path, "/")[4])
		return n
	}
	newest := slices.MaxFunc(found, func(a, b string) int { return version(a) - version(b) })
	return filepath.Dir(newest), nil
}

// Postgres is a PostgreSQL server with its socket in Dir. It has PostgreSQL's default settings,
// but listens on TCP only if Settings has listen_addresses.
type Postgres struct {
	*Server
	Bin       string // from FindPostgres
	Data      string // the name of the data directory in Dir
	Superuser string
	Settings  []string // "name=value"
	Env       []string // of its programs; nil inherits this process's

	hasRun bool
}

// Command returns a command that runs as the server's user, and ends with this process.
func (p *Postgres) Command(path string, args ...string) *exec.Cmd {
	cmd := exec.Command(path, args...)
	cmd.Dir, cmd.Env = p.dir, p.Env
	cmd.SysProcAttr = EndWithParent(syscall.SIGQUIT)
	cmd.SysProcAttr.Credential = p.credential
	return cmd
}

// Tool is Command for one of PostgreSQL's programs.
func (p *Postgres) Tool(name string, args ...string) *exec.Cmd {
	return p.Command(filepath.Join(p.Bin, name), args...)
}

// Client is Tool for a program that connects to the server as the superuser.
func (p *Postgres) Client(name string, args ...string) *exec.Cmd {
	return p.Tool(name, append([]string{"--host=" + p.dir, "--port=" + p.Port(), "--username=" + p.Superuser}, args...)...)
}

// Port returns the port, which is also part of the socket's name.
func (p *Postgres) Port() string { return cmp.Or(Setting(p.Settings, "port"), "5432") }

// Init runs initdb with further flags. The superuser's password may be empty.
func (p *Postgres) Init(password string, flags ...string) error {
	args := []string{"--pgdata=" + p.Path(p.Data), "--username=" + p.Superuser, "--encoding=UTF8", "--no-locale"}
	if password != "" {
		if err := p.WriteFile("password", password+"\n"); err != nil {
			return err
		}
		args = append(args, "--pwfile="+p.Path("password"))
	}
	return Run(p.Tool("initdb", append(args, flags...)...))
}

// Start returns when the server answers.
func (p *Postgres) Start() error {
	args := []string{"-D", p.Path(p.Data), "-k", p.dir, "-c", "listen_addresses="}
	for _, setting := range p.Settings {
		args = append(args, "-c", setting)
	}
	ready := func(context.Context) error { return p.Client("pg_isready", "--quiet", "--dbname=postgres").Run() }
	deadline := time.Now().Add(Patience)
	for {
		err := p.Run(p.Tool("postgres", args...), time.Until(deadline), ready)
		if err == nil || !p.hasRun || time.Now().After(deadline) {
			p.hasRun = true
			return err
		}
		time.Sleep(20 * time.Millisecond) // killed backends may still hold the shared memory
	}
}

// Kill kills all processes of the server (kill -9). The next start recovers.
func (p *Postgres) Kill() error {
	if p.process == nil {
		return nil
	}
	// Kill the backends first. If they outlived their parent, they could continue for a
	// moment, and even commit. The stopped parent cannot see them die, and cannot start
	// new ones.
	if err := p.process.Cmd.Process.Signal(syscall.SIGSTOP); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	for _, child := range p.process.Children() {
		if err := syscall.Kill(child, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
			return err
		}
	}
	return p.End(syscall.SIGKILL)
}

// StartPgBouncer starts a pooler with its socket in its own Dir. database is an entry of
// [databases] without host, port and user, and settings are lines of [pgbouncer].
func (p *Postgres) StartPgBouncer(database string, settings ...string) (*Server, error) {
	const config = `[databases]
%s host=%s port=%s user=%s
[pgbouncer]
unix_socket_dir = %s
listen_port = 5432
auth_type = any
%s
`
	pooler, err := TempServer("keelson-pgb-", p.user)
	if err != nil {
		return nil, err
	}
	pooler.OnCrash(p.crashed)
	text := fmt.Sprintf(config, database, p.dir, p.Port(), p.Superuser, pooler.dir, strings.Join(settings, "\n"))
	if err = pooler.WriteFile("pgbouncer.ini", text); err == nil {
		err = pooler.Run(p.Command("pgbouncer", pooler.Path("pgbouncer.ini")), Patience, listens(pooler.Path(".s.PGSQL.5432")))
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(pooler.dir))
	}
	return pooler, nil
}
