package mysql_test

import (
	"database/sql"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
)

// TestSnapshotDuringFirstStart: a snapshot that lacks only the head's row is not taken for an interrupted restore.
func TestSnapshotDuringFirstStart(t *testing.T) {
	url(t, t.Name()) // drops the database afterwards
	execSQL(t, "CREATE DATABASE "+database(t.Name()))
	db, err := sql.Open("mysql", server.DSN(database(t.Name())))
	testaid.Must(t, err)
	defer db.Close()
	reader, err := db.Conn(t.Context())
	testaid.Must(t, err)
	defer reader.Close()
	for i, step := range mysql.FirstSteps {
		_, err := db.Exec(step)
		if i == 0 && err == nil {
			_, err = reader.ExecContext(t.Context(), "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY")
		}
		testaid.Must(t, err)
	}
	testaid.Must(t, mysql.CheckUnused(t.Context(), reader))
}
