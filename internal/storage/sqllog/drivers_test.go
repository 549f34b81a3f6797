package sqllog_test

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/launch"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// database is a running server with its driver. In its statements, NAME stands for the name
// of the test's schema and user.
type database struct {
	name    string
	admin   *sql.DB
	logFile string
	pg      *pgtest.Server           // nil for MySQL
	url     func(name string) string // as the administrator
	open    func(url string, logger *logrus.Entry) (eventlog.Log, error)

	errNewer      error
	passwordFiles map[string]string // the file's format, by URL parameter
	loginFailure  string            // in logFile

	createUser, setPassword, grantAll, grantRows, setNewer string
	sessions, kill                                         string
}

// The servers start with the first test that needs them.
var (
	databases = map[string]func() (*database, error){"postgres": sync.OnceValues(startPostgres), "mysql": sync.OnceValues(startMySQL)}
	stops     = make(chan func() error, 2)
	names     atomic.Int64
)

func TestMain(m *testing.M) {
	sharedtest.Main(m, func() (func() error, error) {
		return func() (err error) {
			close(stops)
			for stop := range stops {
				err = errors.Join(err, stop())
			}
			return err
		}, nil
	})
}

func startPostgres() (*database, error) {
	s, err := pgtest.New()
	if err != nil {
		return nil, err
	}
	stops <- s.Close
	admin, err := sql.Open("pgx", s.URL("postgres"))
	return &database{
		admin: admin, logFile: s.LogFile(), errNewer: postgres.ErrNewer, pg: s,
		url: func(name string) string { return s.URL("postgres", "schema="+name) },
		open: func(url string, logger *logrus.Entry) (eventlog.Log, error) {
			return postgres.Open(context.Background(), postgres.Options{URL: url, Timeout: time.Minute, Logger: logger})
		},
		passwordFiles: map[string]string{"password_file": "%s\n", "passfile": "*:*:*:*:%s\n"},
		loginFailure:  `password authentication failed for user "NAME"`,
		createUser:    "CREATE ROLE NAME LOGIN PASSWORD 'first'",
		setPassword:   "ALTER ROLE NAME PASSWORD 'second'",
		grantAll:      "GRANT CREATE ON DATABASE postgres TO NAME",
		grantRows:     "GRANT USAGE ON SCHEMA NAME TO NAME; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA NAME TO NAME",
		setNewer:      "UPDATE NAME.version SET version = 99",
		sessions:      "SELECT pid FROM pg_stat_activity WHERE usename = 'NAME'",
		kill:          "SELECT pg_terminate_backend(%d)",
	}, err
}

func startMySQL() (*database, error) {
	s, err := mytest.New("loose-log-error-verbosity=3")
	if err != nil {
		return nil, err
	}
	stops <- s.Close
	admin, err := sql.Open("mysql", s.DSN(""))
	return &database{
		admin: admin, logFile: s.LogFile(), errNewer: mysql.ErrNewer,
		url: func(name string) string { return s.URL(name) },
		open: func(url string, logger *logrus.Entry) (eventlog.Log, error) {
			return mysql.Open(context.Background(), mysql.Options{URL: url, Timeout: time.Minute, Logger: logger})
		},
		passwordFiles: map[string]string{"password-file": "%s\n"},
		loginFailure:  "Access denied for user 'NAME'",
		createUser:    "CREATE USER NAME IDENTIFIED BY 'first'",
		setPassword:   "ALTER USER NAME IDENTIFIED BY 'second'",
		grantAll:      "GRANT ALL ON NAME.* TO NAME",
		grantRows:     "GRANT SELECT, INSERT, UPDATE, DELETE ON NAME.* TO NAME",
		setNewer:      "UPDATE NAME.keelson_version SET version = 99",
		sessions:      "SELECT id FROM information_schema.processlist WHERE user = 'NAME' AND command IN ('Sleep', 'Query', 'Prepare', 'Execute')",
		kill:          "KILL %d",
	}, err
}

// eachDatabase runs test on every kind of database.
func eachDatabase(t *testing.T, test func(*testing.T, database)) {
	for kind := range databases {
		t.Run(kind, func(t *testing.T) { test(t, sharedServer(t, kind).fresh()) })
	}
}

// fresh returns d with an unused name.
func (d database) fresh() database {
	d.name = fmt.Sprint("test", names.Add(1))
	return d
}

func (d database) expand(text string) string { return strings.ReplaceAll(text, "NAME", d.name) }

func (d database) exec(t *testing.T, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		_, err := d.admin.Exec(d.expand(statement))
		testaid.Must(t, err)
	}
}

// as returns the URL for another login.
func (d database) as(login string) string {
	return strings.Replace(d.url(d.name), pgtest.User+":"+pgtest.Password+"@", d.expand(login)+"@", 1)
}

// load opens and loads a log until the end of the test.
func (d database) load(t *testing.T, url string, logger *logrus.Entry) eventlog.Log {
	t.Helper()
	log, err := d.open(url, logger)
	testaid.Must(t, err)
	t.Cleanup(func() { _ = log.Close() })
	sharedtest.Load(t, log)
	return log
}

