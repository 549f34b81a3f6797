package takeover

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// run runs statements in the endpoint's database, and returns the value that the last one selects.
func (s subject) run(statements ...string) (value string) {
	s.t.Helper()
	testaid.Must(s.t, s.with(func(e Endpoint) error {
		c, err := e.(shared).server.connect(s.t.Context(), true)
		testaid.Must(s.t, err)
		for _, statement := range statements[:len(statements)-1] {
			_, err := c.db.ExecContext(s.t.Context(), statement)
			testaid.Must(s.t, err)
		}
		testaid.Must(s.t, c.db.QueryRowContext(s.t.Context(), statements[len(statements)-1]).Scan(&value))
		return c.db.Close()
	}))
	return value
}

func TestPostgresAsKineSeesIt(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := pgtest.ForTest(t, "fsync=off")

	t.Run("encoding", func(t *testing.T) {
		subject{t, server.URL("postgres")}.run(`CREATE DATABASE latin ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0`, `SELECT 1`)
		for _, params := range []string{"", "&client_encoding=UTF8"} {
			s := subject{t, server.URL("latin") + params}
			testaid.Must(t, s.handBack(Export{Source: keys{"zoë"}, Force: true}))
			conn, err := pgx.Connect(t.Context(), s.url) // as kine does
			testaid.Must(t, err)
			var name string
			testaid.Must(t, conn.QueryRow(t.Context(), `SELECT name FROM kine WHERE id = 2`).Scan(&name))
			testaid.Must(t, conn.Close(context.Background()))
			if name != "zoë" {
				t.Errorf("with %q, kine reads %q", params, name)
			}
			s.kineHas("zoë", false)
		}
	})

	t.Run("narrow column", func(t *testing.T) {
		subject{t, server.URL("postgres")}.run(`CREATE DATABASE narrow ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0`, `SELECT 1`)
		s := subject{t, server.URL("narrow") + "&client_encoding=UTF8"}
		testaid.Must(t, s.handBack(Export{Source: keys{"a"}}))
		s.run(`ALTER TABLE kine ALTER name TYPE varchar(20)`, `SELECT 1`)
		for _, dryRun := range []bool{true, false} {
			// PostgreSQL would silently cut off the spaces.
			for _, key := range []string{strings.Repeat("k", 21), "k" + strings.Repeat(" ", 20), "鍵"} {
				err := s.handBack(Export{Source: keys{key}, Force: true, DryRun: dryRun})
				if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), key) {
					t.Errorf("key %q, dry run %v: %v", key, dryRun, err)
				}
			}
			testaid.Must(t, s.handBack(Export{Source: keys{strings.Repeat("ë", 20)}, Force: true, DryRun: dryRun}))
		}
	})

	t.Run("sequence of another table", func(t *testing.T) {
		s := subject{t, server.URL("rebuilt")}
		testaid.Must(t, s.handBack(Export{Source: keys{"a"}}))
		s.run(`ALTER TABLE kine RENAME TO old`, `CREATE TABLE kine (LIKE old INCLUDING ALL)`, `INSERT INTO kine SELECT * FROM old`, `SELECT 1`)
		testaid.Must(t, s.handBack(Export{Source: keys{"a", "b", "c"}, Force: true}))
		if id := s.run(`INSERT INTO kine (name) VALUES ('d') RETURNING id`); id != "6" {
			t.Errorf("kine's next revision is %s, want 6", id)
		}
	})

	t.Run("identity column", func(t *testing.T) {
		s := subject{t, server.URL("identity")}
		testaid.Must(t, s.handBack(Export{Source: keys{"a"}}))
		s.run(`ALTER TABLE kine ALTER id DROP DEFAULT`, `DROP SEQUENCE kine_id_seq`,
			`ALTER TABLE kine ALTER id ADD GENERATED ALWAYS AS IDENTITY`, `DELETE FROM kine`, `SELECT 1`)
		s.write(keys{"a", "b", "c"}) // the takeover seeds the empty table
		testaid.Must(t, s.handBack(Export{}))
		if follows := s.run(`INSERT INTO kine (name) VALUES ('d') RETURNING id = (SELECT MAX(id) + 1 FROM kine)`); follows != "true" {
			t.Error("kine's next revision does not follow the last one")
		}
	})

	t.Run("trigger", func(t *testing.T) {
		subject{t, server.URL("audited")}.dryRunMentions(`CREATE TRIGGER audit BEFORE UPDATE ON kine FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()`)
	})

	t.Run("repeated parameter", func(t *testing.T) {
		url := server.URL("twice")
		subject{t, url}.run(`CREATE SCHEMA a`, `CREATE SCHEMA b`, `SELECT 1`)
		testaid.Must(t, subject{t, url + "&search_path=a"}.handBack(Export{Source: keys{"a"}}))
		s := subject{t, url + "&search_path=a&search_path=b"}
		t.Run("import", func(t *testing.T) { subject{t, s.url}.kineHas("a", false) })
		s.keelsonHas("a")
	})
}

// TestFenceWarnsOfLeak: only the operator can stop a kine that fills the server with connections.
func TestFenceWarnsOfLeak(t *testing.T) {
	s := subject{t, "sqlite://" + filepath.Join(t.TempDir(), "state.db")}
	testaid.Must(t, s.handBack(Export{Source: keys{"a"}}))
	var said strings.Builder
	log := logrus.NewEntry(&logrus.Logger{Out: &said, Formatter: new(logrus.TextFormatter), Level: logrus.WarnLevel})
	testaid.Must(t, s.with(func(e Endpoint) error {
		_, _, err := e.Take(t.Context(), log, nil)
		return err
	}))
	if !strings.Contains(said.String(), "leaks database connections") {
		t.Errorf("no warning: %s", &said)
	}
}

// TestMySQLLeavesNoGap: kine's watches stall while it fills a gap, one revision at a time.
func TestMySQLLeavesNoGap(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := subject{t, "mysql://" + mytest.ForTest(t).DSN("kine")}
	s.run(`SET @unused = 0 /*M! , GLOBAL alter_algorithm = INSTANT */`, `SELECT 1`) // too strict to reset the counter
	testaid.Must(t, s.handBack(Export{Source: keys{"a", "b", "c"}}))
	s.exec(`ALTER TABLE kine ALGORITHM = DEFAULT, AUTO_INCREMENT = 100`) // as after failed inserts
	testaid.Must(t, s.handBack(Export{Source: keys{"a"}, Force: true}))
	if id := s.run(`INSERT INTO kine (name) VALUES ('d')`, `SELECT MAX(id) FROM kine`); id != "8" {
		t.Errorf("kine's next revision is %s, want 8", id)
	}
	s.dryRunMentions(`CREATE TRIGGER audit BEFORE INSERT ON kine FOR EACH ROW SET @last = NEW.id`)
}

// dryRunMentions checks that a dry run mentions triggers once the statement has created one.
func (s subject) dryRunMentions(createTrigger string) {
	s.t.Helper()
	s.take()
	for _, want := range []bool{false, true} {
		if want {
			s.exec(createTrigger)
		}
		testaid.Must(s.t, s.with(func(e Endpoint) error {
			said, err := e.HandBack(s.t.Context(), quiet, Export{DryRun: true})
			if strings.Contains(said, "triggers") != want {
				s.t.Errorf("has a trigger: %v; the dry run says %q", want, said)
			}
			return err
		}))
	}
}
