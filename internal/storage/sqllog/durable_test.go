package sqllog_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// outage is a database whose standby can be taken away.
type outage struct {
	database
	begin, end []string
	expose     string // makes the commits that wait for it visible; empty if they are
}

// postgresOutage has no flushes: those are tested in the driver.
func postgresOutage(t *testing.T) outage {
	s := pgtest.ForTest(t)
	d := *sharedServer(t, "postgres")
	d.pg, d.admin = s, administer(t, "pgx", s.URL("postgres", "synchronous_commit=local")).admin
	d.url = func(name string) string {
		return s.URL("postgres", "schema="+name, "default_query_exec_mode=simple_protocol")
	}
	d.grantRows = "GRANT USAGE ON SCHEMA NAME TO NAME; GRANT SELECT ON ALL TABLES IN SCHEMA NAME TO NAME"
	const set, reload = "ALTER SYSTEM SET synchronous_standby_names = ", "SELECT pg_reload_conf()"
	// The checkpointer applies the setting for all processes, and does so before its next checkpoint.
	return outage{d.fresh(), []string{set + "'absent'", reload, "CHECKPOINT", "CHECKPOINT"}, []string{set + "''", reload},
		"SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"}
}

func mariaDBOutage(t *testing.T) outage {
	s := mytest.ForTest(t, "log-bin=binlog", "sync-binlog=1",
		"loose-rpl-semi-sync-master-timeout=86400000", "loose-rpl-semi-sync-master-wait-point=AFTER_COMMIT")
	if !s.IsMariaDB() {
		t.Skip("it needs MariaDB, which has semi-synchronous replication built in")
	}
	d := *sharedServer(t, "mysql")
	d.admin, d.url = administer(t, "mysql", s.DSN("")).admin, func(name string) string { return s.URL(name) }
	d.grantRows = "GRANT SELECT ON NAME.* TO NAME"
	const set = "SET GLOBAL rpl_semi_sync_master_enabled = "
	return outage{d.fresh(), []string{set + "ON"}, []string{set + "OFF"}, ""}
}

// savedKeys returns the number of versions in an offline snapshot.
func (d database) savedKeys(ctx context.Context, url string) (int64, error) {
	var place driver.Location = mysql.Place(url)
	if d.pg != nil {
		place = postgres.Place(url)
	}
	src, err := place.Source(ctx, driver.SourceOptions{Logger: sharedtest.Quiet()})
	if err != nil {
		return 0, err
	}
	return src.State().Records, src.Close()
}

func (d database) wantSaved(t *testing.T, url string, want int64, when string) {
	t.Helper()
	if keys, err := d.savedKeys(t.Context(), url); keys != want || err != nil {
		t.Errorf("%s, a snapshot has %d keys, want %d: %v", when, keys, want, err)
	}
}

// TestSnapshotInOutage: while the standby is away, a snapshot succeeds as long as all visible writes are known to be durable.
// Otherwise it fails, and names the standby.
func TestSnapshotInOutage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, start := range map[string]func(*testing.T) outage{"postgres": postgresOutage, "mariadb": mariaDBOutage} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testSnapshotInOutage(t, start(t))
		})
	}
}

func testSnapshotInOutage(t *testing.T, o outage) {
	url, head := o.url(o.name), eventlog.Head{}
	stopped := o.load(t, url, sharedtest.Quiet())
	sharedtest.AppendPut(t, stopped, &head, "acknowledged")
	testaid.Must(t, stopped.Close())
	o.exec(t, o.createUser, o.grantRows)
	readOnly := o.as("NAME:first")
	o.exec(t, o.begin...)
	o.wantSaved(t, readOnly, 1, "after the last server has stopped")
	o.exec(t, o.end...)

	writer := o.load(t, url, sharedtest.Quiet())
	log, err := o.open(url, sharedtest.Quiet())
	testaid.Must(t, err)
	defer log.Close()
	server, err := store.Open(t.Context(), log, store.Options{Logger: sharedtest.Quiet(), RequestTimeout: 5 * time.Second})
	testaid.Must(t, err)
	o.exec(t, o.begin...)
	defer o.exec(t, o.end...)
	batch, appended := sharedtest.Put(head, "unacknowledged"), make(chan error, 1)
	go func() { appended <- writer.Append(t.Context(), &batch) }()
	retryUntil(t, func() error {
		if o.expose != "" {
			o.exec(t, o.expose)
		}
		table := pick(o.database, "NAME.log", "NAME.keelson_log")
		return o.admin.QueryRow(o.expand("SELECT 1 FROM " + table + " WHERE seq = 2")).Scan(new(int))
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	online := make(chan error, 1)
	go func() {
		_, err := server.Export(ctx)
		online <- err
	}()
	_, offline := o.savedKeys(ctx, readOnly)
	for kind, err := range map[string]error{"offline": offline, "online": <-online} {
		if err == nil || strings.Count(err.Error(), "standby") != 1 {
			t.Errorf("an %s snapshot: %v, want an error that names the standby", kind, err)
		}
	}
	o.exec(t, o.end...)
	if err := <-appended; err != nil && !errors.Is(err, eventlog.ErrUnknown) {
		t.Error(err)
	}
	o.wantSaved(t, readOnly, 2, "after the outage")
}

// TestSnapshotWithoutReports: a user who may only SELECT can save data that no server has reported on, as after a restore.
func TestSnapshotWithoutReports(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		log := d.load(t, d.url(d.name), sharedtest.Quiet())
		sharedtest.AppendPut(t, log, &eventlog.Head{}, "a")
		testaid.Must(t, log.Close())
		d.exec(t, d.createUser, strings.Replace(d.grantRows, ", INSERT, UPDATE, DELETE", "", 1))
		d.exec(t, pick(d, "DELETE FROM NAME.reader", "DELETE FROM NAME.keelson_reader"))
		d.wantSaved(t, d.as("NAME:first"), 1, "without reports")
	})
}

// TestScanBesideStuckCompaction: a compaction keeps its lock while its commit waits for the standby. A Scan needs no such lock,
// unless records were deleted while it began.
func TestScanBesideStuckCompaction(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		log, head := d.load(t, d.url(d.name), sharedtest.Quiet()), eventlog.Head{}
		sharedtest.AppendPut(t, log, &head, "a")
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		compaction, err := d.admin.BeginTx(ctx, nil)
		testaid.Must(t, err)
		_, err = compaction.Exec(d.expand(pick(d, "UPDATE NAME.kept", "UPDATE NAME.keelson_kept") + " SET freed = freed + 1"))
		testaid.Must(t, err)
		for _, commits := range []bool{false, true} {
			calls := 0
			scan, err := log.Scan(ctx, func(eventlog.Position) (int64, error) {
				if calls++; commits && calls == 1 {
					return head.Seq, compaction.Commit()
				}
				return head.Seq, nil
			})
			testaid.Must(t, err)
			testaid.Must(t, scan.Close())
			if startedAgain := calls == 2; startedAgain != commits {
				t.Errorf("the compaction commits: %t, but the scan began %d times", commits, calls)
			}
		}
	})
}
