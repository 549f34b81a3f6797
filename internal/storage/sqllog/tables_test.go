package sqllog_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestUnsafeTables: an unlogged or MyISAM table is refused and reported, with the statement
// that corrects it. A running log refuses requests until then.
func TestUnsafeTables(t *testing.T) {
	t.Parallel()
	eachDatabase(t, func(t *testing.T, d database) {
		at := d.url(d.name)
		log, _ := openWatched(t, d, at)
		d.exec(t, pick(d, "ALTER TABLE NAME.log SET UNLOGGED", "ALTER TABLE NAME.keelson_log ENGINE=MyISAM"))
		_, err := d.open(at, sharedtest.Quiet())
		if !errors.Is(err, pick(d, postgres.ErrNotDurable, mysql.ErrUnsuited)) {
			t.Fatalf("Open: %v", err)
		}
		_, alter, _ := strings.Cut(err.Error(), ": run ")
		report, err := pick(d, postgres.Place(at).Check, mysql.Place(at).Check)(t.Context(), nil)
		testaid.Must(t, err)
		if len(report.Findings) != 1 || report.Findings[0].Advice != "run "+alter {
			t.Errorf("Check: %+v", report.Findings)
		}
		testaid.Eventually(t, "the running log refuses", func() bool { return !answers(t, log) })
		d.exec(t, alter)
		sharedtest.AppendPut(t, log, &eventlog.Head{}, "a")
		d.load(t, at, sharedtest.Quiet())
	})
}

// TestEmptiedLog: after a reconnection, a log whose table was emptied acknowledges no write.
func TestEmptiedLog(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		d.exec(t, d.createUser, d.grantAll)
		log, _ := openWatched(t, d, d.as("NAME:first"))
		var head eventlog.Head
		sharedtest.AppendPut(t, log, &head, "a")
		d.exec(t, pick(d, "DELETE FROM NAME.log", "DELETE FROM NAME.keelson_log"))
		d.disconnect(t)
		testaid.Eventually(t, "the log fails", func() bool {
			_, err := log.Head(t.Context())
			return errors.Is(err, eventlog.ErrLost)
		})
		b := sharedtest.Put(head, "b")
		if err := log.Append(t.Context(), &b); !errors.Is(err, eventlog.ErrLost) {
			t.Errorf("Append: %v", err)
		}
	})
}

// TestSearchPath: URLs that differ only in search_path never share data silently.
func TestSearchPath(t *testing.T) {
	d := sharedServer(t, "postgres")
	for _, param := range []string{"search_path=t1", "options=-csearch_path=t1", "options=--search-path=t1"} {
		d := d.fresh()
		d.exec(t, "CREATE DATABASE NAME")
		at := d.pg.URL(d.name, param)
		if _, err := d.open(at, sharedtest.Quiet()); !errors.Is(err, postgres.ErrURL) || !strings.Contains(err.Error(), "add schema=") {
			t.Errorf("%s, new data: %v", param, err)
		}
		owner, warnings := openWatched(t, d, at+"&schema=keelson")
		sharedtest.AppendPut(t, owner, &eventlog.Head{}, "a")
		if got := warnings("search_path"); len(got) > 0 {
			t.Errorf("%s with a schema: %q", param, got)
		}
		if _, warnings := openWatched(t, d, at); len(warnings("schema=")) != 1 {
			t.Errorf("%s, existing data: %q", param, warnings(""))
		}
		d.wantWarning(t, at, "may belong to another cluster")
		other, _ := openWatched(t, d, at+"&schema=t1")
		sharedtest.AppendPut(t, other, &eventlog.Head{}, "a")
		for _, replace := range []bool{false, true} {
			target, err := postgres.Place(at).Target(&driver.Config{}, replace)
			testaid.Must(t, err)
			_, began := target.Begin(t.Context())
			for _, err := range []error{target.Check(t.Context()), began} {
				if err == nil || !strings.Contains(err.Error(), "add schema=") {
					t.Fatalf("%s, import: %v", param, err)
				}
			}
		}
	}
}

// answers reports whether log reads the head within a second.
func answers(t *testing.T, log eventlog.Log) bool {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := log.Head(ctx)
	return err == nil
}
