package harness

import (
	"fmt"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/launch"
)

// mysqlUser has all rights. It needs no password: only users with access to the socket's
// directory can connect.
const mysqlUser = "keelson"

// MySQL is a MariaDB or MySQL server in its own temporary directory, on a unix socket,
// with every commit synced. Run by root, it becomes the user mysql or nobody. Its methods
// are for one goroutine at a time.
type MySQL struct {
	Dir     string // of the socket
	Address string // 127.0.0.1:port, if it listens there; see Listening

	db *launch.MySQL
}

// StartMySQL starts a server that ends with the test. The test fails if none is
// installed. The server listens only on its socket, unless the settings ("name=value")
// contain bind-address.
func StartMySQL(t testing.TB, settings ...string) *MySQL {
	t.Helper()
	m := mysqlFor(t, settings...)
	if err := m.create(); err != nil {
		t.Fatal(err)
	}
	return m
}

// mysqlFor is newMySQL for a server that ends with the test.
func mysqlFor(t testing.TB, settings ...string) *MySQL {
	t.Helper()
	m, err := newMySQL(settings...)
	if err != nil {
		t.Fatal(err)
	}
	endWith(t, m.db.Server, m.close)
	return m
}

// Listening returns the settings of a server that also listens on 127.0.0.1.
func Listening(t testing.TB) []string {
	t.Helper()
	return []string{"bind-address=127.0.0.1", "port=" + strings.TrimPrefix(FreeAddress(t), "127.0.0.1:")}
}

// newMySQL makes the directory of a server.
func newMySQL(settings ...string) (*MySQL, error) {
	program, err := launch.FindMySQL("mariadbd", "mysqld")
	if err != nil {
		return nil, err
	}
	s, err := launch.TempServer("kmy", "mysql", "nobody")
	if err != nil {
		return nil, err
	}
	m := &MySQL{Dir: s.Dir(), db: launch.SmallMySQL(s, program, settings)}
	if port := launch.Setting(settings, "port"); port != "" {
		m.Address = "127.0.0.1:" + port
	}
	return m, nil
}

// create makes an empty server and starts it.
func (m *MySQL) create() error {
	if err := m.install(); err != nil {
		return err
	}
	return m.Start()
}

// install makes an empty server.
func (m *MySQL) install() error {
	hosts := []string{"localhost"}
	if m.Address != "" {
		hosts = append(hosts, "127.0.0.1")
	}
	var all string
	for _, host := range hosts {
		all += fmt.Sprintf("CREATE USER IF NOT EXISTS %[1]s@'%[2]s';\nGRANT ALL ON *.* TO %[1]s@'%[2]s' WITH GRANT OPTION;\n", mysqlUser, host)
	}
	return m.db.Init(all)
}

// Socket returns the path of the server's socket.
func (m *MySQL) Socket() string { return filepath.Join(m.Dir, "s") }

// Start starts a killed server and returns when it answers.
func (m *MySQL) Start() error { return m.db.Start() }

// Kill kills the server (kill -9). The next start recovers.
func (m *MySQL) Kill() error { return m.db.End(syscall.SIGKILL) }

func (m *MySQL) close() error { return m.db.Remove(syscall.SIGKILL) }

// URL returns the URL for keelson's data in a database, which need not exist, with
// further parameters.
func (m *MySQL) URL(database string, params ...string) string {
	return MySQLURL(m.Socket(), database, params...)
}

// MySQLURL is URL for a server with this socket.
func MySQLURL(socket, database string, params ...string) string {
	query := launch.Query(url.Values{"socket": {socket}}, params)
	u := url.URL{Scheme: "mysql", User: url.User(mysqlUser), Path: "/" + database, RawQuery: query}
	return u.String()
}

// MySQLServersURL is URL for several servers that listen on 127.0.0.1, any of which may
// have the database.
func MySQLServersURL(database string, servers ...*MySQL) string {
	var hosts []string
	for _, m := range servers {
		hosts = append(hosts, m.Address)
	}
	return "mysql://" + mysqlUser + "@" + strings.Join(hosts, ",") + "/" + database
}

// Query runs SQL and returns the rows, their columns separated by tabs.
func (m *MySQL) Query(sql string) ([]string, error) {
	client, err := launch.FindMySQL("mariadb", "mysql")
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(client, "--no-defaults", "--batch", "--skip-column-names", "--socket="+m.Socket(), "--user="+mysqlUser)
	return queryRows(cmd, sql)
}
