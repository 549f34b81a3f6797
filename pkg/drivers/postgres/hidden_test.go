package postgres_test

import (
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestHiddenVersion: tables that only look empty are not taken for an interrupted restore.
func TestHiddenVersion(t *testing.T) {
	owner, s := url(t, t.Name()), schema(t.Name())
	open := func(at string) error {
		log, err := postgres.Open(t.Context(), postgres.Options{URL: at, Timeout: time.Minute, Logger: sharedtest.Quiet()})
		if err != nil {
			return err
		}
		return log.Close()
	}
	if err := open(owner); err != nil {
		t.Fatal(err)
	}
	execSQL(t, "CREATE ROLE "+s+"; GRANT USAGE ON SCHEMA "+s+" TO "+s+"; GRANT ALL ON ALL TABLES IN SCHEMA "+s+" TO "+s)
	t.Cleanup(func() { execSQL(t, "DROP OWNED BY "+s+"; DROP ROLE "+s) })
	restricted := url(t, t.Name(), "options=-crole="+s)

	execSQL(t, "ALTER TABLE "+s+".version ENABLE ROW LEVEL SECURITY")
	const want = "postgres: row-level security hides the rows of the table version from this role: disable it on all of keelson's tables"
	if err := open(restricted); err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
	execSQL(t, "ALTER TABLE "+s+".version DISABLE ROW LEVEL SECURITY")
	if err := open(restricted); err != nil {
		t.Error(err)
	}
}
