package embed

import (
	"cmp"
	"database/sql"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sirupsen/logrus/hooks/test"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// sqlStore is a datastore, and an administrator's connection to its database.
type sqlStore struct {
	cfg         Config
	driver, dsn string

	selectLive string   // raw key, revision and value from the view
	released   []string // statements that restore the schema of releases with the old view and no cluster ID
	modest     []string // statements that create a user who may only read and write rows
	modestURL  string   // that user's datastore; empty for SQLite
}

func sqliteStore(t *testing.T) *sqlStore {
	dir := testaid.ShortDir(t)
	return &sqlStore{
		cfg: Config{DataDir: dir}, driver: "sqlite", dsn: "file:" + filepath.Join(dir, layout.Database) + "?_pragma=busy_timeout(30000)",
		selectLive: "SELECT CAST(key AS BLOB), revision, value FROM live",
		released: []string{"DROP TABLE cluster", "DROP VIEW live", `CREATE VIEW live AS
			SELECT CAST(key AS TEXT) AS key, revision, value FROM log
			WHERE seq IN (SELECT max(seq) FROM log WHERE key IS NOT NULL GROUP BY key) AND value IS NOT NULL ORDER BY log.key`},
	}
}

func postgresStore(t *testing.T) *sqlStore {
	url := pgtest.ForTest(t).URL("postgres")
	return &sqlStore{
		cfg: Config{Datastore: url}, driver: "pgx", dsn: url,
		selectLive: "SELECT decode(key, 'escape'), revision, value FROM keelson.live",
		released: []string{"ALTER TABLE keelson.name DROP COLUMN cluster_id", `CREATE OR REPLACE VIEW keelson.live AS
			SELECT encode(key, 'escape') AS key, revision, value FROM keelson.log
			WHERE seq IN (SELECT max(seq) FROM keelson.log WHERE key IS NOT NULL GROUP BY key) AND value IS NOT NULL ORDER BY log.key`},
		modest: []string{
			"CREATE ROLE modest LOGIN PASSWORD '" + pgtest.Password + "'", "GRANT USAGE ON SCHEMA keelson TO modest",
			"GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA keelson TO modest",
		},
		modestURL: asModest(url),
	}
}

func mysqlStore(t *testing.T) *sqlStore {
	db := mytest.ForTest(t)
	return &sqlStore{
		cfg: Config{Datastore: db.URL("data")}, driver: "mysql", dsn: db.DSN("data"),
		selectLive: "SELECT `key`, revision, value FROM keelson_live",
		released: []string{"DELETE FROM keelson_name WHERE id = 2", "CREATE OR REPLACE SQL SECURITY INVOKER VIEW keelson_live AS " +
			"SELECT CONVERT(l.`key` USING utf8mb4) AS `key`, l.revision, l.value FROM keelson_log l " +
			"JOIN (SELECT MAX(seq) AS seq FROM keelson_log WHERE `key` IS NOT NULL GROUP BY `key`) newest ON newest.seq = l.seq " +
			"WHERE l.value IS NOT NULL ORDER BY l.`key`"},
		modest:    []string{"CREATE USER modest IDENTIFIED BY '" + mytest.Password + "'", "GRANT SELECT, INSERT, UPDATE, DELETE ON data.* TO modest"},
		modestURL: asModest(db.URL("data")),
	}
}

// asModest replaces the user of a URL with a password.
func asModest(url string) string {
	scheme, rest, _ := strings.Cut(url, "://")
	_, rest, _ = strings.Cut(rest, ":")
	return scheme + "://modest:" + rest
}

// onEachSQLStore runs fn on SQLite, PostgreSQL and MySQL.
func onEachSQLStore(t *testing.T, fn func(*testing.T, *sqlStore)) {
	for name, open := range map[string]func(*testing.T) *sqlStore{"sqlite": sqliteStore, "postgres": postgresStore, "mysql": mysqlStore} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fn(t, open(t))
		})
	}
}

