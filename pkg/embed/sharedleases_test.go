package embed

import (
	"errors"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestLeasesDuringOutage: clients get Unavailable, which they retry, and not the database's error.
func TestLeasesDuringOutage(t *testing.T) {
	t.Parallel()
	db := pgtest.ForTest(t)
	var log *postgres.Log
	testaid.Eventually(t, "the log opens", func() bool {
		log, _ = postgres.Open(t.Context(), postgres.Options{URL: db.URL("postgres"), Timeout: time.Second, Logger: testaid.NoLog()})
		return log != nil
	})
	defer log.Close()
	testaid.Must(t, db.Kill())
	_, renewErr := sharedLeases{Notes: log}.RenewLease(t.Context(), 1, time.Minute)
	_, _, leftErr := sharedLeases{Notes: log}.LeaseLeft(t.Context(), 1)
	if !errors.Is(renewErr, store.ErrUnavailable) || !errors.Is(leftErr, store.ErrUnavailable) {
		t.Errorf("renewal: %v; time to live: %v", renewErr, leftErr)
	}
}
