package takeover

import (
	"errors"
	neturl "net/url"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/registry"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	pgdriver "github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestKineURLAsDatastore: with kine's URL, a plain start or restore does not silently use
// another schema than keelson kine, or hide kine's table.
func TestKineURLAsDatastore(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := subject{t, pgtest.ForTest(t, "fsync=off").URL("kine")} // its user is keelson
	s.write(keys{"a"})
	var said strings.Builder
	log := logrus.NewEntry(&logrus.Logger{Out: &said, Formatter: new(logrus.TextFormatter), Level: logrus.WarnLevel})
	start := func(url string) error {
		l, err := pgdriver.Open(t.Context(), pgdriver.Options{URL: url, Logger: log})
		if err != nil {
			return err
		}
		return l.Close()
	}
	restore := func(url string) error {
		im, err := pgdriver.NewImporter(t.Context(), pgdriver.ImportOptions{URL: url, Replace: true, Logger: log})
		if err != nil {
			return err
		}
		return im.Abort()
	}
	const want = "keelson kine stores this database's data in the schema keelson_public: add schema=keelson_public to the URL"
	for name, use := range map[string]func(string) error{"start": start, "restore": restore} {
		if err := use(s.url); err == nil || !strings.Contains(err.Error(), want) || errors.Is(err, pgdriver.ErrUnavailable) {
			t.Fatalf("%s: got %v, want %s", name, err, want)
		}
		testaid.Must(t, use(s.url+"&schema=keelson_public"))
	}

	testaid.Must(t, s.handBack(Export{}))
	testaid.Must(t, start(s.url+"&schema=keelson"))
	if !strings.Contains(said.String(), "add search_path=public to kine's URL") {
		t.Errorf("no warning: %s", &said)
	}
	subject{t, s.url + "&search_path=public"}.kineHas("a", false)
}

// TestHiddenTable: a schema with the name of kine's user hides public.kine, even if another user
// exports, or kine has created a second table there.
func TestHiddenTable(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := subject{t, pgtest.ForTest(t, "fsync=off").URL("kine")} // its user is keelson
	s.write(keys{"a"})
	s.exec("CREATE ROLE admin LOGIN SUPERUSER PASSWORD 'secret'; CREATE SCHEMA keelson")
	u, err := neturl.Parse(s.url)
	testaid.Must(t, err)
	u.User = neturl.UserPassword("admin", "secret")
	for _, url := range []string{s.url, u.String()} {
		if err := (subject{t, url}).handBack(Export{}); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "search_path=public") {
			t.Errorf("export: %v", err)
		}
	}
	public := subject{t, s.url + "&search_path=public"}
	testaid.Must(t, public.handBack(Export{}))
	public.kineHas("a", false)

	public.exec("CREATE TABLE keelson.kine (LIKE public.kine)")
	var said strings.Builder
	log := logrus.NewEntry(&logrus.Logger{Out: &said, Formatter: new(logrus.TextFormatter), Level: logrus.WarnLevel})
	testaid.Must(t, s.with(func(e Endpoint) error {
		_, _, err := e.Take(t.Context(), log, nil)
		return err
	}))
	if !strings.Contains(said.String(), "hides the table public.kine") {
		t.Errorf("no warning: %s", &said)
	}
	public.keelsonHas("a")
}

// TestRestoreIntoNewDatabase: a restore that names no schema is not followed by an empty store,
// and both pieces of advice work.
func TestRestoreIntoNewDatabase(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := subject{t, pgtest.ForTest(t, "fsync=off").URL("kine")} // its user is keelson
	restore := func(url string) {
		place, err := registry.Place(url, "")
		testaid.Must(t, err)
		target, err := place.Target(&driver.Config{Logger: quiet}, false)
		testaid.Must(t, err)
		_, err = snapshot.Copy(t.Context(), datalog.NewSink(target, datalog.Options{}), keys{"a"}, nil)
		testaid.Must(t, err)
	}
	refuses := func(s subject, advice string) {
		err := s.with(func(e Endpoint) error {
			_, _, err := e.Take(t.Context(), quiet, nil)
			return err
		})
		if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), advice) {
			t.Fatalf("got %v, want a refusal with %q", err, advice)
		}
	}
	s.exec("CREATE SCHEMA other")
	restore(s.url)
	refuses(s, "restore it again with schema=keelson_keelson in the URL")
	restore(s.url + "&schema=keelson_keelson")
	s.keelsonHas("a")

	other := subject{t, s.url + "&search_path=other"}
	refuses(other, `CREATE SCHEMA "keelson_other"`)
	s.exec(`CREATE SCHEMA "keelson_other"`)
	other.keelsonHas("")
}

