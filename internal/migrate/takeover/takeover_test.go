package takeover

import (
	"context"
	"errors"
	"fmt"
	"io"
	neturl "net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/backup/copies"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/snapshot/kine"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/registry"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

var quiet = logrus.NewEntry(&logrus.Logger{Out: io.Discard, Formatter: new(logrus.TextFormatter)})

// keys is a source with one put of each key.
type keys []string

func (k keys) State() mvcc.State { return mvcc.State{Revision: int64(len(k) + 1)} }
func (keys) Close() error        { return nil }

func (k keys) Records(_ context.Context, fn func(*eventlog.Record) error) error {
	for i, key := range k {
		main := int64(i + 2)
		if err := fn(&eventlog.Record{Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: main}, CreateRevision: main, Version: 1, Key: []byte(key), Value: []byte{}}); err != nil {
			return err
		}
	}
	return nil
}

// subject is an endpoint. Each method stands for a new process.
type subject struct {
	t   *testing.T
	url string
}

func (s subject) with(fn func(Endpoint) error) error {
	e, err := Parse(s.url, Options{})
	testaid.Must(s.t, err)
	defer func() { testaid.Must(s.t, e.Close()) }()
	return fn(e)
}

func (s subject) handBack(opt Export) error {
	return s.with(func(e Endpoint) error {
		_, err := e.HandBack(s.t.Context(), quiet, opt)
		return err
	})
}

// take returns keelson's data after a start.
func (s subject) take() (place driver.Offline) {
	s.t.Helper()
	testaid.Must(s.t, s.with(func(e Endpoint) error {
		url, dir, err := e.Take(s.t.Context(), quiet, nil)
		if err != nil {
			return err
		}
		if place = registry.Directory(dir); dir == "" {
			place, err = registry.Place(url, "")
		}
		return errors.Join(err, e.Confirm(s.t.Context()))
	}))
	return place
}

// write stands for the writes of a keelson that has taken over.
func (s subject) write(k snapshot.Source) {
	target, err := s.take().Target(&driver.Config{Logger: quiet}, true)
	testaid.Must(s.t, err)
	_, err = snapshot.Copy(s.t.Context(), datalog.NewSink(target, datalog.Options{}), k, nil)
	testaid.Must(s.t, err)
}

func (s subject) list(src snapshot.Source, err error) string {
	s.t.Helper()
	testaid.Must(s.t, err)
	var names []string
	testaid.Must(s.t, src.Records(s.t.Context(), func(r *eventlog.Record) error {
		names = append(names, string(r.Key))
		return nil
	}))
	testaid.Must(s.t, src.Close())
	return strings.Join(names, " ")
}

func (s subject) keelsonHas(want string) {
	s.t.Helper()
	if got := s.list(s.take().Source(s.t.Context(), driver.SourceOptions{Logger: quiet})); got != want {
		s.t.Fatalf("keelson has %q, want %q", got, want)
	}
}

// kineHas accepts a table that kine cannot use if orNothing is set.
func (s subject) kineHas(want string, orNothing bool) {
	s.t.Helper()
	src, err := kine.OpenURL(s.t.Context(), s.url, kine.Options{WhileRunning: true})
	if orNothing && err != nil && strings.Contains(err.Error(), "stale") {
		return
	}
	if got := s.list(src, err); got != want {
		s.t.Fatalf("kine has %q, want %q", got, want)
	}
}

