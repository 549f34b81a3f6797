package launch

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// MySQLBinEnv names the directory of the programs of MariaDB or MySQL.
const MySQLBinEnv = "KEELSON_MYSQL_BIN"

// ErrNoMySQL means that FindMySQL has found nothing.
var ErrNoMySQL = fmt.Errorf("no MariaDB server: %w: install mariadb-server, or set %s to the directory of mariadbd or mysqld",
	ErrNotInstalled, MySQLBinEnv)

// FindMySQL returns the path of the first of these programs that is installed.
func FindMySQL(names ...string) (string, error) {
	directories := []string{os.Getenv(MySQLBinEnv)}
	if directories[0] == "" {
		directories = append(filepath.SplitList(os.Getenv("PATH")), "/usr/sbin") // Debian has the server there
	}
	for _, dir := range directories {
		for _, name := range names {
			if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
				return path, nil
			}
		}
	}
	return "", ErrNoMySQL
}

// MySQL is a MariaDB or MySQL server with its socket in Dir. It has the default settings, but
// listens on TCP only if Settings has bind-address or port.
type MySQL struct {
	*Server
	Program  string   // from FindMySQL
	Settings []string // "name=value"

	env []string
}

// SmallMySQL returns a server that can run beside many others. It has its own directory for
// temporary files: a MariaDB server that starts removes those of all others from the shared one.
func SmallMySQL(s *Server, program string, settings []string) *MySQL {
	settings = append([]string{"innodb-buffer-pool-size=64M", "max-connections=500"}, settings...)
	return &MySQL{Server: s, Program: program, Settings: settings, env: []string{"TMPDIR=" + s.dir}}
}

// IsMariaDB reports whether the server is MariaDB, not MySQL.
func (m *MySQL) IsMariaDB() bool { return filepath.Base(m.Program) == "mariadbd" }

// Socket returns the path of the server's socket.
func (m *MySQL) Socket() string { return m.Path("s") }

func (m *MySQL) command(path string, args ...string) *exec.Cmd {
	cmd := exec.Command(path, append([]string{"--no-defaults", "--datadir=" + m.Path("data"), "--user=" + m.user}, args...)...)
	cmd.Dir = m.dir
	cmd.Env = append(os.Environ(), m.env...)
	cmd.SysProcAttr = EndWithParent(syscall.SIGKILL)
	return cmd
}

// Init creates the data directory unless it exists, and stores the statements that Start runs.
func (m *MySQL) Init(sql string) error {
	if err := m.WriteFile("init.sql", sql); err != nil {
		return err
	}
	if _, err := os.Stat(m.Path("data")); err == nil {
		return nil
	}
	if !m.IsMariaDB() {
		return Run(m.command(m.Program, "--initialize-insecure"))
	}
	install := "mariadb-install-db"
	if path, err := FindMySQL(install); err == nil {
		install = path
	}
	return Run(m.command(install, "--auth-root-authentication-method=normal", "--skip-test-db"))
}

// Command returns the command that runs the server with its settings and further flags.
func (m *MySQL) Command(flags ...string) *exec.Cmd {
	args := append([]string{"--socket=" + m.Socket(), "--pid-file=" + m.Path("pid")}, flags...)
	if !m.IsMariaDB() {
		args = append(args, "--loose-mysqlx=OFF")
	}
	if Setting(m.Settings, "bind-address") == "" && Setting(m.Settings, "port") == "" {
		args = append(args, "--skip-networking")
	}
	for _, setting := range m.Settings {
		args = append(args, "--"+setting)
	}
	return m.command(m.Program, args...)
}

// Start returns when the server listens, which it does after recovery.
func (m *MySQL) Start(flags ...string) error {
	return m.StartWithoutInit(append(flags, "--init-file="+m.Path("init.sql"))...)
}

// StartWithoutInit is Start without the statements of Init, for a server that receives its data from others.
func (m *MySQL) StartWithoutInit(flags ...string) error {
	return m.Run(m.Command(flags...), Patience, listens(m.Socket()))
}
