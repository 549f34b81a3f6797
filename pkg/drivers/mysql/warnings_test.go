package mysql_test

import (
	"database/sql"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
)

// TestForcedRecovery: a check does not vouch for a database that may have skipped its recovery,
// or whose next recovery would discard commits.
func TestForcedRecovery(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := mytest.ForTest(t, "innodb-force-recovery=1", "log-bin=b", "sync-binlog=1", "server-id=1", "loose-init-rpl-role=SLAVE")
	if !s.IsMariaDB() {
		t.Skip("only MariaDB can create tables with this setting")
	}
	log, err := suite.Open(s.URL("d"), time.Minute, sharedtest.Quiet())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	report, err := mysql.Place(s.URL("d")).Check(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(report.Warnings) != 2 || !strings.Contains(report.Warnings[0], "innodb_force_recovery=1") || !strings.Contains(report.Warnings[1], "init_rpl_role=SLAVE") {
		t.Errorf("warnings: %q", report.Warnings)
	}
}

// TestCheckWithoutSettings: a check that cannot read the settings says so.
func TestCheckWithoutSettings(t *testing.T) {
	t.Parallel()
	suite.Opened(t, t.Name())
	execSQL(t, "CREATE USER single IDENTIFIED BY '"+mytest.Password+"' WITH MAX_USER_CONNECTIONS 1")
	t.Cleanup(func() { execSQL(t, "DROP USER single") })
	execSQL(t, "GRANT SELECT ON "+database(t.Name())+".* TO single")
	report, err := mysql.Place(strings.Replace(url(t, t.Name()), mytest.User+":", "single:", 1)).Check(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(report.Warnings) != 1 || !strings.Contains(report.Warnings[0], "max_user_connections") {
		t.Errorf("warnings: %q", report.Warnings)
	}
}

// TestHiddenTroubleIsLogged: health checks show neither a lost replica nor a failing read of values.
func TestHiddenTroubleIsLogged(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := mytest.ForTest(t, "log-bin=b", "sync-binlog=1", "server-id=1")
	admin, err := sql.Open("mysql", s.DSN(""))
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	admin.SetMaxOpenConns(1)
	exec := func(statement string) {
		if _, err := admin.Exec(statement); err != nil {
			t.Fatal(err)
		}
	}
	logger, hook := test.NewNullLogger()
	logged := func(message string) bool {
		return slices.ContainsFunc(hook.AllEntries(), func(e *logrus.Entry) bool { return e.Message == message })
	}
	if s.IsMariaDB() {
		exec("SET GLOBAL rpl_semi_sync_master_timeout = 1, GLOBAL rpl_semi_sync_master_enabled = ON")
		exec("CREATE DATABASE d") // times out
	}
	open := func() *mysql.Log {
		log, err := mysql.Open(t.Context(), mysql.Options{URL: s.URL("d"), Timeout: time.Minute, Logger: logrus.NewEntry(logger)})
		if err != nil {
			t.Fatal(err)
		}
		return log
	}
	writer := open()
	sharedtest.Load(t, writer)
	sharedtest.AppendPut(t, writer, &eventlog.Head{}, "a")
	_ = writer.Close()
	if s.IsMariaDB() && !logged("the database has stopped waiting for a semi-synchronous replica, so a failover may lose acknowledged writes: check the replicas") {
		t.Error("no warning about the replica")
	}

	log := open() // without Load, nothing runs in the background
	defer log.Close()
	log.SetTimeout(100 * time.Millisecond)
	exec("LOCK TABLES d.keelson_log WRITE")
	testaid.Eventually(t, "the read fails", func() bool { _, err := log.Values(t.Context(), []int64{1}, nil); return err != nil })
	if !logged("cannot read values from the database") {
		t.Error("no warning about the read")
	}
}
