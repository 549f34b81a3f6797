package postgres_test

import (
	"errors"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestLookupOnStandby: a pooler may lead an open connection to a standby that lags. That it lacks a batch proves nothing. If the
// batch counted as dropped or not stored, the store would apply its requests twice.
func TestLookupOnStandby(t *testing.T) {
	t.Parallel()
	server := newReplicated(t)
	log := server.open("lookup", 3*time.Second)
	sharedtest.AppendPut(t, log, &eventlog.Head{}, "a")
	server.query("ALTER SYSTEM SET default_transaction_read_only = on")
	server.query("SELECT pg_reload_conf()::text")
	testaid.Eventually(t, "the server is read-only", func() bool { return server.query("SHOW transaction_read_only") == "on" })
	if batches, err := log.Tail(t.Context(), 1, 1); !errors.Is(err, postgres.ErrUnavailable) {
		t.Errorf("Tail: %v, %v", batches, err)
	}
}
