package sqllog_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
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

// TestOwnDumpWithoutLastBatch: a dump of the same store has the same name and epoch, but may be
// from another branch of its history.
func TestOwnDumpWithoutLastBatch(t *testing.T) {
	d := sharedServer(t, "postgres").fresh()
	url := d.url(d.name)
	withRecord(t, d, url)
	reader, writer := d.load(t, url, sharedtest.Quiet()), d.load(t, url, sharedtest.Quiet())
	sharedtest.AppendPut(t, writer, &eventlog.Head{Position: 1, Seq: 1, Revision: 1}, "a")
	testaid.Must(t, writer.Close())
	d.exec(t, `CREATE TABLE NAME.restored (LIKE NAME.head INCLUDING ALL); INSERT INTO NAME.restored TABLE NAME.head;
		DROP TABLE NAME.head; ALTER TABLE NAME.restored rename TO head;
		UPDATE NAME.kept SET floor = 1, deleted = 1; DELETE FROM NAME.log WHERE seq = 1`)
	if tail, err := reader.Tail(t.Context(), 1, 10); !errors.Is(err, eventlog.ErrCompacted) {
		t.Errorf("Tail: %d batches, %v, want ErrCompacted", len(tail), err)
	}
	testaid.Must(t, reader.Close())
	again, err := reader.(*postgres.Log).Reopen(t.Context())
	testaid.Must(t, err)
	defer again.Close()
	if head, _ := sharedtest.Load(t, again); head.Revision < 1000 {
		t.Errorf("the revision is %d, want a jump", head.Revision)
	}
}

// TestRestoreWithHigherEpoch: data with a higher epoch and revision needs a jump, unless it has
// compacted the revision at which watches resume.
func TestRestoreWithHigherEpoch(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		for compacted, jumps := range map[int64]bool{0: true, 2: true, 3: false} {
			d := d.fresh()
			at := d.fill(t)
			reader, writer := d.load(t, at, sharedtest.Quiet()), d.load(t, at, sharedtest.Quiet())
			testaid.Must(t, reader.Close())
			head := eventlog.Head{Position: 1, Seq: 1, Revision: 1}
			sharedtest.AppendPut(t, writer, &head, "b")
			sharedtest.AppendPut(t, writer, &head, "c")
			if compacted > 0 {
				b := sharedtest.Put(head, "")
				b.Records[0] = eventlog.Record{Seq: 4, Position: 4, Kind: eventlog.KindCompact, Revision: eventlog.Revision{Main: compacted}}
				testaid.Must(t, writer.Append(t.Context(), &b))
			}
			testaid.Must(t, writer.Close())
			d.exec(t, "UPDATE "+pick(d, "NAME.head", "NAME.keelson_log")+" SET epoch = epoch + 1")
			again, err := pick(d,
				func() (eventlog.Log, error) { return reader.(*postgres.Log).Reopen(t.Context()) },
				func() (eventlog.Log, error) { return reader.(*mysql.Log).Reopen(t.Context()) })()
			testaid.Must(t, err)
			if head, _ = sharedtest.Load(t, again); (head.Revision > 1000) != jumps {
				t.Errorf("compacted at %d: the revision is %d", compacted, head.Revision)
			}
			testaid.Must(t, again.Close())
		}
	})
}

// TestRestartOnOtherHistory: a longer log does not prove that clients have been told of a loss.
func TestRestartOnOtherHistory(t *testing.T) {
	seen := logstate.Place{Position: 5, Seq: 5, Revision: 5}
	past := logstate.Past{Seen: seen, Given: seen, Revision: 5, Epoch: 2}
	compacted := func(...eventlog.Position) (map[eventlog.Position][]byte, error) {
		return map[eventlog.Position][]byte{}, nil
	}
	for _, tt := range []struct {
		epoch, revision int64
		jumps           bool
	}{{1, 9, true}, {2, 4, true}, {2, 5, false}, {2, 9, false}, {3, 9, false}, {3, 5, true}} {
		batch, err := past.Restart(logstate.Place{Position: 9, Seq: 9, Revision: tt.revision}, tt.epoch, false, compacted)
		if err != nil || (batch != nil) != tt.jumps {
			t.Errorf("%+v: got %v, %v", tt, batch, err)
		}
	}
}
