package sqllog_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/lease"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// pick returns the value for d's kind of database.
func pick[T any](d database, onPostgres, onMySQL T) T {
	if mysql.Is(d.url(d.name)) {
		return onMySQL
	}
	return onPostgres
}

// setGlobal changes a variable of MySQL until the test ends.
func setGlobal(t *testing.T, d database, name, value string) {
	t.Helper()
	d.exec(t, "SET GLOBAL "+name+" = "+value)
	t.Cleanup(func() { d.exec(t, "SET GLOBAL "+name+" = DEFAULT") })
}

// openWatched opens and loads a log. warnings returns those that contain text.
func openWatched(t *testing.T, d database, at string) (log eventlog.Log, warnings func(text string) []string) {
	t.Helper()
	logger, hook := logrustest.NewNullLogger()
	return d.load(t, at, logrus.NewEntry(logger)), func(text string) (found []string) {
		for _, e := range hook.AllEntries() {
			if e.Level == logrus.WarnLevel && strings.Contains(e.Message, text) {
				found = append(found, e.Message)
			}
		}
		return found
	}
}

// retryUntil calls try until it succeeds.
func retryUntil(t *testing.T, try func() error) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

// TestServerDefaults: whatever an administrator has made the default of a session, instances
// start together, leases expire, and other instances read what was acknowledged.
func TestServerDefaults(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		d.exec(t, d.createUser, d.grantAll)
		pick(d, func() {
			for _, setting := range []string{
				"default_transaction_isolation = 'repeatable read'", "array_nulls = off", "standard_conforming_strings = off", "bytea_output = escape",
				"exit_on_error = on", "extra_float_digits = -15", "client_encoding = SJIS", "transform_null_equals = on", "enable_indexscan = off",
			} {
				d.exec(t, "ALTER ROLE NAME SET "+setting)
			}
		}, func() {
			d.exec(t, "CREATE DATABASE NAME")
			setGlobal(t, d, "init_connect", `"SET names gbk, character_set_results = utf16, completion_type = CHAIN, sql_safe_updates = 1, sql_select_limit = 1,`+
				` max_join_size = 1, sql_mode = 'NO_BACKSLASH_ESCAPES,ANSI', unique_checks = 0, foreign_key_checks = 0, wait_timeout = 1000, time_zone = '+05:45';`+
				` SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE, READ ONLY; START TRANSACTION"`)
		})()
		at := d.as("NAME:first") + pick(d, "&default_query_exec_mode=simple_protocol", "") // arguments are sent as text
		var starts errgroup.Group
		for range 3 {
			starts.Go(func() error {
				log, err := d.open(at, sharedtest.Quiet())
				if err != nil {
					return err
				}
				return log.Close()
			})
		}
		testaid.Must(t, starts.Wait())

		log, warnings := openWatched(t, d, at)
		other, _ := openWatched(t, d, at)
		checkLeases(t, log)
		b := sharedtest.Put(eventlog.Head{}, "\xbf'\xbf\\")
		b.Records[0].Value = []byte("a\xbf\nz\xbf\x00\x95\\")
		b.Records = append(b.Records, eventlog.Record{Seq: 2, Position: 1, Kind: eventlog.KindDelete, Revision: eventlog.Revision{Main: 1, Sub: 1}, Key: []byte("gone")})
		testaid.Must(t, log.Append(t.Context(), &b))
		tail, err := other.Tail(t.Context(), 0, 1)
		testaid.Must(t, err)
		if len(tail) != 1 || !slices.EqualFunc(tail[0].Records, b.Records, func(got, want eventlog.Record) bool {
			return bytes.Equal(got.Key, want.Key) && bytes.Equal(got.Value, want.Value)
		}) {
			t.Errorf("another instance reads %+v, want %+v", tail, b)
		}
		if got := warnings(""); len(got) > 0 {
			t.Errorf("settings were left uncorrected: %q", got)
		}
	})
}

// checkLeases lets log become the lessor and expire one of two leases.
func checkLeases(t *testing.T, log eventlog.Log) {
	t.Helper()
	lessor := log.(interface {
		lease.Notes
		Lead(context.Context, func(context.Context) error) error
	})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var left map[int64]time.Duration
	testaid.Must(t, lessor.Lead(ctx, func(ctx context.Context) (err error) {
		if _, err = lessor.RenewLease(ctx, 1, 14000*time.Second); err == nil {
			left, err = lessor.ExpireLeases(ctx, []int64{1, 2})
		}
		if err == nil {
			cancel()
		}
		return nil // on a busy machine the role can lapse; Lead claims it again
	}))
	if len(left) != 1 || left[1] < 13000*time.Second {
		t.Errorf("the leases have %v left, want about 14000 s for lease 1 only", left)
	}
}

