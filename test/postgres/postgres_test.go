// Package postgres runs several keelsons on one PostgreSQL or MariaDB. It disturbs them,
// the database and the connections between them, and compares what clients were told with
// each other and with the log.
//
// Random choices follow from a seed, which a failing test prints at its end: KEELSON_SEED
// repeats it. KEELSON_CRASH_ROUNDS sets how often each kind of fault is injected (default
// 1).
package postgres

import (
	"strconv"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

const schema = "keelson"

// cluster is a database and the instances on it, each 2 ms away behind its own proxy.
type cluster struct {
	t         *testing.T
	db        *harness.Postgres // nil for MariaDB
	server    server            // the database server
	log       func() []faults.Event
	instances []*instance
}

// server has the ways to disturb a database.
type server interface {
	Kill() error
	Start() error
}

// instance is one keelson.
type instance struct {
	*harness.Server
	name  string
	proxy *harness.Proxy
}

// startDirect starts a cluster without a pooler, whose instances get notifications.
func startDirect(t *testing.T, instances int) *cluster {
	t.Helper()
	db := harness.StartPostgres(t)
	return newCluster(t, db, instances, db.Dir)
}

// startCluster starts a cluster whose instances reach the database through PgBouncer.
func startCluster(t *testing.T, instances int) *cluster {
	t.Helper()
	db := harness.StartPostgres(t)
	return newCluster(t, db, instances, db.StartPgBouncer(t))
}

// newCluster starts instances that reach db, or a pooler in front of it, through a socket
// in dir.
func newCluster(t *testing.T, db *harness.Postgres, instances int, dir string) *cluster {
	t.Helper()
	c := &cluster{t: t, db: db, server: db, log: func() []faults.Event { return readLog(t, db) }}
	for n := range instances {
		i := &instance{name: string(rune('a' + n)), proxy: harness.StartProxy(t, dir)}
		i.Server = startInstance(t, i.name, harness.PostgresURL(i.proxy.Dir, schema))
		c.instances = append(c.instances, i)
		if n == 0 {
			keepLog(t, c.db)
		}
	}
	return c
}

func startInstance(t *testing.T, name, url string) *harness.Server {
	t.Helper()
	return harness.StartServer(t, harness.Keelson, "--name", name, "--datastore", url)
}

func (c *cluster) endpoints() []string { return c.without(nil) }

func (c *cluster) without(one *instance) []string {
	var all []string
	for _, i := range c.instances {
		if i != one {
			all = append(all, i.Endpoint)
		}
	}
	return all
}

// client returns a client of one instance only. It gives up a connection after 2 seconds
// without an answer.
func (i *instance) client(t *testing.T) *clientv3.Client {
	t.Helper()
	return faults.NewClient(t, i.Endpoint)
}

// keepLog lets the database keep a copy of the log that nothing compacts. Everything else
// is compared with it.
func keepLog(t *testing.T, db *harness.Postgres) {
	t.Helper()
	query(t, db, `CREATE SCHEMA kept;
		CREATE TABLE kept.log AS SELECT seq, revision, key, value FROM keelson.log;
		CREATE FUNCTION kept.keep() RETURNS trigger LANGUAGE plpgsql AS
			'BEGIN INSERT INTO kept.log VALUES (NEW.seq, NEW.revision, NEW.key, NEW.value); RETURN NULL; END';
		CREATE TRIGGER keep AFTER INSERT ON keelson.log FOR EACH ROW EXECUTE FUNCTION kept.keep();`)
}

// readLog returns every event that was ever committed, in order.
func readLog(t *testing.T, db *harness.Postgres) []faults.Event {
	t.Helper()
	var log []faults.Event
	for _, row := range query(t, db, `SELECT revision, CASE WHEN value IS NULL THEN 'delete' ELSE 'put' END,
		convert_from(key, 'UTF8'), convert_from(value, 'UTF8') FROM kept.log WHERE key IS NOT NULL ORDER BY seq`) {
		column := strings.Split(row, "\t")
		if len(column) != 4 {
			t.Fatalf("a row of the log: %q", row)
		}
		revision, err := strconv.ParseInt(column[0], 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		log = append(log, faults.Event{Revision: revision, Kind: column[1], Key: column[2], Value: column[3]})
	}
	return log
}

func query(t *testing.T, db *harness.Postgres, sql string) []string {
	t.Helper()
	rows, err := db.Query(sql)
	if err != nil {
		t.Fatal(err)
	}
	return rows
}
