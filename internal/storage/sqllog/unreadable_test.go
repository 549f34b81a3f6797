package sqllog_test

import (
	"bytes"
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestDamagedSmallTables: a check reads the tables beside the log, and not just their indexes.
func TestDamagedSmallTables(t *testing.T) {
	t.Parallel()
	s := pgtest.ForTest(t)
	at := s.URL("postgres")
	log, err := postgres.Open(t.Context(), postgres.Options{URL: at, Logger: sharedtest.Quiet()})
	testaid.Must(t, err)
	testaid.Must(t, log.Close())
	db, err := sql.Open("pgx", at)
	testaid.Must(t, err)
	for _, statement := range []string{"INSERT INTO keelson.renewal VALUES (1, now(), false)", "VACUUM keelson.renewal"} {
		_, err := db.Exec(statement)
		testaid.Must(t, err)
	}
	tables := []string{"lessor", "renewal", "name"}
	paths := make([]string, len(tables))
	for i, table := range tables {
		testaid.Must(t, db.QueryRow("SELECT pg_relation_filepath('keelson."+table+"')").Scan(&paths[i]))
	}
	testaid.Must(t, errors.Join(db.Close(), s.Stop()))
	for _, path := range paths {
		testaid.Must(t, os.WriteFile(filepath.Join(s.Dir(), "data", path), bytes.Repeat([]byte{0xa5}, 8192), 0o600))
	}
	testaid.Must(t, s.Start())
	report, err := postgres.Place(at).Check(t.Context(), nil)
	testaid.Must(t, err)
	if len(report.Findings) != len(tables) {
		t.Errorf("findings %+v, notes %q", report.Findings, report.Notes)
	}
}

// TestUnreadableValues: an error that no retry can fix is logged and reported, although other calls work.
func TestUnreadableValues(t *testing.T) {
	t.Parallel()
	at := pgtest.ForTest(t).URL("postgres")
	logger, hook := test.NewNullLogger()
	log, err := postgres.Open(t.Context(), postgres.Options{URL: at, Logger: logrus.NewEntry(logger)})
	testaid.Must(t, err)
	defer log.Close()
	sharedtest.Load(t, log)
	sharedtest.AppendPut(t, log, &eventlog.Head{}, "a")
	db, err := sql.Open("pgx", at)
	testaid.Must(t, err)
	defer db.Close()
	_, err = db.Exec("ALTER TABLE keelson.log RENAME value TO other")
	testaid.Must(t, err)
	testaid.Must(t, log.Roster().ReadError())
	if _, err := log.Values(t.Context(), []int64{1}, nil); err == nil {
		t.Fatal("the read succeeded")
	}
	if !slices.ContainsFunc(hook.AllEntries(), func(e *logrus.Entry) bool { return e.Message == "cannot read values from the database" }) {
		t.Error("no warning about the read")
	}
	if err := log.Roster().ReadError(); err == nil || !strings.Contains(err.Error(), "42703") {
		t.Errorf("ReadError: %v", err)
	}
}

// TestWrongEncryptionKey: a table that MariaDB cannot decrypt is neither damaged nor sound.
func TestWrongEncryptionKey(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	dir, err := os.MkdirTemp("", "keelson-key-") // the server's user cannot enter t.TempDir
	testaid.Must(t, err)
	defer os.RemoveAll(dir)
	testaid.Must(t, os.Chmod(dir, 0o755))
	file := filepath.Join(dir, "key")
	setKey := func(digit string) {
		testaid.Must(t, os.WriteFile(file, []byte("1;"+strings.Repeat(digit, 64)+"\n"), 0o644))
	}
	setKey("a")
	s := mytest.ForTest(t, "plugin-load-add=file_key_management", "loose-file-key-management-filename="+file, "loose-innodb-buffer-pool-load-at-startup=OFF")
	if !s.IsMariaDB() {
		t.Skip("MySQL has no file_key_management")
	}
	load := func(table string) error {
		log, err := mysql.Open(t.Context(), mysql.Options{URL: s.URL(table), Logger: sharedtest.Quiet()})
		if err != nil {
			return err
		}
		_, err = log.Load(t.Context(), func(*eventlog.Record) error { return nil })
		return errors.Join(err, log.Close())
	}
	db, err := sql.Open("mysql", s.DSN(""))
	testaid.Must(t, err)
	defer db.Close()
	tables := []string{"keelson_log", "keelson_version", "keelson_reader"} // each in a database of that name
	for _, table := range tables {
		testaid.Must(t, load(table))
		_, err := db.Exec("ALTER TABLE " + table + "." + table + " ENCRYPTED=YES")
		testaid.Must(t, err)
	}
	restart := func(digit string) {
		testaid.Must(t, s.End(syscall.SIGTERM))
		setKey(digit)
		testaid.Must(t, s.Start())
	}
	restart("b")
	for _, table := range tables {
		_, checked := mysql.Place(s.URL(table)).Check(t.Context(), nil)
		for _, err := range []error{checked, load(table)} {
			if !errors.Is(err, mysql.ErrUnavailable) || !strings.Contains(err.Error(), "encryption key") || testaid.Says(t, err.Error(), "Please drop") {
				t.Errorf("%s: %v", table, err)
			}
		}
	}
	restart("a")
	for _, table := range tables {
		testaid.Must(t, load(table))
	}
}
