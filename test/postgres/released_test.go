package postgres

import (
	"bytes"
	"os"
	"os/exec"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestReleasedDatabases opens the databases of release ff0d5a77. Lease 7 has a TTL of an hour, and a checkpoint says that a minute of
// that has passed. The row of lease 0 has the lessor's term, and PostgreSQL has the marker of durable batches.
func TestReleasedDatabases(t *testing.T) {
	t.Parallel()
	dump := func(name string) string {
		sql, err := os.ReadFile("testdata/ff0d5a77/" + name)
		testaid.Must(t, err)
		return string(sql)
	}
	// The claim and the renewal move into the past, so that the result does not depend on today's date.
	t.Run("PostgreSQL", func(t *testing.T) {
		t.Parallel()
		db := harness.StartPostgres(t)
		query(t, db, dump("postgres.sql"))
		query(t, db, "UPDATE keelson.lessor SET until = '2020-01-01'; UPDATE keelson.renewal SET until = '2020-01-01' WHERE lease = 7")
		testReleasedDatabase(t, db.URL(schema))
	})
	t.Run("MariaDB", func(t *testing.T) {
		t.Parallel()
		db := harness.StartMySQL(t)
		inMariaDB(t, db, dump("mariadb.sql"))
		inMariaDB(t, db, "USE keelson; UPDATE keelson_lessor SET until = '2020-01-01'; "+
			"UPDATE keelson_renewal SET until = '2020-01-01' WHERE lease = 7")
		testReleasedDatabase(t, db.URL(schema))
	})
}

func testReleasedDatabase(t *testing.T, url string) {
	checkData(t, url)
	s := startInstance(t, "a", url)
	c := faults.NewClient(t, s.Endpoint)
	if got, want := show(t, c, ""), "aged=yes 3; leased=old 2"; got != want {
		t.Errorf("it is opened as %q, want %q", got, want)
	}
	harness.Eventually(t, "the server is the lessor", func() bool { return bytes.Contains(s.Log(), []byte(`"this instance expires leases"`)) })
	lease, err := c.TimeToLive(t.Context(), 7)
	testaid.Must(t, err)
	if lease.TTL > 3550 || lease.TTL < 3400 {
		t.Errorf("the lease has %d s left, want about 59 minutes", lease.TTL)
	}
	put, err := c.Put(t.Context(), "after", "new")
	if err != nil || put.Header.Revision != 4 {
		t.Fatalf("a put: %v, %v", put, err)
	}
	checkData(t, url)
}

// checkData fails the test unless keelson check finds the database intact.
func checkData(t *testing.T, url string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), harness.KeelsonBinary(t), "check", "--datastore="+url).CombinedOutput(); err != nil {
		t.Errorf("keelson check: %v\n%s", err, out)
	}
}
