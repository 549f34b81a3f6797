package sqllog_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
)

// TestHistoryAheadOfData: a dump without the history's table leaves the history of the replaced
// data behind. A server that has merely loaded before another one compacted must keep it.
func TestHistoryAheadOfData(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		p := &pair{database: d}
		at := p.url(p.name)
		sharedtest.AppendPut(t, p.load(t, at, sharedtest.Quiet()), &eventlog.Head{}, "a")
		blobs := p.location(at).History()
		testaid.Must(t, blobs.Put(t.Context(), fmt.Sprintf("%012x-0-%x-%x", 1, 9, time.Now().Unix()), []byte("segment")))
		for _, c := range []struct{ head, segments int }{{9, 1}, {8, 0}} {
			p.exec(t, fmt.Sprintf(pick(d, "UPDATE NAME.head SET revision = %d", "UPDATE NAME.keelson_log SET revision = %d WHERE seq = 0"), c.head))
			archive.New(blobs, archive.Options{Shared: true, Logger: sharedtest.Quiet()}).Begin(t.Context(), 2, 0, true)
			if names, err := blobs.List(t.Context()); err != nil || len(names) != c.segments {
				t.Errorf("with the data at revision %d, the history has %v: %v", c.head, names, err)
			}
		}
	})
}

// TestHistoryOfReplacedDataIsDeleted: List omits it, but it holds deleted Secrets.
func TestHistoryOfReplacedDataIsDeleted(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		p := &pair{database: d}
		at := p.url(p.name)
		sharedtest.AppendPut(t, p.load(t, at, sharedtest.Quiet()), &eventlog.Head{}, "a")
		blobs := p.location(at).History()
		for name, replace := range map[string]func(){
			"a restore": func() {
				target, err := p.location(at).Target(&driver.Config{Logger: sharedtest.Quiet()}, true)
				testaid.Must(t, err)
				im, err := target.Begin(t.Context())
				testaid.Must(t, err)
				position, seq := im.Base()
				testaid.Must(t, im.Finish(t.Context(), eventlog.Head{Position: position, Seq: seq, Revision: 2}))
			},
			"Discard": func() {
				p.exec(t, pick(d, "UPDATE NAME.history SET origin = 'old'", "UPDATE NAME.keelson_history SET origin = 'old'"))
				archive.Discard(t.Context(), blobs, sharedtest.Quiet())
			},
		} {
			testaid.Must(t, blobs.Put(t.Context(), "segment", []byte("secret")))
			replace()
			var rows int
			testaid.Must(t, d.admin.QueryRow(d.expand(pick(d, "SELECT count(*) FROM NAME.history", "SELECT count(*) FROM NAME.keelson_history"))).Scan(&rows))
			if rows != 0 {
				t.Errorf("%s left %d rows of the old history", name, rows)
			}
		}
	})
}
