package postgres

import (
	"strconv"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// startOnMariaDB starts instances on one MariaDB, each behind its own proxy.
func startOnMariaDB(t *testing.T, instances int) *cluster {
	t.Helper()
	db := harness.StartMySQL(t)
	c := &cluster{t: t, server: db, log: func() []faults.Event { return readMariaDB(t, db) }}
	for n := range instances {
		i := &instance{name: string(rune('a' + n)), proxy: harness.StartDistantProxy(t, db.Socket())}
		i.Server = startInstance(t, i.name, harness.MySQLURL(i.proxy.Socket(), schema))
		c.instances = append(c.instances, i)
		if n == 0 {
			keepInMariaDB(t, db)
		}
	}
	return c
}

// keepInMariaDB is keepLog for MariaDB.
func keepInMariaDB(t *testing.T, db *harness.MySQL) {
	t.Helper()
	inMariaDB(t, db, "CREATE DATABASE kept;"+
		"CREATE TABLE kept.log AS SELECT seq, revision, `key`, value FROM keelson.keelson_log WHERE seq > 0;"+
		"CREATE TRIGGER keelson.keep AFTER INSERT ON keelson.keelson_log FOR EACH ROW INSERT INTO kept.log VALUES (NEW.seq, NEW.revision, NEW.`key`, NEW.value);")
}

func inMariaDB(t *testing.T, db *harness.MySQL, sql string) []string {
	t.Helper()
	rows, err := db.Query(sql)
	if err != nil {
		t.Fatal(err)
	}
	return rows
}

// readMariaDB returns every event that was ever committed, in order.
func readMariaDB(t *testing.T, db *harness.MySQL) []faults.Event {
	t.Helper()
	return readTable(t, db, "kept.log")
}

// readTable returns the events of a log in a table.
func readTable(t *testing.T, db *harness.MySQL, table string) []faults.Event {
	t.Helper()
	var log []faults.Event
	for _, row := range inMariaDB(t, db, "SELECT revision, IF(value IS NULL, 'delete', 'put'), `key`, IFNULL(value, '') FROM "+table+" WHERE `key` IS NOT NULL ORDER BY seq") {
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
