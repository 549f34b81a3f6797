package postgres_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestGatewayRefusal: a login that is refused with XX000 is retried, and a lasting refusal is reported.
func TestGatewayRefusal(t *testing.T) {
	t.Parallel()
	url(t, "") // skips without a server
	for _, severity := range []string{"FATAL", "ERROR"} {
		t.Run(severity, func(t *testing.T) {
			t.Parallel()
			const reason = "the gateway's reason"
			var refusals atomic.Int64
			at := url(t, t.Name(), "host="+gateway(t, func() *pgproto3.ErrorResponse {
				if refusals.Add(-1) < 0 {
					return nil
				}
				return &pgproto3.ErrorResponse{Severity: severity, Code: "XX000", Message: reason}
			}, func([]byte) bool { return false }))

			refusals.Store(3)
			log, err := suite.Open(at, time.Minute, sharedtest.Quiet())
			succeed(t, err)
			defer log.Close()
			head, _ := sharedtest.Load(t, log)
			refusals.Store(3)
			log.Disconnect()
			sharedtest.AppendPut(t, log, &head, "a")

			if _, err := suite.Open(at+"&password=wrong", time.Hour, sharedtest.Quiet()); err == nil || !strings.Contains(err.Error(), "28P01") {
				t.Errorf("a wrong password: %v", err)
			}
			refusals.Store(1 << 30)
			testaid.Eventually(t, "the start fails with the gateway's message", func() bool {
				_, err := suite.Open(at, 300*time.Millisecond, sharedtest.Quiet())
				return err != nil && strings.Contains(err.Error(), reason)
			})
		})
	}
}

// TestStorageService: fsync=off draws a warning, except where commits do not depend on local files.
func TestStorageService(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := pgtest.ForTest(t, "fsync=off", "full_page_writes=off", "synchronous_standby_names=walproposer", "synchronous_commit=local")
	log, err := suite.Open(s.URL("postgres"), time.Minute, sharedtest.Quiet())
	succeed(t, err)
	succeed(t, log.Close())
	check := func(name string, want bool, params ...string) {
		report, err := postgres.Place(s.URL("postgres", params...)).Check(t.Context(), nil)
		succeed(t, err)
		if strings.Contains(strings.Join(report.Warnings, " "), "power cut") != want {
			t.Errorf("%s: the warnings are %q", name, report.Warnings)
		}
	}
	check("PostgreSQL", true)
	check("Neon", false, "options=--neon.timeline_id=1")
	c, err := pgx.Connect(t.Context(), s.URL("postgres"))
	succeed(t, err)
	defer c.Close(t.Context())
	_, err = c.Exec(t.Context(), "CREATE FUNCTION aurora_version() RETURNS int LANGUAGE sql AS 'SELECT 1'")
	succeed(t, err)
	check("Aurora", false)
}
