package libpq

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/servertest"
)

func portOf(port uint16) string { return fmt.Sprint(port) }

const (
	odd    = `p/a@s#s?w%o:r d+'\` // a password
	oddURL = "p%2Fa%40s%23s%3Fw%25o%3Ar%20d%2B%27%5C"
)

// whoAmI returns the user, the database and some settings of a connection.
const whoAmI = `SELECT current_user || '|' || current_database() || '|' || current_setting('work_mem') || '|' || current_setting('application_name')`

func connect(t *testing.T, text string) (string, error) {
	t.Helper()
	u, err := Parse(text)
	if err != nil {
		return "", err
	}
	u.Defaults["fallback_application_name"] = "psql"
	config, err := u.Config()
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return "", err
	}
	defer c.Close(ctx)
	var who string
	return who, c.QueryRow(ctx, whoAmI).Scan(&who)
}

// TestPsql: a URL means the same as in psql, or both refuse it.
func TestPsql(t *testing.T) {
	db := pgtest.ForTest(t, "listen_addresses=127.0.0.1", "port="+servertest.FreePort(t))
	psql, dir, port := db.Program("psql"), db.Dir(), db.Port()
	t.Setenv("HOME", t.TempDir())
	run := func(url, sql string) (string, error) {
		out, err := exec.Command(psql, "-XAtq", url, "-c", sql).CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	for _, sql := range []string{
		`CREATE ROLE "a+b c" LOGIN PASSWORD '` + strings.ReplaceAll(odd, "'", "''") + `'`, `CREATE DATABASE "my+db x"`, `CREATE DATABASE "a@b"`,
	} {
		if out, err := run(db.URL("postgres"), sql); err != nil {
			t.Fatalf("%s: %s", sql, out)
		}
	}
	file := func(name, text string) string {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	escaped := strings.NewReplacer(`\`, `\\`, ":", `\:`).Replace(odd)
	passfile := file("pass", "# passwords\n127.0.0.1:"+port+":*:a+b c:"+escaped+"\n"+dir+":*:postgres:a+b c:"+escaped+"\n")
	wrong := file("wrong", "first.invalid:*:*:*:wrong\n127.0.0.2:*:*:*:wrong\n127.0.0.1:*:*:*:"+escaped+"\n")
	services := file("services", "[db]\nhost=127.0.0.1\nport="+port+"\nuser=a+b c\ndbname=postgres\nkeepalives=1\ntcp_user_timeout=7\napplication_name=served\n")
	socket, in := url.PathEscape(dir), "host="+dir+"&port="+port
	for _, tt := range []struct {
		url string
		env string // NAME=value
	}{
		// User, password and database.
		{url: "postgres://a%2Bb%20c:" + oddURL + "@127.0.0.1:" + port + "/postgres"},
		{url: "postgres://a+b%20c:" + oddURL + "@127.0.0.1:" + port + "/my+db%20x"},
		{url: "postgres://a+b+c:" + oddURL + "@127.0.0.1:" + port + "/postgres"}, // there is no such user
		{url: "postgres:///my%2Bdb%20x?" + in + "&user=a%2Bb%20c&password=" + oddURL},
		{url: "postgresql://127.0.0.1:" + port + "/my+db%20x?user=a+b%20c&password=" + oddURL},
		{url: "postgres://a+b%20c:" + oddURL + "@127.0.0.1:" + port + "/a%40b?user=keelson&password=" + pgtest.Password},
		{url: "postgres://keelson:" + pgtest.Password + "@127.0.0.1:" + port + "/none"},
		// Sockets and hosts.
		{url: "postgres://keelson:" + pgtest.Password + "@" + socket + ":" + port + "/postgres"},
		{url: "postgres://keelson:" + pgtest.Password + "@" + socket + "/postgres?port=" + port},
		{url: "postgres://keelson:" + pgtest.Password + "@%2Fnone," + socket + ",127.0.0.1:" + port + "/postgres?port=1,2," + port},
		{url: "postgres://keelson:" + pgtest.Password + "@127.0.0.1:1,127.0.0.1:" + port + "/postgres?target_session_attrs=read-write"},
		{url: "postgres://keelson:" + pgtest.Password + "@127.0.0.1:" + port + "/postgres?target_session_attrs=standby"},
		{url: "postgres://keelson:" + pgtest.Password + "@db.invalid:" + port + "/postgres?hostaddr=127.0.0.1"},
		{url: "postgres://keelson:" + pgtest.Password + "@[::1]:" + port + ",127.0.0.1:" + port + "/postgres"},
		// Parameters.
		{url: db.URL("postgres") + "&options=-c%20work_mem%3D8MB"},
		{url: db.URL("postgres") + "&options=-c+work_mem%3D8MB"},
		{url: db.URL("postgres") + "&options=-c%20work_mem%3D8MB%20-c%20application_name%3Da%5C%20b"},
		{url: db.URL("postgres") + "&application_name=one%20two+three&application_name=last"},
		{url: db.URL("postgres") + "&fallback_application_name=psql&client_encoding=auto"},
		{url: db.URL("postgres") + "&connect_timeout=5&keepalives=1&keepalives_idle=9&keepalives_interval=9&keepalives_count=9&tcp_user_timeout=9000"},
		{url: db.URL("postgres") + "&connect_timeout=-1&ssl_min_protocol_version=tlsv1.2"},
		{url: db.URL("postgres"), env: "PGCONNECT_TIMEOUT=-1"},
		{url: db.URL("postgres") + "&keepalives=0&sslcompression=0&sslsni=1&gssencmode=prefer&gsslib=gssapi&krbsrvname=postgres&replication=false"},
		{url: db.URL("postgres") + "&sslcrl=/none&sslcrldir=/none&sslrootcert=/none&ssl_min_protocol_version=TLSv1.2&ssl_max_protocol_version=TLSv1.3"},
		{url: db.URL("postgres") + "&channel_binding=prefer&sslmode=verify-full&sslcert=/none&sslkey=/none"}, // a socket has no TLS
		{url: db.URL("postgres") + "&channel_binding=require"},
		{url: db.URL("postgres") + "&requirepeer=nobody-of-this-name"},
		{url: "postgres://keelson:" + pgtest.Password + "@127.0.0.1:" + port + "/postgres?sslmode=require"},
		{url: "postgres://keelson:" + pgtest.Password + "@127.0.0.1:" + port + "/postgres?ssl=true"},
		{url: "postgres://keelson:" + pgtest.Password + "@127.0.0.1:" + port + "/postgres?requirepeer=nobody"}, // only for sockets
		// Parameters that are not in the URL.
		{url: "postgres://a+b%20c@127.0.0.1:" + port + "/my+db%20x?passfile=" + passfile},
		{url: "postgres://a+b%20c@127.0.0.1:" + port + "/postgres", env: "PGPASSFILE=" + passfile},
		{url: "postgres://a+b%20c@" + socket + ":" + port + "/postgres?passfile=" + passfile},
		{url: "postgres://a+b%20c@" + socket + ":" + port + "/a%40b?passfile=" + passfile}, // the file has no line for this URL
		{url: "postgres://a+b%20c@127.0.0.2:1,127.0.0.1:" + port + "/postgres?passfile=" + wrong},
		{url: "postgres://a+b%20c@127.0.0.1:" + port + "/postgres", env: "PGPASSWORD=" + odd},
		{url: "postgres://?service=db&passfile=" + passfile, env: "PGSERVICEFILE=" + services},
		{url: "postgres:///my+db%20x?service=db&application_name=own&passfile=" + passfile, env: "PGSERVICEFILE=" + services},
		{url: "postgres:///?service=other", env: "PGSERVICEFILE=" + services},
		{url: "postgres://keelson:" + pgtest.Password + "@/postgres?port=" + port, env: "PGHOST=" + dir},
		{url: "postgres://keelson:" + pgtest.Password + "@db.invalid/postgres?port=" + port, env: "PGHOSTADDR=127.0.0.1"},
		{url: "postgres://keelson:" + pgtest.Password + "@127.0.0.1/postgres", env: "PGPORT=" + port},
		{url: "postgres://keelson:" + pgtest.Password + "@127.0.0.1:" + port, env: "PGDATABASE=my+db x"},
		{url: db.URL("postgres"), env: "PGOPTIONS=-c work_mem=9MB"},
		{url: db.URL("postgres"), env: "PGREQUIREPEER=nobody-of-this-name"},
	} {
		t.Run(tt.url+" "+tt.env, func(t *testing.T) {
			if name, value, ok := strings.Cut(tt.env, "="); ok {
				t.Setenv(name, value)
			}
			want, refused := run(tt.url, whoAmI)
			got, err := connect(t, tt.url)
			if (refused != nil) != (err != nil) || err == nil && got != want {
				t.Errorf("%q, %v; psql: %q", got, err, want)
			}
			if err != nil && (strings.Contains(err.Error(), pgtest.Password) || strings.Contains(err.Error(), "p/a@s")) {
				t.Errorf("the password is in %v", err)
			}
			t.Logf("psql: %q, error: %v", want, err)
		})
	}
}
