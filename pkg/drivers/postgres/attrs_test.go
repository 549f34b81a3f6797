package postgres_test

import (
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestReadersObeySessionAttrs: backups and checks accept a standby unless the URL says otherwise.
func TestReadersObeySessionAttrs(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	sharedtest.AppendPut(t, suite.Opened(t, t.Name()), &eventlog.Head{}, "a")
	stale := pgtest.ForTest(t) // has no batch
	log, err := suite.Open(stale.URL("postgres", "schema="+schema(t.Name())), time.Minute, sharedtest.Quiet())
	if err != nil {
		t.Fatal(err)
	}
	_ = log.Close()
	if out, err := stale.Command(stale.Program("psql"), "-X", stale.URL("postgres"), "-c", "ALTER DATABASE postgres SET default_transaction_read_only = on").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	one := []string{"host=" + stale.Dir(), "port=" + stale.Port()}
	both := []string{"host=" + server.Dir() + "," + stale.Dir(), "port=" + server.Port() + "," + stale.Port()}
	for _, c := range []struct {
		hosts   []string
		attrs   string
		records int
		refusal string
	}{
		{one, "any", 0, ""},
		{one, "prefer-standby", 0, ""},
		{one, "read-write", 0, "read only connection"},
		{one, "standby", 0, "server is not in hot standby mode"},
		{both, "any", 1, ""},
		{both, "prefer-standby", 1, ""},
		{both, "read-write", 1, ""},
		{both, "read-only", 0, ""},
	} {
		in, err := postgres.OpenReadOnly(t.Context(), url(t, t.Name(), c.hosts[0], c.hosts[1], "connect_timeout=60", "target_session_attrs="+c.attrs))
		if err != nil {
			if c.refusal == "" || !strings.HasSuffix(err.Error(), c.refusal) {
				t.Errorf("%v: %v", c, err)
			}
			continue
		}
		if _, records := sharedtest.Load(t, in); c.refusal != "" || len(records) != c.records {
			t.Errorf("%v: read %d records", c, len(records))
		}
		_ = in.Close()
	}
}