func (s *sqlStore) exec(t *testing.T, statements ...string) {
	t.Helper()
	db, err := sql.Open(s.driver, s.dsn)
	testaid.Must(t, err)
	defer db.Close()
	for _, statement := range statements {
		if _, err := db.ExecContext(t.Context(), statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
}

// live returns "revision=value" for each key of the view.
func (s *sqlStore) live(t *testing.T) map[string]string {
	t.Helper()
	db, err := sql.Open(s.driver, s.dsn)
	testaid.Must(t, err)
	defer db.Close()
	rows, err := db.QueryContext(t.Context(), s.selectLive)
	testaid.Must(t, err)
	defer rows.Close()
	found := map[string]string{}
	for rows.Next() {
		var key, value []byte
		var revision int64
		testaid.Must(t, rows.Scan(&key, &revision, &value))
		found[string(key)] += fmt.Sprintf("%d=%s", revision, value)
	}
	testaid.Must(t, rows.Err())
	return found
}

// writeLookalikes changes keys at random, and users and roles with the same names. It
// returns what live should.
func writeLookalikes(t *testing.T, c *clientv3.Client) map[string]string {
	ctx, random, model := t.Context(), rand.New(rand.NewPCG(1, 2)), map[string]string{}
	long := strings.Repeat("k", 3000)
	keys := []string{"app", "App", "app ", "web", "a\x00b", "a\x00c", "\xff\xfe", "\xff\xfd", `a\001`, "a\x01", "é", long + "1", long + "2"}
	put := func(key string) {
		value := []string{"", "v", "\x00\xff"}[random.IntN(3)]
		resp, err := c.Put(ctx, key, value)
		testaid.Must(t, err)
		model[key] = fmt.Sprintf("%d=%s", resp.Header.Revision, value)
	}
	for i := range 60 {
		key := keys[random.IntN(len(keys))]
		put(key)
		if i%3 == 0 {
			resp, err := c.Delete(ctx, key)
			testaid.Must(t, err)
			delete(model, key)
			if i == 30 {
				_, err = c.Compact(ctx, resp.Header.Revision, clientv3.WithCompactPhysical())
				testaid.Must(t, err)
			}
		}
	}
	for _, key := range []string{"app", "web", "\xff\xfe", long + "1", long + "2"} {
		put(key)
	}
	testaid.Must(t, cmp.Or(
		errorOf(c.RoleAdd(ctx, "app")), errorOf(c.RoleDelete(ctx, "app")),
		errorOf(c.UserAdd(ctx, "web", "password")), errorOf(c.UserDelete(ctx, "web")),
		errorOf(c.Grant(ctx, 600)),
		errorOf(c.UserAdd(ctx, "root", "password")), errorOf(c.UserGrantRole(ctx, "root", "root")),
		errorOf(c.AuthEnable(ctx)), errorOf(c.Authenticate(ctx, "root", "password")),
	))
	return model
}

func errorOf[T any](_ T, err error) error { return err }

// advisedSQL returns the statement that the log tells the operator to run, if any.
func advisedSQL(hook *test.Hook) string {
	for _, e := range hook.AllEntries() {
		if strings.HasPrefix(e.Message, "cannot update the SQL view") {
			return fmt.Sprint(e.Data["sql"])
		}
	}
	return ""
}

func TestLiveView(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onEachSQLStore(t, func(t *testing.T, s *sqlStore) {
		s.cfg.BcryptCost = 4
		server, _ := start(t, s.cfg)
		model := writeLookalikes(t, clientOf(t, server))
		testaid.Must(t, server.Close())
		expect := func(when string) {
			t.Helper()
			if got := s.live(t); !maps.Equal(got, model) {
				t.Fatalf("%s the view has\n%.20q, want\n%.20q", when, got, model)
			}
		}
		restart := func(cfg Config) string {
			server, hook := start(t, cfg)
			testaid.Must(t, server.Close())
			return advisedSQL(hook)
		}
		expect("in new data")

		s.exec(t, s.released...)
		if _, shown := s.live(t)["app"]; shown {
			t.Fatal("the old view does not hide the key")
		}
		if advice := restart(s.cfg); advice != "" {
			t.Errorf("the owner is told to run %s", advice)
		}
		expect("after an upgrade")
		if s.modestURL == "" {
			return
		}

		s.exec(t, append(s.released[1:], s.modest...)...)
		advice := restart(Config{Datastore: s.modestURL})
		if advice == "" {
			t.Fatal("a user who may not replace the view gets no warning")
		}
		s.exec(t, advice)
		expect("after the advised statement")
		if advice := restart(Config{Datastore: s.modestURL}); advice != "" {
			t.Error("the warning remains after the advised statement")
		}
	})
}

// TestLiveViewHidesOldValues: PostgreSQL must not evaluate a reader's conditions on rows that
// the view leaves out, because its errors quote the values.
func TestLiveViewHidesOldValues(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := postgresStore(t)
	server, _ := start(t, s.cfg)
	c, ctx := clientOf(t, server), t.Context()
	testaid.Must(t, cmp.Or(
		errorOf(c.Put(ctx, "deleted", "secret")), errorOf(c.Delete(ctx, "deleted")),
		errorOf(c.Put(ctx, "number", "secret")), errorOf(c.Put(ctx, "number", "7")),
		server.Close(),
	))
	s.selectLive += " WHERE convert_from(value, 'UTF8')::int > 5"
	want := map[string]string{"number": "5=7"}
	if got := s.live(t); !maps.Equal(got, want) {
		t.Errorf("in new data the view has %q", got)
	}

	s.exec(t, "ALTER VIEW keelson.live RESET (security_barrier)")
	server, _ = start(t, s.cfg)
	testaid.Must(t, server.Close())
	if got := s.live(t); !maps.Equal(got, want) {
		t.Errorf("after an upgrade the view has %q", got)
	}
}
