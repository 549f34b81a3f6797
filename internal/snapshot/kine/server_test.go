package kine

import (
	"context"
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
)

// TestPostgres reads kine's table slowly, with an administrator's settings, both directly
// and through PgBouncer.
func TestPostgres(t *testing.T) {
	db := pgtest.ForTest(t)
	run := func(database string, statements ...string) {
		t.Helper()
		c, err := pgx.Connect(t.Context(), db.URL(database))
		testaid.Must(t, err)
		defer c.Close(context.Background())
		for _, statement := range statements {
			_, err := c.Exec(t.Context(), statement)
			testaid.Must(t, err)
		}
	}
	run("postgres", "CREATE DATABASE kubernetes")
	run("kubernetes", `CREATE TABLE kine (id BIGSERIAL PRIMARY KEY, name TEXT COLLATE "C", created INTEGER, deleted INTEGER,
			create_revision BIGINT, prev_revision BIGINT, lease INTEGER, value BYTEA, old_value BYTEA)`,
		`INSERT INTO kine VALUES (1, 'compact_rev_key', 1, 0, 0, 0, 0, '', NULL), (2, '/a', 1, 0, 0, 0, 0, '\x00ff5c', NULL)`,
		"ALTER DATABASE kubernetes SET idle_in_transaction_session_timeout = '100ms'",
		"ALTER DATABASE kubernetes SET bytea_output = 'escape'", "ALTER DATABASE kubernetes SET default_transaction_read_only = on")
	kine, err := pgx.Connect(t.Context(), db.URL("kubernetes"))
	testaid.Must(t, err)
	defer kine.Close(context.Background())
	_, err = kine.Exec(t.Context(), "SELECT id FROM kine")
	testaid.Must(t, err)
	inUse := func() bool {
		src, err := OpenURL(t.Context(), db.URL(""), Options{WhileRunning: true})
		testaid.Must(t, err)
		defer src.Close()
		return src.State().InUse
	}
	if !inUse() {
		t.Error("another program uses the table, and the source does not say so")
	}
	testaid.Must(t, kine.Close(t.Context()))
	for inUse() { // until the server has ended the session
		testaid.Must(t, t.Context().Err())
	}
	if _, err := OpenURL(t.Context(), "postgres://"+pgtest.User+":"+pgtest.Password+"@"+url.PathEscape(db.Dir())+":"+db.Port()+"/?dbname=Kubernetes", Options{}); err == nil {
		t.Error("the parameter dbname has led to a database with another spelling")
	}
	const want = "revision 2 compacted 0 records 1 leases []\n2.0 put /a=\x00\xff\\ create 2 version 1 lease 0\n"
	for name, at := range map[string]string{
		"directly":                db.URL(""),
		"socket":                  fmt.Sprintf("postgres://%s:%s@%s:%s/Kubernetes", pgtest.User, pgtest.Password, url.PathEscape(db.Dir()), db.Port()),
		"PgBouncer, sessions":     "postgres:///?host=" + pgtest.PgBouncer(t, db, "session"),
		"PgBouncer, transactions": "postgres:///?host=" + pgtest.PgBouncer(t, db, "discard") + "&default_query_exec_mode=describe_exec",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for range 2 {
				src, err := OpenURL(t.Context(), at, Options{WhileRunning: true})
				testaid.Must(t, err)
				time.Sleep(300 * time.Millisecond)
				if got := read(t, src); got != want {
					t.Errorf("%q, want %q", got, want)
				}
				testaid.Must(t, src.Close())
			}
		})
	}
}
