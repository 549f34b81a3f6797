package takeover

import (
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestFenceStopsMigration: a kine that starts on a fenced file fails before its schema migration.
func TestFenceStopsMigration(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	s := subject{t, "sqlite://" + path}
	testaid.Must(t, s.handBack(Export{Source: keys{"a"}}))
	tab, err := openTable(path)
	testaid.Must(t, err)
	defer func() { testaid.Must(t, tab.db.Close()) }()
	startKine := func() error {
		_, err := tab.db.ExecContext(t.Context(), `CREATE INDEX IF NOT EXISTS kine_name_index ON kine (name)`)
		return err
	}
	testaid.Must(t, startKine())
	testaid.Must(t, tab.fence(t.Context()))
	if startKine() == nil {
		t.Error("kine would reach its schema migration")
	}
	testaid.Must(t, s.handBack(Export{}))
	testaid.Must(t, startKine())
	s.kineHas("a", false)
}