// sessionIDs returns the sessions of the test's user that have logged in.
func (d database) sessionIDs(t *testing.T) (ids []int) {
	t.Helper()
	rows, err := d.admin.Query(d.expand(d.sessions))
	testaid.Must(t, err)
	defer rows.Close()
	for rows.Next() {
		var id int
		testaid.Must(t, rows.Scan(&id))
		ids = append(ids, id)
	}
	testaid.Must(t, rows.Err())
	return ids
}

// disconnect ends the sessions that the test's user has now.
func (d database) disconnect(t *testing.T) {
	t.Helper()
	for _, id := range d.sessionIDs(t) {
		_, _ = d.admin.Exec(fmt.Sprintf(d.kill, id)) // it may have ended already
	}
}

// TestRenewedPassword: a password changes in the database, and shortly later in its file.
// The next connection uses the new one, and no request fails meanwhile.
func TestRenewedPassword(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		for param, format := range d.passwordFiles {
			t.Run(param, func(t *testing.T) { testRenewedPassword(t, d.fresh(), param, format) })
		}
	})
}

func testRenewedPassword(t *testing.T, d database, param, format string) {
	file := filepath.Join(t.TempDir(), "password")
	write := func(password string) { // atomically, as with mounted secrets
		testaid.Must(t, os.WriteFile(file+".new", fmt.Appendf(nil, format, password), 0o600))
		testaid.Must(t, os.Rename(file+".new", file))
	}
	d.exec(t, d.createUser, d.grantAll)
	write("first")
	logger, logged := logrustest.NewNullLogger()
	log := d.load(t, d.as("NAME")+"&"+param+"="+file, logrus.NewEntry(logger))
	sharedtest.AppendPut(t, log, &eventlog.Head{}, "a")

	// untilReconnected cuts connections and reads until a new connection has had its effect.
	untilReconnected := func(effect func() bool, then func()) {
		t.Helper()
		done := make(chan error, 1)
		done <- nil
		for deadline := time.Now().Add(time.Minute); !effect(); {
			select {
			case err := <-done:
				testaid.Must(t, err)
				if effect() { // before its connection is cut
					then()
					return
				}
				d.disconnect(t)
				go func() {
					_, err := log.Head(context.Background())
					done <- err
				}()
			case <-time.After(5 * time.Millisecond):
			}
			if time.Now().After(deadline) {
				t.Fatal("the log has not reconnected")
			}
		}
		then()
		testaid.Must(t, <-done)
	}
	d.exec(t, d.setPassword)
	untilReconnected(func() bool {
		text, err := os.ReadFile(d.logFile)
		testaid.Must(t, err)
		return bytes.Contains(text, []byte(d.expand(d.loginFailure)))
	}, func() { write("second") })
	if param == "passfile" { // it is optional, so its removal is no error
		return
	}
	// A connection that was logging in may have survived. Only a new one has read the file.
	old := d.sessionIDs(t)
	untilReconnected(func() bool {
		return slices.ContainsFunc(d.sessionIDs(t), func(id int) bool { return !slices.Contains(old, id) })
	}, func() {})
	testaid.Must(t, os.Remove(file))
	untilReconnected(func() bool {
		return slices.ContainsFunc(logged.AllEntries(), func(e *logrus.Entry) bool { return strings.HasPrefix(e.Message, "cannot read the files") })
	}, func() {})
}

// TestRights: a user who may only read and write rows can run keelson once the tables exist.
func TestRights(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		d.load(t, d.url(d.name), sharedtest.Quiet())
		d.exec(t, d.createUser, d.grantRows)
		log := d.load(t, d.as("NAME:first"), sharedtest.Quiet())
		sharedtest.AppendPut(t, log, &eventlog.Head{}, "a")
		if size := log.Size(); size.Total == 0 {
			t.Errorf("Size: %+v", size)
		}
		if _, err := d.open(d.fresh().as(d.name+":first"), sharedtest.Quiet()); err == nil || strings.Contains(err.Error(), "first") {
			t.Errorf("tables that the user may not create: %v, want an error without the password", err)
		}
	})
}

// TestRefused: Open refuses a wrong password without showing it, and a newer schema.
func TestRefused(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		if _, err := d.open(d.as(pgtest.User+":secret"), sharedtest.Quiet()); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("a wrong password: %v, want an error without it", err)
		}
		d.load(t, d.url(d.name), sharedtest.Quiet())
		d.exec(t, d.setNewer)
		if _, err := d.open(d.url(d.name), sharedtest.Quiet()); !errors.Is(err, d.errNewer) || strings.Contains(err.Error(), pgtest.Password) {
			t.Errorf("a newer schema: %v", err)
		}
	})
}

// TestFirstStarts: instances that start together on an empty database all start.
func TestFirstStarts(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		var starts sync.WaitGroup
		for range 3 {
			starts.Go(func() {
				log, err := d.open(d.url(d.name), sharedtest.Quiet())
				if err == nil {
					err = log.Close()
				}
				if err != nil {
					t.Error(err)
				}
			})
		}
		starts.Wait()
		sharedtest.AppendPut(t, d.load(t, d.url(d.name), sharedtest.Quiet()), &eventlog.Head{}, "a")
	})
}

// sharedServer returns the server of one of the databases. It skips the test if that is not installed.
func sharedServer(t *testing.T, name string) *database {
	t.Helper()
	d, err := databases[name]()
	if errors.Is(err, launch.ErrNotInstalled) {
		tier.NoDatabase(t, err)
	}
	testaid.Must(t, err)
	return d
}
