package status_test

import (
	"context"
	"database/sql"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestStatusOfStaleHost: a second writable host is a problem while it runs, and a warning once it is down.
func TestStatusOfStaleHost(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	primary, stale := pgtest.ForTest(t), pgtest.ForTest(t)
	alone := clitest.NewServer(t, "--datastore="+primary.URL("postgres"))
	clitest.Settles(t, clitest.ExitOK, alone.Status, clitest.AllWell)
	both, err := url.Parse(primary.URL("postgres"))
	testaid.Must(t, err)
	params := both.Query()
	params.Set("host", primary.Dir()+","+stale.Dir())
	params.Set("port", primary.Port()+","+stale.Port())
	both.RawQuery = params.Encode()
	alone.Restart(t, "--datastore="+both.String())
	clitest.Settles(t, clitest.ExitFailed, alone.Status, "not using database host "+stale.Dir())
	testaid.Must(t, stale.Stop())
	clitest.Settles(t, clitest.ExitOK, alone.Status, "database host "+stale.Dir(), "was not compared", "No problem found, but see the warnings.")
}

// TestStatusOfUnsafeSetting: status and /readyz name the setting until it is corrected, without any write.
func TestStatusOfUnsafeSetting(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	pg, my := pgtest.ForTest(t), mytest.ForTest(t)
	for _, tt := range []struct{ url, driver, dsn, set, name, unsafe, safe string }{
		{pg.URL("postgres"), "pgx", pg.URL("postgres"), "ALTER SYSTEM SET ", "synchronous_commit", "off", "on"},
		{my.URL("keelson"), "mysql", my.DSN(""), "SET GLOBAL ", "innodb_flush_log_at_trx_commit", "2", "1"},
	} {
		t.Run(tt.driver, func(t *testing.T) {
			t.Parallel()
			admin, err := sql.Open(tt.driver, tt.dsn)
			testaid.Must(t, err)
			defer admin.Close()
			set := func(value string) {
				_, err := admin.Exec(tt.set + tt.name + " = " + value)
				if err == nil && tt.driver == "pgx" {
					_, err = admin.Exec("SELECT pg_reload_conf()")
				}
				testaid.Must(t, err)
			}
			w := clitest.NewServer(t, "--datastore="+tt.url)
			client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "unix", w.Dir+"/k.sock")
			}}}
			set(tt.unsafe)
			clitest.Settles(t, clitest.ExitFailed, w.Status, "refuses writes because of a database setting", tt.name)
			testaid.Eventually(t, "/readyz passes, and names the setting but no role", func() bool {
				resp, err := client.Get("http://keelson/readyz?verbose")
				testaid.Must(t, err)
				defer resp.Body.Close()
				body, err := io.ReadAll(resp.Body)
				testaid.Must(t, err)
				return resp.StatusCode == http.StatusOK && strings.Contains(string(body), tt.name) && !strings.Contains(string(body), "ROLE")
			})
			w.Says(tt.name)
			set(tt.safe)
			clitest.Settles(t, clitest.ExitOK, w.Status, clitest.AllWell)
		})
	}
}

// TestStatusOfReadOnlyDatabase: status names the error that reads keep getting.
func TestStatusOfReadOnlyDatabase(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	pg := pgtest.ForTest(t)
	w := clitest.NewServer(t, "--datastore="+pg.URL("postgres"))
	admin, err := sql.Open("pgx", pg.URL("postgres"))
	testaid.Must(t, err)
	defer admin.Close()
	for _, statement := range []string{"ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()"} {
		_, err := admin.Exec(statement)
		testaid.Must(t, err)
	}
	clitest.Settles(t, clitest.ExitFailed, w.Status+" --timeout=2s", "cannot read from the database", "read only connection")
}
