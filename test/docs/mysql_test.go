package docs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// The sections of docs/mysql.md.
const (
	mysqlTop    = "keelson on MySQL and MariaDB"
	mysqlRights = "Rights"
	mysqlBackup = "Backup and restore"
)

// TestMySQLPage runs every command of docs/mysql.md: in an empty server, the page's SQL
// creates the database and the user for keelson.
func TestMySQLPage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	page := docspage.Open(t, "docs/mysql.md")
	addresses := docspage.Addresses(t, 1)
	ca := docspage.NewAuthority(t)
	m := docspage.NewMachine(t, []string{"etcdctl"}, "db.example.com", addresses[0])
	m.Mkdir("/etc/keelson", "/run")
	link(t, ca.CA, m.Path("/etc/keelson/db-ca.crt"))
	testaid.Must(t, os.WriteFile(m.Path("/etc/keelson/db-password"), []byte("secret\n"), 0o600))
	certificates, err := os.MkdirTemp("", "kmyt") // the server runs as another user
	testaid.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(certificates) })
	cert, key := filepath.Join(certificates, "crt"), filepath.Join(certificates, "key")
	ca.Issue(cert, key, false, addresses[0])
	for path, mode := range map[string]os.FileMode{certificates: 0o755, cert: 0o644, key: 0o644} {
		testaid.Must(t, os.Chmod(path, mode))
	}
	db := harness.StartMySQL(t, "bind-address="+addresses[0], "skip-name-resolve", "ssl-cert="+cert, "ssl-key="+key)
	for _, sql := range []string{"CREATE DATABASE", "CREATE USER", "GRANT ALL"} {
		_, err := db.Query(page.Take(t, mysqlRights, sql))
		testaid.Must(t, err)
	}

	m.Export(page.Take(t, mysqlTop, "export KEELSON_DATASTORE="))
	m.Setenv("KEELSON_LISTEN_CLIENT_URLS", "unix://"+m.Path("/run/a.sock")) // another program may use the default port here
	m.Setenv("ETCDCTL_ENDPOINTS", "unix://"+m.Path("/run/a.sock"))
	one := page.Take(t, mysqlTop, "keelson --name=a")
	testaid.Must(t, os.WriteFile(m.Path("/etc/keelson/keelson.yaml"), []byte(m.Here(page.File(t, mysqlTop))), 0o600))
	a := m.Serve("unset KEELSON_DATASTORE; keelson --config-file=/etc/keelson/keelson.yaml")
	b := m.Serve(strings.Replace(one, "=a", "=b", 1) + " --listen-client-urls=unix:///run/b.sock")
	metricsAre(t, m.Run("curl --silent --unix-socket /run/b.sock http://localhost/metrics"), false)
	m.Run("etcdctl put before 1")
	if out := m.Run("ETCDCTL_ENDPOINTS=unix:///run/b.sock etcdctl get before --print-value-only"); out != "1\n" {
		t.Errorf("the other instance has %q", out)
	}
	m.Run(page.Take(t, mysqlRights, "etcdctl defrag"))
	m.Run("keelson check")

	m.Setenv("DB", "keelson")
	dump := strings.Replace(page.Take(t, mysqlBackup, "mariadb-dump"), "--password ", "--password=secret ", 1) // it would prompt
	_, err = db.Query("CREATE USER dumper IDENTIFIED BY 'secret'; GRANT SELECT, SHOW VIEW ON keelson.* TO dumper")
	testaid.Must(t, err)
	_, err = db.Query("SET GLOBAL sql_select_limit = 20") // must not cut the dump short
	testaid.Must(t, err)
	m.Run(`for i in $(seq 20); do etcdctl put before 1; done`)
	m.Run(strings.Replace(dump, "--user=keelson", "--user=dumper", 1))
	m.Setenv("DUMP", strings.TrimSpace(m.Run("ls keelson-*.sql.*")))
	verify := page.Take(t, mysqlBackup, "grep")
	m.Run(verify)
	rejectsBadDumps(t, m, db, dump, verify)
	m.Run("etcdctl put after 2")
	m.Run(dump) // must leave the first one alone
	m.Run(page.Take(t, mysqlBackup, "keelson snapshot save") + " saved.db --offline")
	testaid.Must(t, a.Stop())
	testaid.Must(t, b.Stop())
	m.Setenv("MYSQL_PWD", "secret")
	m.Run(strings.Replace(page.Take(t, mysqlBackup, "mariadb --host"), "--password ", "", 1))
	a = m.Serve(one)
	if out := m.Run("etcdctl get --prefix '' --keys-only"); strings.TrimSpace(out) != "before" {
		t.Errorf("what was restored has %q", out)
	}
	m.Run("keelson snapshot restore saved.db --force")
	m.Says(a, "the data is open again")
	if out := m.Run("etcdctl get after --print-value-only"); out != "2\n" {
		t.Errorf("the snapshot has %q", out)
	}
	testaid.Must(t, a.Stop())
}

// rejectsBadDumps runs verify on a truncated copy of $DUMP, and on a dump without tables.
// mariadb-dump also writes the latter, and succeeds, if MySQL refuses to list the tables.
func rejectsBadDumps(t *testing.T, m *docspage.Machine, db *harness.MySQL, dump, verify string) {
	_, err := db.Query("CREATE DATABASE bare; GRANT SELECT ON bare.* TO keelson")
	testaid.Must(t, err)
	toStdout, _, _ := strings.Cut(dump, " >")
	for name, command := range map[string]string{"truncated": `head -n -3 "$DUMP"`, "empty": "DB=bare; " + toStdout} {
		m.Run(command + " >bad.sql")
		if _, err := m.Try("DUMP=bad.sql; " + verify); err == nil {
			t.Errorf("the %s dump passes as complete", name)
		}
	}
}
