package mysql_test

import (
	"database/sql"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestAbandonedSchemaLock: an instance that died while it created the tables does not block
// the next one, which leaves no lock behind.
func TestAbandonedSchemaLock(t *testing.T) {
	tier.Full(t)
	t.Parallel() // it waits for the lock to expire
	url(t, t.Name())
	table := database(t.Name()) + ".keelson_version"
	execSQL(t, "CREATE DATABASE "+database(t.Name()))
	execSQL(t, "CREATE TABLE "+table+" (id INT NOT NULL PRIMARY KEY, version INT NOT NULL)")
	execSQL(t, "INSERT INTO "+table+" VALUES (2, 12345)")
	sharedtest.AppendPut(t, suite.Opened(t, t.Name()), &eventlog.Head{}, "a")
	db, err := sql.Open("mysql", server.DSN(""))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	var locks int
	if err := db.QueryRow("SELECT COUNT(*) FROM " + table + " WHERE id = 2").Scan(&locks); err != nil || locks != 0 {
		t.Errorf("%d locks are left: %v", locks, err)
	}
}
