package inspect_test

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres/pgtest"
)

// TestPostgresIsOnlyRead: commands that only read data in PostgreSQL need no right to
// write. If there is no data, they say so and create nothing.
func TestPostgresIsOnlyRead(t *testing.T) {
	t.Parallel()
	server := pgtest.ForTest(t)
	url := server.URL("postgres")
	dir, keys := clitest.NewData(t)
	work := t.TempDir()
	clitest.MustRun(t, "import", "--from", dir, "--to", url+"&schema=data")

	db, err := sql.Open("pgx", url)
	testaid.Must(t, err)
	defer db.Close()
	for _, statement := range []string{
		"CREATE ROLE reader LOGIN PASSWORD '" + pgtest.Password + "'",
		"GRANT USAGE ON SCHEMA data TO reader", "GRANT SELECT ON ALL TABLES IN SCHEMA data TO reader",
		"ALTER ROLE reader SET default_transaction_read_only = on", "ALTER ROLE reader SET statement_timeout = '1min'",
	} {
		_, err := db.Exec(statement)
		testaid.Must(t, err)
	}
	_, rest, _ := strings.Cut(url, "@")
	reader := "postgres://reader:" + pgtest.Password + "@" + rest + "&schema=data"
	file := filepath.Join(work, "a.db")
	environ := []string{"KEELSON_DATASTORE=" + reader, "KEELSON_FROM=" + reader}
	for _, args := range [][]string{
		{"snapshot", "save", file, "--offline"}, {"import", "--to", filepath.Join(work, "data")}, {"export", "--dry-run"}, {"verify", dir, reader},
	} {
		if out, errs, code := clitest.Run(t, environ, args...); code != clitest.ExitOK || !strings.Contains(out, fmt.Sprintf("%d keys", keys)) {
			t.Errorf("keelson %q as a reader: exit code %d, %s%s", args, code, out, errs)
		}
	}
	clitest.MustRun(t, "verify", dir, file)

	nothing := url + "&schema=nothing"
	environ = []string{"KEELSON_DATASTORE=" + nothing, "KEELSON_FROM=" + nothing}
	for _, args := range [][]string{
		{"snapshot", "save", file + "2", "--offline"}, {"import", "--to", filepath.Join(work, "data2")}, {"export", "--dry-run"}, {"verify", dir, nothing},
	} {
		if out, errs, code := clitest.Run(t, environ, args...); code == clitest.ExitOK || !strings.Contains(errs, "has no keelson data") {
			t.Errorf("keelson %q of nothing: exit code %d, %s%s", args, code, out, errs)
		}
	}
	var schemas int
	testaid.Must(t, db.QueryRow("SELECT count(*) FROM pg_namespace WHERE nspname = 'nothing'").Scan(&schemas))
	if schemas != 0 {
		t.Error("a schema was made")
	}
}
