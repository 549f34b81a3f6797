package postgres_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestSerializableStandby: a hot standby's data counts although it refuses the default isolation level.
func TestSerializableStandby(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	standby := pgtest.ForTest(t, "default_transaction_isolation=serializable")
	at := standby.URL("postgres", "schema="+schema(t.Name()), "connect_timeout=60")
	log, err := suite.Open(at, time.Minute, sharedtest.Quiet())
	must(err)
	sharedtest.AppendPut(t, log, &eventlog.Head{}, "a")
	must(log.Close())
	must(standby.Stop())
	must(os.WriteFile(filepath.Join(standby.Dir(), "data", "standby.signal"), nil, 0o600))
	must(standby.Start())

	in, err := postgres.OpenReadOnly(t.Context(), at)
	must(err)
	must(in.Close())

	// The shared server is writable, but lacks the batch.
	both := url(t, t.Name(), "host="+server.Dir()+","+standby.Dir(), "port="+server.Port()+","+standby.Port(), "connect_timeout=60")
	report, err := postgres.Place(both).Check(t.Context(), nil)
	must(err)
	if len(report.Findings) != 1 || !strings.Contains(report.Findings[0].Problem, "is behind") {
		t.Errorf("the findings are %+v", report.Findings)
	}
}
