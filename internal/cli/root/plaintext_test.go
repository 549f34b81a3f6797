package root_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/servertest"
)

// TestDatabaseWithoutTLS: a database that may be on another machine is refused, until the advice is followed.
func TestDatabaseWithoutTLS(t *testing.T) {
	t.Parallel()
	const host = "0.0.0.0" // it is no loopback address, but Linux connects it to one
	for parameter, start := range map[string]func(t *testing.T, port string) (url, kineURL string){
		"sslmode=disable": func(t *testing.T, port string) (string, string) {
			pgtest.ForTest(t, "listen_addresses=127.0.0.1", "port="+port)
			url := fmt.Sprintf("postgres://%s:%s@%s:%s/", pgtest.User, pgtest.Password, host, port)
			return url + "postgres", url + "kine"
		},
		"tls=false": func(t *testing.T, port string) (string, string) {
			mytest.ForTest(t, "bind-address=127.0.0.1", "port="+port, "skip-name-resolve", "tls-version=", "loose-skip-ssl")
			url := fmt.Sprintf("mysql://%s:%s@tcp(%s:%s)/", mytest.User, mytest.Password, host, port)
			return url + "own", url + "kine"
		},
	} {
		t.Run(parameter, func(t *testing.T) {
			t.Parallel()
			dir := testaid.ShortDir(t)
			url, kineURL := start(t, servertest.FreePort(t))
			kine := []string{"kine", "--endpoint=" + kineURL, "--listen-address=unix://kine.sock"}
			for _, args := range [][]string{{"--datastore=" + url, "--listen-client-urls=unix://k.sock"}, kine} {
				refused := clitest.StartProcess(t, dir, nil, args...)
				refused.ExpectExit()
				refused.Says("add " + parameter + " to its URL, or --allow-plaintext")
			}
			if _, _, said := clitest.Exec(t, dir, "import", "--dry-run", "--from=kine:"+kineURL); !strings.Contains(said, parameter) {
				t.Errorf("the import says: %s", said)
			}
			clitest.NewServer(t, "--datastore="+url+"?"+parameter)
			clitest.StartProcess(t, dir, nil, append(kine, "--allow-plaintext")...).Says(clitest.Ready)
		})
	}
}
