package takeover

import (
	"path/filepath"
	"testing"
)

// TestFenceStopsMigration: a kine that starts on a fenced file fails before its schema migration.
func TestFenceStopsMigration(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	s := subject{t, "sqlite://" + path}
	check(t, s.handBack(Export{Source: keys{"a"}}))
	tab, err := openTable(path)
	check(t, err)
	defer func() { check(t, tab.db.Close()) }()
	startKine := func() error {
		_, err := tab.db.ExecContext(t.Context(), `CREATE INDEX IF NOT EXISTS kine_name_index ON kine (name)`)
		return err
	}
	check(t, startKine())
	check(t, tab.fence(t.Context()))
	if startKine() == nil {
		t.Error("kine would reach its schema migration")
	}
	check(t, s.handBack(Export{}))
	check(t, startKine())
	s.kineHas("a", false)
}
