package sqllog_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/pkg/drivers/sharedlog/sharedtest"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// TestOtherDataWithoutLastBatch: a dump of another store may be compacted exactly up to the
// batch that an instance has read last. The instance must not take it for its own.
func TestOtherDataWithoutLastBatch(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		url := d.url(d.name)
		withRecord(t, d, url)
		reader, writer := d.load(t, url, sharedtest.Quiet()), d.load(t, url, sharedtest.Quiet())
		sharedtest.AppendPut(t, writer, &eventlog.Head{Position: 1, Seq: 1, Revision: 1}, "a")
		prefix := strings.TrimSuffix(strings.Fields(d.setNewer)[1], "version")
		d.exec(t, "UPDATE "+prefix+"kept SET floor = 1, deleted = 1", "DELETE FROM "+prefix+"log WHERE seq = 1",
			"UPDATE "+prefix+"name SET name = '0123456789abcdef'")
		if tail, err := reader.Tail(t.Context(), 1, 10); !errors.Is(err, eventlog.ErrFailed) {
			t.Fatalf("Tail: %d batches, %v, want ErrFailed", len(tail), err)
		}
	})
}
