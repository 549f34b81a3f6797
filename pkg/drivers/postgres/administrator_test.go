package postgres_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/libpq"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// idle is how long a session may do nothing within a transaction in TestAdministrator.
const idle = 100 * time.Millisecond

// TestAdministrator: settings that an administrator makes for a database change nothing
// that is read, and end nothing that takes long. This holds directly and through
// PgBouncer.
func TestAdministrator(t *testing.T) {
	url(t, "") // skips without a server
	execSQL(t, "CREATE DATABASE settings")
	t.Cleanup(func() { execSQL(t, "DROP DATABASE settings WITH (FORCE)") })
	for _, setting := range []string{
		"idle_in_transaction_session_timeout = '100ms'", "bytea_output = 'escape'", "client_encoding = 'LATIN1'", "search_path = ''",
		"DateStyle = 'German'", "IntervalStyle = 'sql_standard'", "TimeZone = 'Asia/Kathmandu'", "extra_float_digits = -15",
		"default_transaction_isolation = 'serializable'", "default_transaction_deferrable = on", "row_security = off", "quote_all_identifiers = on",
	} {
		execSQL(t, "ALTER DATABASE settings SET "+setting)
	}
	for name, params := range map[string][]string{
		"directly":                nil,
		"simple":                  {"default_query_exec_mode=simple_protocol"},
		"PgBouncer, sessions":     {"host=" + pgtest.PgBouncer(t, server, "session"), "port=5432"},
		"PgBouncer, transactions": {"host=" + pgtest.PgBouncer(t, server, "transaction"), "port=5432"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			at := server.URL("settings", append(params, "schema="+schema(t.Name()))...)
			log, err := postgres.Open(t.Context(), postgres.Options{URL: at, Timeout: time.Minute, Logger: sharedtest.Quiet()})
			if err != nil {
				t.Fatal(err)
			}
			defer log.Close()
			sharedtest.Load(t, log)
			head := eventlog.Head{}
			for _, key := range []string{"a", "b\x00\\x\xff", "c"} {
				sharedtest.AppendPut(t, log, &head, key)
			}
			if held, err := log.Claim(); err != nil || !held {
				t.Fatalf("Claim: %v, %v", held, err)
			}
			if err := log.NoteLeases(t.Context(), map[int64]time.Duration{1: time.Minute}); err != nil {
				t.Error(err)
			}
			if left, err := log.ExpireLeases(t.Context(), []int64{1}); err != nil || len(left) != 0 {
				t.Errorf("ExpireLeases: %v, %v", left, err)
			}
			readSlowly(t, log)
			for range 2 {
				readOnly, err := postgres.OpenReadOnly(t.Context(), at)
				if err != nil {
					t.Fatal(err)
				}
				readSlowly(t, readOnly)
				if err := readOnly.Close(); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// readSlowly loads and scans a log, with pauses inside each transaction.
func readSlowly(t *testing.T, log eventlog.Log) {
	t.Helper()
	loaded, scanned := "", ""
	head, err := log.Load(t.Context(), func(r *eventlog.Record) error {
		if loaded == "" {
			time.Sleep(3 * idle)
		}
		loaded += string(r.Key) + " "
		return nil
	})
	if err != nil {
		t.Fatalf("Load: %v", err)
	}
	scan, err := log.Scan(t.Context(), func(eventlog.Position) (int64, error) { return head.Seq, nil })
	if err != nil {
		t.Fatalf("Scan: %v", err)
	}
	defer scan.Close()
	time.Sleep(3 * idle)
	if err := scan.Records(t.Context(), func(page []eventlog.Record) error {
		for _, r := range page {
			scanned += string(r.Key) + " "
		}
		return nil
	}); err != nil {
		t.Errorf("Records: %v", err)
	}
	if want := "a b\x00\\x\xff c "; loaded != want || scanned != want {
		t.Errorf("loaded %q, scanned %q", loaded, scanned)
	}
}

// TestPatience: every limit is off during the transaction, and on again after it.
func TestPatience(t *testing.T) {
	url(t, "") // skips without a server
	ctx := context.Background()
	c, err := pgx.Connect(ctx, server.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(ctx)
	const limits = `SELECT string_agg(current_setting(name), ' ' ORDER BY name) FROM pg_settings
		WHERE name IN ('statement_timeout', 'lock_timeout', 'idle_in_transaction_session_timeout', 'transaction_timeout')`
	for _, set := range []string{"statement_timeout = '1h'", "lock_timeout = '1h'", "idle_in_transaction_session_timeout = '1h'"} {
		if _, err := c.Exec(ctx, "SET "+set); err != nil {
			t.Fatal(err)
		}
	}
	var before, within, after string
	if err := c.QueryRow(ctx, limits).Scan(&before); err != nil {
		t.Fatal(err)
	}
	if err := pgx.BeginTxFunc(ctx, c, pgx.TxOptions{AccessMode: pgx.ReadOnly}, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, libpq.SetPatience); err != nil {
			return err
		}
		return tx.QueryRow(ctx, limits).Scan(&within)
	}); err != nil {
		t.Fatal(err)
	}
	if err := c.QueryRow(ctx, limits).Scan(&after); err != nil {
		t.Fatal(err)
	}
	if strings.Trim(within, "0 ") != "" || !strings.Contains(before, "1h 1h 1h") || after != before {
		t.Errorf("the limits are %q, within the transaction %q, after it %q", before, within, after)
	}
}
