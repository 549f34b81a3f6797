package takeover

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

func TestEncodedPath(t *testing.T) {
	for existing, want := range map[string]string{
		"":                                     "/a%20b/state.db",
		"a b/":                                 "/a b/state.db",
		"a b/,a%20b/":                          "/a%20b/state.db",
		"a b/state.db,a%20b/":                  "/a b/state.db",
		"a b/,a%20b/state.db":                  "/a%20b/state.db",
		"a b/state.db,a%20b/state.db":          "move the unused one away",
		"a b/state.db,a%20b/state.db.keelson/": "/a%20b/state.db",
		"a b/state.db.keelson/,a%20b/state.db": "/a b/state.db",
	} {
		dir := t.TempDir()
		for name := range strings.SplitSeq(existing, ",") {
			parent, base := filepath.Split(dir + "/" + name)
			testaid.Must(t, os.MkdirAll(parent, 0o700))
			if base != "" {
				testaid.Must(t, os.WriteFile(parent+base, nil, 0o600))
			}
		}
		if got := describe(Parse("sqlite://"+dir+"/a%20b/state.db", Options{})); !strings.HasSuffix(got, want) {
			t.Errorf("with %q: got %q, want %q", existing, got, want)
		}
	}
}

// TestEncodedPassword: the takeover and the way back work with a password as kine 0.17 or 0.18 needs it.
func TestEncodedPassword(t *testing.T) {
	tier.Gate(t)
	for name, start := range map[string]func(*testing.T) (s subject, setPassword, old, current string){
		"postgres": func(t *testing.T) (subject, string, string, string) {
			s := subject{t, pgtest.ForTest(t, "fsync=off").URL("kine")}
			return s, "ALTER ROLE CURRENT_USER PASSWORD '1/%41@'", "1%2F%2541%40", "1%252F%252541%2540"
		},
		"mysql": func(t *testing.T) (subject, string, string, string) {
			s := subject{t, "mysql://" + mytest.ForTest(t).DSN("kine")}
			return s, "SET PASSWORD = PASSWORD('1/%41@')", "1/%41@", "1%2F%2541%40"
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, setPassword, old, current := start(t)
			s.exec(setPassword)
			scheme, login, _ := strings.Cut(s.url, "://")
			user, _, _ := strings.Cut(login, ":")
			place := s.url[strings.LastIndexByte(s.url, '@'):]
			with := func(password, database string) subject {
				return subject{t, scheme + "://" + user + ":" + password + strings.Replace(place, "/kine", database, 1)}
			}
			for database, password := range map[string]string{"/old": old, "/current": current} {
				s := with(password, database)
				s.write(keys{"a"})
				s.keelsonHas("a")
				testaid.Must(t, s.handBack(Export{}))
				s.kineHas("a", false)
			}
			err := with("hunter2%2540", "/old").handBack(Export{})
			if err == nil || strings.Contains(err.Error(), "hunter2") || strings.Contains(err.Error(), "percent-decoded") {
				t.Errorf("with a wrong password: %v", err)
			}
		})
	}
}
