package mysql_test

import (
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
)

// TestDefragment: the documented privileges are enough, a failure names its cause, and only
// MariaDB rebuilds the table online.
func TestDefragment(t *testing.T) {
	owner, head := suite.Opened(t, t.Name()), eventlog.Head{}
	sharedtest.AppendPut(t, owner, &head, "a")
	execSQL(t, "CREATE USER tidy IDENTIFIED BY '"+mytest.Password+"'")
	t.Cleanup(func() { execSQL(t, "DROP USER tidy") })
	execSQL(t, "GRANT SELECT, INSERT, UPDATE, DELETE ON "+database(t.Name())+".* TO tidy")
	log, err := suite.Open(strings.Replace(url(t, t.Name()), mytest.User+":", "tidy:", 1), time.Minute, sharedtest.Quiet())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if !server.IsMariaDB() {
		if err := log.Defragment(t.Context(), eventlog.Erase); err == nil || !strings.Contains(err.Error(), "ALTER and CREATE") {
			t.Errorf("without the privileges: %v", err)
		}
		execSQL(t, "GRANT ALTER, CREATE ON "+database(t.Name())+".* TO tidy")
	}

	release := suite.Server.HoldHead(t, t.Name())
	err = log.Defragment(t.Context(), eventlog.Erase)
	release()
	if !errors.Is(err, mysql.ErrUnavailable) || !strings.Contains(err.Error(), "another transaction has it open") {
		t.Errorf("while the table is in use: %v", err)
	}

	if server.IsMariaDB() {
		for _, name := range []string{"innodb_optimize_fulltext_only", "innodb_defragment"} {
			advice := "SET GLOBAL " + name + " = OFF"
			execSQL(t, "SET GLOBAL "+name+" = ON")
			if err := log.Defragment(t.Context(), eventlog.Erase); err == nil || !strings.HasSuffix(err.Error(), advice) {
				t.Errorf("with %s, OPTIMIZE frees nothing: %v", name, err)
			}
			execSQL(t, advice)
		}
		defragmentWithoutErrorRows(t, log)
	}

	const perTable = "SET GLOBAL innodb_file_per_table = ON"
	execSQL(t, "SET GLOBAL innodb_file_per_table = OFF")
	if err := log.Defragment(t.Context(), eventlog.Erase); err == nil || !strings.HasSuffix(err.Error(), perTable) {
		t.Errorf("a rebuild into the system tablespace: %v", err)
	}
	execSQL(t, perTable)

	online, altered := globalStatus(t, "Com_optimize"), globalStatus(t, "Com_alter_table")
	if err := log.Defragment(t.Context(), eventlog.Erase); err != nil {
		t.Fatal(err)
	}
	if used := globalStatus(t, "Com_optimize") > online; used != server.IsMariaDB() {
		t.Errorf("OPTIMIZE TABLE was used: %v; the server is MariaDB: %v", used, server.IsMariaDB())
	}
	if !server.IsMariaDB() && globalStatus(t, "Com_alter_table") == altered {
		t.Error("the table was not rebuilt")
	}
	if got, records := sharedtest.Load(t, log); got != head || len(records) != 1 {
		t.Errorf("after the rebuild: head %+v and %d records, want %+v and 1", got, len(records), head)
	}
	sharedtest.AppendPut(t, owner, &head, "b")
}

// defragmentWithoutErrorRows: with max_error_count=0, OPTIMIZE reports a failure only as its status.
func defragmentWithoutErrorRows(t *testing.T, log eventlog.Log) {
	t.Helper()
	execSQL(t, "SET GLOBAL max_error_count = 0")
	defer execSQL(t, "SET GLOBAL max_error_count = DEFAULT")
	db, err := sql.Open("mysql", server.DSN(database(t.Name())))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.Exec("LOCK TABLES keelson_log READ"); err != nil {
		t.Fatal(err)
	}
	if err := log.Defragment(t.Context(), eventlog.Erase); !errors.Is(err, mysql.ErrUnavailable) {
		t.Errorf("while the table is locked: %v", err)
	}
}

// globalStatus returns a counter of the server.
func globalStatus(t *testing.T, name string) (n int) {
	t.Helper()
	db, err := sql.Open("mysql", server.DSN(""))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := db.QueryRow("SHOW GLOBAL STATUS LIKE '"+name+"'").Scan(&name, &n); err != nil {
		t.Fatal(err)
	}
	return n
}
