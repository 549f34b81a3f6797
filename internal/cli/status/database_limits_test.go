package status_test

import (
	"database/sql"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestStatusOfSmallPacket: status names a packet limit that fails only large writes, until it is raised.
func TestStatusOfSmallPacket(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	my := mytest.ForTest(t)
	admin, err := sql.Open("mysql", my.DSN(""))
	testaid.Must(t, err)
	defer admin.Close()
	w := clitest.NewServer(t, "--datastore="+my.URL("keelson"))
	_, err = admin.Exec("SET GLOBAL max_allowed_packet = 1048576")
	testaid.Must(t, err)
	const advice = "SET GLOBAL max_allowed_packet = 16777216"
	clitest.Settles(t, clitest.ExitFailed, w.Status, "large writes", advice)
	_, err = admin.Exec(advice)
	testaid.Must(t, err)
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.AllWell)
}

// TestSaveFromReadOnlyDatabase: the server cannot make a snapshot, but the advised command can.
func TestSaveFromReadOnlyDatabase(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	url := pgtest.ForTest(t).URL("postgres")
	admin, err := sql.Open("pgx", url)
	testaid.Must(t, err)
	defer admin.Close()
	w := clitest.NewServer(t, "--datastore="+url)
	for _, statement := range []string{"ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()"} {
		_, err = admin.Exec(statement)
		testaid.Must(t, err)
	}
	clitest.Settles(t, clitest.ExitFailed, w.Status, "cannot read from the database")
	save := "snapshot save " + w.Dir + "/backup.db"
	if out := clitest.Prints(t, clitest.ExitFailed, save+" --endpoints="+w.Endpoint, "--offline"); strings.Contains(out, clitest.StaleText) {
		t.Errorf("a snapshot is announced, but none was saved:\n%s", out)
	}
	clitest.Prints(t, clitest.ExitOK, save+" --offline --datastore="+url, "saved")
}
