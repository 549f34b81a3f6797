package sqllog_test

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/pkg/drivers/sharedlog/sharedtest"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// TestRestoreOverEmptiedTable: a forced restore over an incompletely loaded dump gives data
// that loads, or advice that does.
func TestRestoreOverEmptiedTable(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		head := pick(d, "head", "log")
		for _, table := range []string{"kept", "name", head} {
			p := &pair{database: d.fresh()}
			at := p.url(p.name)
			log := p.load(t, at, sharedtest.Quiet())
			sharedtest.AppendPut(t, log, &eventlog.Head{}, "a")
			must(t, log.Close())
			p.exec(t, "DELETE FROM NAME."+pick(d, "", "keelson_")+table)
			err := p.restore(t.Context(), at, func() {})
			if table == head {
				if err == nil || !strings.HasSuffix(err.Error(), "drop all of keelson's tables and run the command again") {
					t.Fatalf("without the head: %v", err)
				}
				p.exec(t, pick(d, "DROP TABLE NAME.head, NAME.", "DROP TABLE NAME.keelson_")+strings.Join(
					strings.Fields("deadline history kept lessor log name reader renewal status version"), pick(d, ", NAME.", ", NAME.keelson_"))+" CASCADE")
				err = p.restore(t.Context(), at, func() {})
			}
			must(t, err)
			p.load(t, at, sharedtest.Quiet())
		}
	})
}
