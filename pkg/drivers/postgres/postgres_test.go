package postgres_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/logtest"
	"github.com/keelson-io/keelson/internal/testaid/launch"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// server is the PostgreSQL server that all tests of the package share. If it is nil,
// absent says why.
var (
	server *pgtest.Server
	absent error
)

func TestMain(m *testing.M) {
	flag.Parse()
	if flag.Lookup("rapid.checks").Value.String() == "100" {
		// Each check makes its own schema. The default of 100 checks takes a minute.
		_ = flag.Set("rapid.checks", "25")
	}
	sharedtest.Main(m, func() (func() error, error) {
		if server, absent = pgtest.New(); errors.Is(absent, launch.ErrNotInstalled) {
			return nil, nil
		}
		return server.Close, absent
	})
}

var suite = sharedtest.Suite[*postgres.Log]{
	Server: faults{},
	Open: func(url string, timeout time.Duration, logger *logrus.Entry) (*postgres.Log, error) {
		return postgres.Open(context.Background(), postgres.Options{URL: url, Timeout: timeout, Logger: logger})
	},
	URL:            url,
	ErrUnavailable: postgres.ErrUnavailable, ErrLost: postgres.ErrLost, ErrNotLessor: postgres.ErrNotLessor,
	Terminated: "57P01", Finishes: true,
}

func TestShared(t *testing.T) { suite.Run(t) }

func BenchmarkAppend(b *testing.B) { suite.BenchmarkAppend(b) }

func BenchmarkRead(b *testing.B) { suite.BenchmarkRead(b) }

// url returns the URL of the database with a schema for the test called name.
func url(t testing.TB, name string, params ...string) string {
	t.Helper()
	if server == nil {
		tier.NoDatabase(t, absent)
	}
	s := schema(name)
	if _, known := schemas.LoadOrStore(s, true); !known {
		t.Cleanup(func() {
			schemas.Delete(s)
			// A test that has failed may have left a transaction open. A statement of a closed
			// log may also still run on the server, and lock the tables in another order.
			drop := "DROP SCHEMA IF EXISTS " + s + " CASCADE;"
			execSQL(t, "SET lock_timeout = '30s'; DO $$ BEGIN "+drop+" EXCEPTION WHEN deadlock_detected THEN "+drop+" END $$")
		})
	}
	return server.URL("postgres", append(params, "schema="+s)...)
}

// schemas has the schemas in use. The test that calls url first drops the schema.
var schemas sync.Map

func schema(name string) string { return fmt.Sprintf("t_%x", sha256.Sum256([]byte(name)))[:30] }

// execSQL runs SQL as an administrator with a shell would.
func execSQL(t testing.TB, sql string, args ...any) {
	t.Helper()
	c, err := pgx.Connect(context.Background(), server.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	if _, err := c.Exec(context.Background(), sql, args...); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

func harness(params ...string) logtest.Harness {
	return logtest.Harness{
		Open: func(t testing.TB, dir string) eventlog.Log { return suite.OpenLog(t, dir, params...) },
		FailAppend: func(_ testing.TB, log eventlog.Log, persisted bool) {
			log.(*postgres.Log).FailAppend(persisted)
		},
		Corrupt: func(t testing.TB, dir string, seq int64) {
			execSQL(t, "UPDATE "+schema(dir)+".log SET value = set_byte(value, 3, get_byte(value, 3) # 16) WHERE seq = $1", seq)
		},
		Shared: true,
	}
}

func TestLog(t *testing.T) {
	t.Parallel() // most of these tests wait for the server, and do not disturb others
	logtest.Run(t, harness())
}
