package sqllog_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog/sharedtest"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// TestInterruptedRestore: the first part of a dump is never taken for a new database.
func TestInterruptedRestore(t *testing.T) {
	const noVersion = "DROP TABLE NAME.keelson_version"
	eachDatabase(t, func(t *testing.T, d database) {
		for _, cut := range pick(d, [][]string{{"TRUNCATE NAME.log, NAME.version"}}, [][]string{
			{noVersion, "DELETE FROM NAME.keelson_log"},
			{noVersion, "DROP TABLE NAME.keelson_log"},
		}) {
			d := d.fresh()
			at := d.url(d.name)
			log := d.load(t, at, sharedtest.Quiet())
			sharedtest.AppendPut(t, log, &eventlog.Head{}, "a")
			must(t, log.Close())
			d.exec(t, cut...)
			log, err := d.open(at, sharedtest.Quiet())
			if err == nil {
				_ = log.Close()
			}
			if err == nil || !strings.Contains(err.Error(), "as after an interrupted restore") || d.pg == nil && !errors.Is(err, mysql.ErrUnsuited) {
				t.Fatalf("%q: %v", cut, err)
			}
			d.exec(t, pick(d, "DROP SCHEMA NAME CASCADE", "DROP DATABASE NAME"))
			d.load(t, at, sharedtest.Quiet())
		}
	})
}
