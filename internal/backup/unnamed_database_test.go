package backup_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/pkg/drivers/mysql/mytest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres/pgtest"
)

// TestRestoreIntoUnnamedDatabase: keelson kine has another default database than the other commands.
func TestRestoreIntoUnnamedDatabase(t *testing.T) {
	p := newContinuousPage(t)
	location := p.dir + "/log"
	server, c := p.serve("--data-dir="+p.dir+"/data", "--continuous-backup="+location)
	p.put(c, location, "a")
	kill(server)
	my, pg := mytest.ForTest(t), pgtest.ForTest(t)
	admin, err := pgx.Connect(t.Context(), pg.URL("postgres"))
	testaid.Must(t, err)
	_, err = admin.Exec(t.Context(), "CREATE DATABASE "+pgtest.User)
	testaid.Must(t, errors.Join(err, admin.Close(t.Context())))
	for url, warns := range map[string]bool{my.URL(""): true, my.URL("kubernetes"): false, pg.URL(""): true, pg.URL(pgtest.User, "schema=named"): false} {
		_, errs, code := clitest.Run(t, []string{"KEELSON_DATASTORE=" + url}, "snapshot", "restore", location)
		if code != 0 || strings.Contains(errs, "the URL names no database") != warns {
			t.Errorf("%s: exit code %d: %s", url, code, errs)
		}
	}
}
