package sqllog_test

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
)

// TestRestoreOverEmptiedTable: a forced restore over an incompletely loaded dump gives data
// that loads, or advice that does.
func TestRestoreOverEmptiedTable(t *testing.T) {
	t.Parallel()
	eachDatabase(t, func(t *testing.T, d database) {
		in, head := pick(d, "NAME.", "NAME.keelson_"), pick(d, "head", "log")
		tables := strings.Fields(pick(d, "head ", "") + "deadline history kept lessor log name reader renewal status version")
		damages := []string{"DELETE FROM " + in + "kept", "DELETE FROM " + in + "name", "DELETE FROM " + in + head}
		for _, table := range strings.Fields(pick(d, "head ", "") + "log kept lessor reader") {
			damages = append(damages, "DROP TABLE "+in+table+" CASCADE")
		}
		for _, damage := range damages {
			p := &pair{database: d.fresh()}
			at := p.url(p.name)
			log := p.load(t, at, sharedtest.Quiet())
			sharedtest.AppendPut(t, log, &eventlog.Head{}, "a")
			testaid.Must(t, log.Close())
			p.exec(t, damage)
			err := p.restore(t.Context(), at, func() {})
			if err != nil && strings.HasSuffix(err.Error(), "drop all of keelson's tables and run the command again") {
				p.exec(t, "DROP TABLE IF EXISTS "+in+strings.Join(tables, ", "+in)+" CASCADE")
				err = p.restore(t.Context(), at, func() {})
			}
			if err != nil {
				t.Errorf("after %s: %v", damage, err)
				continue
			}
			p.load(t, at, sharedtest.Quiet())
		}
	})
}