// TestRemainsOfKine: a purge names kine's data if it has the keys, and the advice leaves keelson able to start.
func TestRemainsOfKine(t *testing.T) {
	tier.Gate(t)
	for name, url := range map[string]func(*testing.T) string{
		"sqlite":   func(t *testing.T) string { return "sqlite://" + filepath.Join(t.TempDir(), "state[1].db") },
		"postgres": func(t *testing.T) string { return pgtest.ForTest(t, "fsync=off").URL("kine") },
		"mysql":    func(t *testing.T) string { return "mysql://" + mytest.ForTest(t).DSN("kine") },
	} {
		t.Run(name, func(t *testing.T) {
			s := subject{t, url(t)}
			testaid.Must(t, s.handBack(Export{Source: keys{"/of-kine"}}))
			s.keelsonHas("/of-kine")
			remains := func(key string) copies.Left {
				left := make(copies.Left)
				testaid.Must(t, s.with(func(e Endpoint) error {
					e.AddRemains(t.Context(), left, purge.List{{Ranges: pack.Ranges{{From: key, End: key + "\x00"}}}})
					return nil
				}))
				return left
			}
			left := remains("/of-kine")
			if other := remains("/later"); len(left) != 1 || len(other) != 0 {
				t.Fatalf("kine's key remains in %v, and a later one in %v", left, other)
			}
			testaid.Must(t, s.with(func(e Endpoint) error {
				if f, ok := e.(*file); ok {
					return os.Remove(f.path + keptSuffix)
				}
				c, err := e.(shared).server.connect(t.Context(), false)
				testaid.Must(t, err)
				return errors.Join(c.change(t.Context(), "TRUNCATE TABLE kine"), c.db.Close())
			}))
			s.keelsonHas("/of-kine")
			if left := remains("/of-kine"); len(left) != 0 {
				t.Errorf("after the advice: %v", left)
			}
			testaid.Must(t, s.handBack(Export{}))
			s.kineHas("/of-kine", false)
		})
	}
}

// crashes runs fn, and reports whether it has reached its nth step. A panic ends it there, so
// only connections and files are closed.
func crashes(n int, fn func()) (crashed bool) {
	afterStep = func() {
		if n--; n == 0 {
			crashed = true
			panic("crash")
		}
	}
	defer func() {
		if afterStep = func() {}; crashed {
			_ = recover()
		}
	}()
	fn()
	return false
}

// TestCrashAtEachStep: after a crash, both a start and an export continue with the current data,
// and kine never sees stale data.
func TestCrashAtEachStep(t *testing.T) {
	tier.Gate(t)
	for name, start := range map[string]func(*testing.T) func(database string) string{
		"sqlite": func(t *testing.T) func(string) string {
			dir := t.TempDir()
			return func(name string) string { return "sqlite://" + filepath.Join(dir, name) }
		},
		"postgres": func(t *testing.T) func(string) string {
			server := pgtest.ForTest(t, "fsync=off")
			return func(name string) string { return server.URL(name) }
		},
		"mysql": func(t *testing.T) func(string) string {
			server := mytest.ForTest(t)
			return func(name string) string { return "mysql://" + server.DSN(name) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			url := start(t)
			for n, crashed := 1, true; crashed; n++ {
				s := subject{t, url(fmt.Sprint("new", n))}
				crashed = crashes(n, func() { s.take() })
				s.keelsonHas("")
			}
			s := subject{t, url("old")}
			for n, crashed := 1, true; crashed; n++ {
				crashed = false
				for _, forward := range []bool{true, false} {
					resume := func(want string) {
						s.kineHas(want, true)
						if !forward {
							testaid.Must(t, s.handBack(Export{}))
							s.kineHas(want, false)
						}
						s.keelsonHas(want)
					}
					testaid.Must(t, s.handBack(Export{Source: keys{"of-kine"}, Force: true}))
					crashed = crashes(n, func() { s.take() }) || crashed
					resume("of-kine")
					s.write(keys{"of-kine", "of-keelson"})
					crashed = crashes(n, func() { testaid.Must(t, s.handBack(Export{})) }) || crashed
					resume("of-kine of-keelson")
				}
			}
		})
	}
}

// TestStartDuringExport: of a start and an export that overlap, at most one succeeds.
func TestStartDuringExport(t *testing.T) {
	tier.Full(t)
	s := subject{t, pgtest.ForTest(t, "fsync=off").URL("kine")}
	s.write(keys{"a"})
	testaid.Must(t, s.with(func(e Endpoint) error {
		_, _, err := e.Take(t.Context(), quiet, nil)
		testaid.Must(t, s.handBack(Export{}))
		if e.Confirm(t.Context()) == nil {
			t.Error("keelson serves after the export")
		}
		return err
	}))
	s.take()
	afterStep = func() { // the rows are written
		afterStep = func() { // and marked as current
			afterStep = func() {}
			s.take()
		}
	}
	if s.handBack(Export{}) == nil {
		t.Error("the export succeeds after keelson has started")
	}
	if _, err := kine.OpenURL(t.Context(), s.url, kine.Options{WhileRunning: true}); err == nil {
		t.Error("kine can use its table")
	}
	s.keelsonHas("a")
}