// TestRestoreWithSearchPath: a restore with kine's URL is told the schema that keelson kine serves.
func TestRestoreWithSearchPath(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := subject{t, pgtest.ForTest(t, "fsync=off").URL("kine")}
	s.exec("CREATE SCHEMA k3s")
	s.url += "&search_path=k3s"
	s.keelsonHas("")
	restore := func(url string) error {
		place, err := registry.Place(url, "")
		testaid.Must(t, err)
		target, err := place.Target(&driver.Config{Logger: quiet}, true)
		if err == nil {
			_, err = snapshot.Copy(t.Context(), datalog.NewSink(target, datalog.Options{}), keys{"a"}, nil)
		}
		return err
	}
	const want = "If keelson kine uses this URL, and kine's table is in a schema S other than public, add schema=keelson_S"
	if err := restore(s.url); !errors.Is(err, pgdriver.ErrURL) || !strings.Contains(err.Error(), want) {
		t.Fatalf("got %v, want %s", err, want)
	}
	testaid.Must(t, restore(s.url+"&schema=keelson_k3s"))
	s.keelsonHas("a")
}

// TestSearchPathOfServer: a search_path that is not in the URL does not lead to a neighbor's data either.
func TestSearchPathOfServer(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := pgtest.ForTest(t, "fsync=off")
	for _, c := range []struct{ name, setup, own string }{
		{"role", `CREATE SCHEMA b; ALTER ROLE b IN DATABASE role SET search_path = b`, "keelson_b"},
		{"db", `CREATE SCHEMA "b.1"; ALTER DATABASE db SET search_path = "b.1"`, "keelson_eecbcf4a"},
		{"dollar", `CREATE SCHEMA b`, "keelson_b"}, // "$user"
	} {
		t.Run(c.name, func(t *testing.T) {
			as := func(user string) subject {
				u, err := neturl.Parse(server.URL(c.name))
				testaid.Must(t, err)
				u.User = neturl.UserPassword(user, "secret")
				return subject{t, u.String()}
			}
			a, b := as("a"), as("b")
			admin := subject{t, server.URL(c.name) + "&search_path=public"}
			admin.run(`DO $$ BEGIN CREATE ROLE a LOGIN SUPERUSER PASSWORD 'secret'; CREATE ROLE b LOGIN SUPERUSER PASSWORD 'secret';
				EXCEPTION WHEN duplicate_object THEN END $$`, c.setup, `ALTER ROLE a SET search_path = public`, `SELECT 1`)
			b.write(keys{"b"})
			a.write(keys{"a"})
			testaid.Must(t, errors.Join(useEveryWay(t, a.url)...))
			testaid.Must(t, errors.Join(useEveryWay(t, b.url+"&schema="+c.own)...))
			testaid.Must(t, errors.Join(useEveryWay(t, b.url+"&schema=keelson")...))
			for _, then := range []string{"SELECT 1", "DROP SCHEMA " + c.own + " CASCADE"} {
				admin.exec(then)
				for i, err := range useEveryWay(t, b.url) {
					if !errors.Is(err, pgdriver.ErrURL) || !strings.Contains(err.Error(), "add schema="+c.own+" ") {
						t.Errorf("after %s, use %d: %v", then, i, err)
					}
				}
			}
		})
	}
}

// useEveryWay returns the errors of a restore's check, a restore, an export and a start. It changes no data.
func useEveryWay(t *testing.T, url string) []error {
	opt := pgdriver.ImportOptions{URL: url, Replace: true, Logger: quiet}
	im, restore := pgdriver.NewImporter(t.Context(), opt)
	if restore == nil {
		restore = im.Abort()
	}
	src, export := pgdriver.Place(url).Source(t.Context(), driver.SourceOptions{Logger: quiet})
	if export == nil {
		export = src.Close()
	}
	l, start := pgdriver.Open(t.Context(), pgdriver.Options{URL: url, Logger: quiet})
	if start == nil {
		start = l.Close()
	}
	return []error{pgdriver.CheckImport(t.Context(), opt), restore, export, start}
}

// TestSearchPathAdviceIsQuoted: the advice works for a schema with capital letters.
func TestSearchPathAdviceIsQuoted(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := subject{t, pgtest.ForTest(t, "fsync=off").URL("kine")}
	s.exec(`CREATE SCHEMA "Prod"`)
	advised := subject{t, s.url + "&search_path=%22Prod%22"}
	advised.write(keys{"a"})
	err := subject{t, s.url + "&search_path=public,%22Prod%22"}.handBack(Export{})
	if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "set search_path=%22Prod%22 in the endpoint") {
		t.Fatalf("got %v", err)
	}
	advised.keelsonHas("a")
}