// TestSettingsChange: a running log warns of a setting that has changed, and adapts to it.
func TestSettingsChange(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		log, warnings := openWatched(t, d, d.url(d.name))
		setting := pick(d, "full_page_writes=off", "max_allowed_packet=1048576")
		pick(d, func() {
			d.exec(t, "ALTER SYSTEM SET "+setting, "SELECT pg_reload_conf()")
			t.Cleanup(func() { d.exec(t, "ALTER SYSTEM RESET full_page_writes", "SELECT pg_reload_conf()") })
		}, func() { setGlobal(t, d, "max_allowed_packet", "1048576") })()
		retryUntil(t, func() error {
			if _, err := log.Head(t.Context()); err != nil || len(warnings(setting)) > 0 {
				return err
			}
			return errors.New("no warning")
		})

		// The batch exceeds the lowered limit, though each of its values fits.
		b := eventlog.Batch{ID: eventlog.NewBatchID()}
		for i := range int64(4) {
			r := sharedtest.Put(eventlog.Head{Seq: i}, "key").Records[0]
			r.Revision.Sub, r.Value = i, bytes.Repeat([]byte("v"), 400<<10)
			b.Records = append(b.Records, r)
		}
		testaid.Must(t, log.Append(t.Context(), &b))

		if _, advice, ok := strings.Cut(warnings(setting)[0], "too small: "); ok {
			d.exec(t, strings.TrimSuffix(advice, ", or more"))
		}
		large := sharedtest.Put(eventlog.Head{Position: 1, Seq: 4, Revision: 1}, "large")
		large.Records[0].Value = make([]byte, 1<<20)
		retryUntil(t, func() error { return log.Append(t.Context(), &large) })
	})
}

// TestHistoryRights: a user who may only read and write rows keeps a history, also at MySQL's
// minimum packet size.
func TestHistoryRights(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		pick(d, func() {}, func() { setGlobal(t, d, "max_allowed_packet", "4194304") })()
		d.exec(t, d.createUser)
		startAsOwner := func() {
			log, _ := openWatched(t, d, d.url(d.name))
			testaid.Must(t, log.Close())
			d.exec(t, d.grantRows)
		}
		ctx, at := t.Context(), d.as("NAME:first")
		blobs := pick(d, postgres.Place(at).History, mysql.Place(at).History)()
		startAsOwner()
		testaid.Must(t, blobs.Put(ctx, "first", []byte("small")))

		// Earlier releases did not create the table at the start.
		d.exec(t, pick(d, "DROP TABLE NAME.history", "DROP TABLE NAME.keelson_history"))
		if err := blobs.Put(ctx, "a-1", []byte("small")); err == nil || !strings.Contains(err.Error(), "start keelson once as a user who may create tables") {
			t.Errorf("without the table: %v", err)
		}
		startAsOwner()

		large := make([]byte, 5<<20)
		_, _ = rand.Read(large)
		testaid.Must(t, blobs.Put(ctx, "a-1", large))
		testaid.Must(t, blobs.Put(ctx, "a-1", make([]byte, 7<<20))) // the first writer of a name wins
		testaid.Must(t, blobs.Put(ctx, "a-10", []byte("small")))
		if sizes, err := blobs.List(ctx); err != nil || len(sizes) != 2 || sizes["a-1"] != int64(len(large)) {
			t.Errorf("List: %v, %v", sizes, err)
		}
		if got, err := blobs.Get(ctx, "a-1"); err != nil || !bytes.Equal(got, large) {
			t.Errorf("Get: %d bytes, %v", len(got), err)
		}
		testaid.Must(t, blobs.Delete(ctx, "a-1"))
		if _, err := blobs.Get(ctx, "a-1"); !errors.Is(err, archive.ErrDropped) {
			t.Errorf("Get after Delete: %v", err)
		}
		if sizes, err := blobs.List(ctx); err != nil || len(sizes) != 1 || sizes["a-10"] != 5 {
			t.Errorf("List after Delete: %v, %v", sizes, err)
		}
		if d.pg == nil { // in a dump, each byte takes two
			testaid.Must(t, blobs.Put(ctx, "b", large[:3<<20]))
			var largest int
			testaid.Must(t, d.admin.QueryRow(d.expand("SELECT MAX(OCTET_LENGTH(data)) FROM NAME.keelson_history")).Scan(&largest))
			if largest >= 2<<20 {
				t.Errorf("a dump with a row of %d bytes cannot be loaded", largest)
			}
		}
	})
}
