package takeover

import (
	"errors"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

func (s subject) start() error {
	return s.with(func(e Endpoint) error {
		_, _, err := e.Take(s.t.Context(), quiet, nil)
		return err
	})
}

// TestOnlyKinesTableRestored: a backup of that table alone is stale, and is used only with --force.
func TestOnlyKinesTableRestored(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for url, lose := range map[string][]string{
		pgtest.ForTest(t, "fsync=off").URL("kine"): {`DROP TABLE "keelson-kine"`, "DROP SCHEMA keelson_public CASCADE"},
		"mysql://" + mytest.ForTest(t).DSN("kine"): {"DROP TABLE `keelson-kine`, keelson_log, keelson_kept, keelson_version, keelson_deadline, keelson_history"},
	} {
		s := subject{t, url}
		testaid.Must(t, s.handBack(Export{Source: keys{"kine"}}))
		s.write(keys{"keelson"})
		for _, statement := range lose {
			s.exec(statement)
		}
		if start, export := s.start(), s.handBack(Export{}); !errors.Is(start, ErrRefused) || !errors.Is(export, ErrRefused) {
			t.Fatalf("start: %v; export: %v", start, export)
		}
		testaid.Must(t, s.handBack(Export{Force: true}))
		s.kineHas("kine", false)
		s.keelsonHas("kine")
	}
}

// TestExportLiftsTimeout: the table may be too large for the database's statement_timeout.
func TestExportLiftsTimeout(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := subject{t, pgtest.ForTest(t, "fsync=off", "statement_timeout=1h").URL("kine")}
	s.write(keys{"a"})
	s.exec("ALTER TABLE kine ADD CHECK (current_setting('statement_timeout') = '0') NOT VALID")
	testaid.Must(t, s.handBack(Export{}))
}

// TestMySQLLiftsTimeout: that applies to every statement, since ALTER TABLE may copy the table.
func TestMySQLLiftsTimeout(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := mytest.ForTest(t)
	s, limit := subject{t, "mysql://" + server.DSN("kine")}, "max_execution_time"
	if server.IsMariaDB() {
		limit = "max_statement_time"
	}
	s.exec("SET GLOBAL " + limit + " = 100000")
	if lifted := s.run("SELECT @@" + limit + " = 0"); lifted != "1" {
		t.Errorf("%s applies to takeovers and exports", limit)
	}
}

// TestViewOnKinesTable: only a view that uses the added column is in the way, and a dry run names it.
func TestViewOnKinesTable(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	var s subject
	for _, url := range []string{"mysql://" + mytest.ForTest(t).DSN("kine"), pgtest.ForTest(t, "fsync=off").URL("kine")} {
		s = subject{t, url}
		testaid.Must(t, s.handBack(Export{Source: keys{"a"}}))
		s.exec("CREATE VIEW older AS SELECT * FROM kine")
		s.write(keys{"a", "b"})
		testaid.Must(t, s.handBack(Export{}))
		if name := s.run("SELECT name FROM older WHERE name = 'b'"); name != "b" {
			t.Errorf("the view has %q", name)
		}
	}
	s.write(keys{"c"})
	s.exec("CREATE VIEW newer AS SELECT * FROM kine")
	for _, dryRun := range []bool{true, false} {
		if err := s.handBack(Export{DryRun: dryRun}); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "drop the view newer,") {
			t.Errorf("dry run %t: %v", dryRun, err)
		}
	}
	s.exec("DROP VIEW newer")
	testaid.Must(t, s.handBack(Export{}))
	s.kineHas("c", false)
}
