//go:build servers

package sqllog_test

import (
	"context"
	"testing"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/mysql/mytest"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog/sharedtest"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// TestSemiSync: a batch that no replica has, as after crash recovery, is not shown to readers.
func TestSemiSync(t *testing.T) {
	programsIn(t, mytest.BinEnv)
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
