package inspect_test

import (
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestKineInDatabase: the commands end their first scan of the table early, and the next one needs the same transaction.
func TestKineInDatabase(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	const objects = 3000
	fill := func(t *testing.T, driver, dsn string, statements ...string) {
		db, err := sql.Open(driver, dsn)
		testaid.Must(t, err)
		defer db.Close()
		db.SetMaxOpenConns(1)
		rows := []string{"(1, 'compact_rev_key', 1, 0, 0, 0, 0, '', '')"}
		for i := range objects {
			value := fmt.Sprintf(`{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"c%d","namespace":"default"}}`, i)
			rows = append(rows, fmt.Sprintf("(%d, '/registry/configmaps/default/c%d', 1, 0, 0, 0, 0, '%s', '')", i+2, i, value))
		}
		for _, statement := range append(statements, "INSERT INTO kine VALUES "+strings.Join(rows, ",")) {
			_, err := db.ExecContext(t.Context(), statement)
			testaid.Must(t, err)
		}
	}
	const table = `CREATE TABLE kine (id BIGINT PRIMARY KEY, name TEXT, created INTEGER, deleted INTEGER,
		create_revision BIGINT, prev_revision BIGINT, lease INTEGER, value %[1]s, old_value %[1]s)`
	for name, start := range map[string]func(*testing.T) (endpoint string){
		"postgres": func(t *testing.T) string {
			url := pgtest.ForTest(t, "fsync=off").URL("postgres")
			fill(t, "pgx", url, fmt.Sprintf(table, "BYTEA"), "ALTER ROLE CURRENT_USER PASSWORD 'p@ss:w'")
			return strings.Replace(url, pgtest.Password, "p@ss:w", 1) // unlike libpq, kine takes the last @
		},
		"mysql": func(t *testing.T) string {
			server := mytest.ForTest(t)
			fill(t, "mysql", server.DSN(""), "CREATE DATABASE kine", "USE kine", fmt.Sprintf(table, "BLOB"))
			return "mysql://" + server.DSN("kine")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			from := "--from=kine:" + start(t)
			for _, command := range []string{"ls", "log"} {
				if out := clitest.MustRun(t, command, "configmaps", "-A", from); !strings.Contains(out, fmt.Sprint("c", objects-1)) {
					t.Errorf("%s lacks the last object", command)
				}
			}
		})
	}
}
