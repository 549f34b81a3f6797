package mysql_test

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/logtest"
	"github.com/keelson-io/keelson/internal/testaid/launch"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
)

// server is the MariaDB server that all tests of the package share. If it is nil, absent
// says why.
var (
	server *mytest.Server
	absent error
)

func TestMain(m *testing.M) {
	flag.Parse()
	if flag.Lookup("rapid.checks").Value.String() == "100" {
		// Each check makes its own database. The default of 100 checks takes a minute.
		_ = flag.Set("rapid.checks", "25")
	}
	sharedtest.Main(m, func() (func() error, error) {
		if server, absent = mytest.New(); errors.Is(absent, launch.ErrNotInstalled) {
			return nil, nil
		}
		return server.Close, absent
	})
}

var suite = sharedtest.Suite[*mysql.Log]{
	Server: faults{},
	Open: func(url string, timeout time.Duration, logger *logrus.Entry) (*mysql.Log, error) {
		return mysql.Open(context.Background(), mysql.Options{URL: url, Timeout: timeout, Logger: logger})
	},
	URL:            url,
	ErrUnavailable: mysql.ErrUnavailable, ErrLost: mysql.ErrLost, ErrNotLessor: mysql.ErrNotLessor,
}

func TestShared(t *testing.T) { suite.Run(t) }

func BenchmarkAppend(b *testing.B) { suite.BenchmarkAppend(b) }

func BenchmarkRead(b *testing.B) { suite.BenchmarkRead(b) }

// url returns the URL of a database for the test called name.
func url(t testing.TB, name string, params ...string) string {
	t.Helper()
	if server == nil {
		tier.NoDatabase(t, absent)
	}
	d := database(name)
	if _, known := databases.LoadOrStore(d, true); !known {
		t.Cleanup(func() {
			databases.Delete(d)
			execSQL(t, "DROP DATABASE IF EXISTS "+d)
		})
	}
	return server.URL(d, params...)
}

// databases has the databases in use. The test that calls url first drops the database.
var databases sync.Map

func database(name string) string { return fmt.Sprintf("t_%x", sha256.Sum256([]byte(name)))[:30] }

// execSQL runs SQL as an administrator with a shell would.
func execSQL(t testing.TB, statement string, args ...any) {
	t.Helper()
	db, err := sql.Open("mysql", server.DSN(""))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.Exec(statement, args...); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
}

func harness(params ...string) logtest.Harness {
	return logtest.Harness{
		Open: func(t testing.TB, dir string) eventlog.Log { return suite.OpenLog(t, dir, params...) },
		FailAppend: func(_ testing.TB, log eventlog.Log, persisted bool) {
			log.(*mysql.Log).FailAppend(persisted)
		},
		Corrupt: func(t testing.TB, dir string, seq int64) {
			execSQL(t, "UPDATE "+database(dir)+".keelson_log SET value = INSERT(value, 4, 1, CHAR(ASCII(SUBSTR(value, 4, 1)) ^ 16)) WHERE seq = ?", seq)
		},
		Shared: true,
	}
}

func TestLog(t *testing.T) {
	tier.Full(t)
	t.Parallel() // most of these tests wait for the server, and do not disturb others
	logtest.Run(t, harness())
}
