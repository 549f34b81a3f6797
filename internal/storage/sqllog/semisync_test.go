package sqllog_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/launch"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
)

// TestSemiSync: a batch that no replica has, as after crash recovery, is not shown to readers.
func TestSemiSync(t *testing.T) {
	tier.Scheduled(t, "servers")
	programsIn(t, launch.MySQLBinEnv)
	s := mytest.ForTest(t, "log-bin=binlog", "plugin-load-add=semisync_source.so", "rpl-semi-sync-source-timeout=86400000")
	d := administer(t, "mysql", s.DSN(""))
	d.open = func(url string, logger *logrus.Entry) (eventlog.Log, error) {
		return mysql.Open(t.Context(), mysql.Options{URL: url, Timeout: 2 * time.Minute, Logger: logger})
	}
	const enable, disable = "SET GLOBAL rpl_semi_sync_source_enabled = ON", "SET GLOBAL rpl_semi_sync_source_enabled = OFF"
	d.exec(t, "SET GLOBAL rpl_semi_sync_source_wait_no_replica = OFF", enable) // commits do not wait yet
	log := d.load(t, s.URL("d"), sharedtest.Quiet())
	sharedtest.AppendPut(t, d.load(t, s.URL("d"), sharedtest.Quiet()), &eventlog.Head{}, "a")
	d.exec(t, "SET GLOBAL rpl_semi_sync_source_wait_no_replica = ON", disable, enable)
	defer d.exec(t, disable)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	if batches, err := log.Tail(ctx, 0, 1); err == nil {
		t.Errorf("Tail returns %d batches", len(batches))
	}
}

// TestSemiSyncEndsEarly: a commit without a replica counts after the configured timeout, but not
// if a shutdown has ended its wait.
func TestSemiSyncEndsEarly(t *testing.T) {
	tier.Scheduled(t, "servers")
	programsIn(t, launch.MySQLBinEnv)
	s := mytest.ForTest(t, "log-bin=binlog", "plugin-load-add=semisync_source.so", "rpl-semi-sync-source-timeout=1")
	d := administer(t, "mysql", s.DSN(""))
	d.open = func(url string, logger *logrus.Entry) (eventlog.Log, error) {
		return mysql.Open(t.Context(), mysql.Options{URL: url, Timeout: 2 * time.Minute, Logger: logger})
	}
	const enable, disable = "SET GLOBAL rpl_semi_sync_source_enabled = ON", "SET GLOBAL rpl_semi_sync_source_enabled = OFF"
	d.exec(t, enable)
	log, warnings := openWatched(t, d, s.URL("d"))
	var head eventlog.Head
	sharedtest.AppendPut(t, log, &head, "a")
	if len(warnings("has stopped waiting for a semi-synchronous replica")) == 0 {
		t.Error("no warning after the timeout")
	}

	d.exec(t, "SET GLOBAL rpl_semi_sync_source_timeout = 86400000", disable, enable)
	batch, done := sharedtest.Put(head, "b"), make(chan error, 1)
	go func() { done <- log.Append(t.Context(), &batch) }()
	retryUntil(t, func() error {
		return d.admin.QueryRow("SELECT 1 FROM performance_schema.processlist WHERE info LIKE 'INSERT INTO keelson_log%' AND state LIKE 'Waiting for %'").Scan(new(int))
	})
	testaid.Must(t, s.Process().Signal(syscall.SIGTERM))
	if err := <-done; !errors.Is(err, eventlog.ErrUnknown) {
		t.Errorf("Append: %v, want ErrUnknown", err)
	}
}

// TestSemiSyncAfterProxyMoved: a new connection that reaches another server does not prove that
// the one with the commit still runs.
func TestSemiSyncAfterProxyMoved(t *testing.T) {
	tier.Scheduled(t, "servers")
	programsIn(t, launch.MySQLBinEnv)
	s := mytest.ForTest(t, "log-bin=binlog", "plugin-load-add=semisync_source.so", "rpl-semi-sync-source-timeout=1")
	other := mytest.ForTest(t)
	administer(t, "mysql", other.DSN("")).exec(t, "CREATE DATABASE d")
	d := administer(t, "mysql", s.DSN(""))
	d.open = func(url string, logger *logrus.Entry) (eventlog.Log, error) {
		return mysql.Open(t.Context(), mysql.Options{URL: url, Timeout: 2 * time.Minute, Logger: logger})
	}
	d.exec(t, "SET GLOBAL rpl_semi_sync_source_wait_no_replica = OFF", "SET GLOBAL rpl_semi_sync_source_enabled = ON")
	proxy := filepath.Join(s.Dir(), "proxy")
	testaid.Must(t, os.Symlink(filepath.Join(s.Dir(), "s"), proxy))
	log := d.load(t, s.URL("d", "socket="+proxy), sharedtest.Quiet())
	var head eventlog.Head
	sharedtest.AppendPut(t, log, &head, "a")

	testaid.Must(t, os.Remove(proxy))
	testaid.Must(t, os.Symlink(filepath.Join(other.Dir(), "s"), proxy))
	d.exec(t, "SET GLOBAL rpl_semi_sync_source_wait_no_replica = ON", "SET GLOBAL rpl_semi_sync_source_enabled = OFF", "SET GLOBAL rpl_semi_sync_source_enabled = ON")
	batch := sharedtest.Put(head, "b")
	if err := log.Append(t.Context(), &batch); !errors.Is(err, eventlog.ErrUnknown) {
		t.Errorf("Append: %v, want ErrUnknown", err)
	}
}

// TestSemiSyncInstalledLater: a connection that is older than the plugin notices it.
func TestSemiSyncInstalledLater(t *testing.T) {
	tier.Scheduled(t, "servers")
	programsIn(t, launch.MySQLBinEnv)
	s := mytest.ForTest(t, "log-bin=binlog")
	d := administer(t, "mysql", s.DSN(""))
	d.open = func(url string, logger *logrus.Entry) (eventlog.Log, error) {
		return mysql.Open(t.Context(), mysql.Options{URL: url, Timeout: 2 * time.Minute, Logger: logger})
	}
	log, warnings := openWatched(t, d, s.URL("d"))
	d.exec(t, "INSTALL PLUGIN rpl_semi_sync_source soname 'semisync_source.so'",
		"SET GLOBAL rpl_semi_sync_source_timeout = 1, GLOBAL rpl_semi_sync_source_enabled = ON")
	var head eventlog.Head
	retryUntil(t, func() error {
		sharedtest.AppendPut(t, log, &head, "a")
		if len(warnings("has stopped waiting for a semi-synchronous replica")) == 0 {
			return errors.New("commits are not confirmed")
		}
		return nil
	})
}
