package harness

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/launch"
)

// database is a database that several keelsons can share.
type database interface {
	create() error
	close() error
	URL(name string, params ...string) string // of one keelson's data
}

// shared is the database that the tests of a process share.
var shared struct {
	mu sync.Mutex
	// Guarded by mu.
	main     bool // Main ends it
	database database
	err      error // the error of its start
	places   int
}

// Main runs the tests of a package, and then ends the database that they have shared.
// Every package that starts a keelson calls it from its TestMain.
func Main(m *testing.M) {
	shared.mu.Lock()
	shared.main = true
	shared.mu.Unlock()
	code := m.Run()
	shared.mu.Lock()
	defer shared.mu.Unlock()
	if shared.database != nil {
		if err := shared.database.close(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// DatastoreArgs returns the flags for the place of a new keelson's data. It depends on
// KEELSON_TEST_DATASTORE: by default SQLite in the data directory, which needs no flags;
// else memory, or a new place in a PostgreSQL or MariaDB server that the tests of this
// process share. PostgreSQL is 2 ms away, behind PgBouncer.
// With "cluster" it is also SQLite: see inCluster.
func DatastoreArgs(t testing.TB) []string {
	t.Helper()
	switch name := os.Getenv("KEELSON_TEST_DATASTORE"); name {
	case "", "sqlite", "cluster":
		return nil
	case "memory":
		return []string{"--datastore", "memory"}
	case "postgres":
		return newPlace(t, func() (database, error) {
			p, err := newPostgres(nil)
			return &managed{Postgres: p}, err
		})
	case "mysql":
		return newPlace(t, func() (database, error) { return newMySQL() })
	default:
		t.Fatalf("KEELSON_TEST_DATASTORE=%q: it is sqlite, memory, postgres, mysql or cluster", name)
		return nil
	}
}

// newPlace returns the flags for a new place in the shared database. The first call
// starts the database.
func newPlace(t testing.TB, open func() (database, error)) []string {
	t.Helper()
	shared.mu.Lock()
	defer shared.mu.Unlock()
	if !shared.main {
		t.Fatal("harness.Main was not called: its TestMain is missing")
	}
	if shared.database == nil && shared.err == nil {
		shared.database, shared.err = createDatabase(open)
	}
	if shared.err != nil {
		t.Fatal(shared.err)
	}
	shared.places++
	return []string{"--datastore", shared.database.URL(fmt.Sprintf("test_%d", shared.places))}
}

func createDatabase(open func() (database, error)) (database, error) {
	d, err := open()
	if err != nil {
		return nil, err
	}
	if err := d.create(); err != nil {
		return nil, errors.Join(err, d.close())
	}
	return d, nil
}

// endWith ties a database server to a test: its crash fails the test, and end runs after the test.
func endWith(t testing.TB, s *launch.Server, end func() error) {
	s.OnCrash(launch.FailTest(t))
	t.Cleanup(func() {
		if t.Failed() && s.Process() != nil {
			t.Logf("end of the log of %s:\n%s", s.Process().Cmd.Path, launch.Tail(s.LogFile(), 25))
		}
		if err := end(); err != nil {
			t.Error(err)
		}
	})
}

// queryRows passes sql to a database's client program, and returns the lines that it prints.
func queryRows(client *exec.Cmd, sql string) ([]string, error) {
	var stdout, stderr bytes.Buffer
	client.Stdin, client.Stdout, client.Stderr = strings.NewReader(sql), &stdout, &stderr
	if err := client.Run(); err != nil {
		return nil, fmt.Errorf("%s: %w: %s", client.Path, err, &stderr)
	}
	out := strings.TrimSuffix(stdout.String(), "\n")
	if out == "" {
		return nil, nil
	}
	return strings.Split(out, "\n"), nil
}
