package takeover

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestMarkAfterCommit: MyISAM would keep a mark whose transaction fails, and the stale rows would count as current.
func TestMarkAfterCommit(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := subject{t, "mysql://" + mytest.ForTest(t).DSN("kine")}
	s.write(keys{"a"})
	s.run("ALTER TABLE `keelson-kine` ENGINE=MyISAM",
		"CREATE TRIGGER marked BEFORE UPDATE ON `keelson-kine` FOR EACH ROW SIGNAL SQLSTATE '45000'", `SELECT 1`)
	if s.handBack(Export{}) == nil {
		t.Fatal("the export succeeds without its mark")
	}
	if rows := s.run(`DROP TRIGGER marked`, `SELECT COUNT(*) FROM kine`); rows != "2" {
		t.Errorf("%s rows were committed before the mark, want 2", rows)
	}
	testaid.Must(t, s.handBack(Export{}))
	s.kineHas("a", false)
}