// TestOutsiders: the statements of k0s backup and of vcluster's restore fail after the takeover.
func TestOutsiders(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	s := subject{t, "sqlite://" + path}
	testaid.Must(t, s.handBack(Export{Source: keys{"a"}}))
	for _, works := range []bool{true, false} {
		table, err := openTable(path)
		testaid.Must(t, err)
		_, backup := table.db.Exec("VACUUM INTO ?", filepath.Join(t.TempDir(), "backup"))
		restore := table.db.QueryRow("SELECT seq FROM SQLITE_SEQUENCE WHERE name = 'kine'").Scan(new(int64))
		if (backup == nil) != works || (restore == nil) != works {
			t.Errorf("should work: %v; backup: %v; restore: %v", works, backup, restore)
		}
		testaid.Must(t, table.db.Close())
		s.keelsonHas("a")
	}
}

// TestRefusedKeepsKine: kine's table stays usable if the takeover or an export is refused.
func TestRefusedKeepsKine(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := mytest.ForTest(t)
	s := subject{t, "mysql://" + server.DSN("kine")}
	testaid.Must(t, s.handBack(Export{Source: keys{"a"}}))
	for _, key := range []string{"ü", "\xff", "\x00", strings.Repeat("x", 631), apiCompactKey} {
		if err := s.handBack(Export{Source: keys{key}, Force: true}); !errors.Is(err, ErrRefused) {
			t.Errorf("%q: %v", key, err)
		}
		s.kineHas("a", false)
	}
	for _, twin := range []string{"b", "B "} {
		err := s.handBack(Export{Source: keys{twin, "c", "B"}, Force: true})
		if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), fmt.Sprintf(`"B" and %q`, twin)) {
			t.Errorf("%q: %v", twin, err)
		}
		s.kineHas("a", false)
	}
	testaid.Must(t, s.with(func(e Endpoint) error {
		c, err := e.(shared).server.connect(t.Context(), false)
		testaid.Must(t, err)
		_, err = c.db.Exec("ALTER TABLE kine ADD compressed int")
		testaid.Must(t, err)
		if _, _, err := e.Take(t.Context(), quiet, nil); !errors.Is(err, snapshot.ErrInvalid) {
			t.Errorf("a table of a newer kine: %v", err)
		}
		if state, err := c.table.state(t.Context()); state != open {
			t.Errorf("the table is in state %d: %v", state, err)
		}
		return c.db.Close()
	}))
}

// exec runs a statement in the database of a server.
func (s subject) exec(statement string) {
	s.t.Helper()
	testaid.Must(s.t, s.with(func(e Endpoint) error {
		c, err := e.(shared).server.connect(s.t.Context(), true)
		testaid.Must(s.t, err)
		return execOnce(s.t.Context(), c.db, statement)
	}))
}

// TestTableLostAfterExport: keelson's data is then the last copy. It is neither erased nor
// used without --force.
func TestTableLostAfterExport(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, url := range []string{pgtest.ForTest(t, "fsync=off").URL("kine"), "mysql://" + mytest.ForTest(t).DSN("kine")} {
		s := subject{t, url}
		s.write(keys{"a"})
		for _, statement := range []string{"DROP TABLE kine", "DELETE FROM kine"} {
			testaid.Must(t, s.handBack(Export{}))
			s.exec(statement)
			start := s.with(func(e Endpoint) error {
				_, _, err := e.Take(t.Context(), quiet, nil)
				return err
			})
			if export := s.handBack(Export{}); !errors.Is(start, ErrRefused) || !errors.Is(export, ErrRefused) {
				t.Fatalf("after %s: start: %v; export: %v", statement, start, export)
			}
			testaid.Must(t, s.handBack(Export{Force: true}))
			s.kineHas("a", false)
			s.keelsonHas("a")
		}
	}
}

// TestUserNamedKeelson: other users find the schema of this one.
func TestUserNamedKeelson(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := subject{t, pgtest.ForTest(t, "fsync=off").URL("kine")} // its user is keelson
	s.write(keys{"a"})
	s.exec("CREATE ROLE admin LOGIN SUPERUSER PASSWORD 'secret'")
	u, err := neturl.Parse(s.url)
	testaid.Must(t, err)
	u.User = neturl.UserPassword("admin", "secret")
	testaid.Must(t, subject{t, u.String()}.handBack(Export{}))
	s.kineHas("a", false)
}
