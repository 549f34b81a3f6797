package postgres_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestNoJITBehindPooler reads the settings of each statement from the server's log.
func TestNoJITBehindPooler(t *testing.T) {
	t.Parallel()
	db := pgtest.ForTest(t, "jit=on", "shared_preload_libraries=auto_explain",
		"auto_explain.log_min_duration=0", "auto_explain.log_settings=on")
	ctx, at := t.Context(), db.URL("postgres", "host="+pgtest.PgBouncer(t, db, "transaction"), "sslmode=disable")
	log, err := postgres.Open(ctx, postgres.Options{URL: at, Timeout: time.Minute, Logger: sharedtest.Quiet()})
	succeed(t, err)
	defer log.Close()
	opening, err := os.ReadFile(db.LogFile())
	succeed(t, err)

	head, _ := sharedtest.Load(t, log)
	sharedtest.AppendPut(t, log, &head, "a")
	_, err = log.Roster().Instances(ctx)
	succeed(t, err)
	_, err = log.Claim()
	succeed(t, err)
	_, err = log.EndDeadSessions(ctx)
	succeed(t, err)
	succeed(t, log.ForgetLeases(ctx, []int64{1}))

	all, err := os.ReadFile(db.LogFile())
	succeed(t, err)
	checked := 0
	for plan := range strings.SplitSeq(string(all[len(opening):strings.LastIndex(string(all), "duration:")]), "duration:") {
		if !strings.Contains(plan, "Query Text: /* keelson */") || strings.Contains(plan, "Query Text: /* keelson */ SELECT set_config") {
			continue
		}
		checked++
		if !strings.Contains(plan, "jit = 'off'") {
			t.Errorf("JIT is on for %.150s", plan)
		}
	}
	if checked < 5 {
		t.Errorf("the log has only %d plans", checked)
	}
	if on := count(t, at, "SELECT (current_setting('jit') = 'on')::int"); on != 1 {
		t.Error("JIT is off for other clients of the pooler")
	}
}
