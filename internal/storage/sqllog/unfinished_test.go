package sqllog_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
)

// beginRestore begins an import that is not forced.
func (d database) beginRestore(t *testing.T, at string) datalog.Import {
	t.Helper()
	target, err := mysql.Place(at).Target(&driver.Config{Logger: sharedtest.Quiet()}, false)
	testaid.Must(t, err)
	testaid.Must(t, target.Check(t.Context()))
	im, err := target.Begin(t.Context())
	testaid.Must(t, err)
	return im
}

// TestKilledRestore: the tables that a killed restore has created are not an empty store.
func TestKilledRestore(t *testing.T) {
	for _, next := range []string{"restore", "advice"} {
		d := sharedServer(t, "mysql").fresh()
		d.exec(t, d.createUser, d.grantAll)
		at := d.url(d.name)
		im := d.beginRestore(t, d.as("NAME:first"))
		d.exec(t, d.setPassword)
		d.disconnect(t)
		testaid.Must(t, im.Abort())

		log, err := d.open(at, sharedtest.Quiet())
		if err == nil {
			_ = log.Close()
			t.Fatal("the empty tables open")
		}
		_, advice, ok := strings.Cut(err.Error(), "to start empty, run ")
		if !ok {
			t.Fatal(err)
		}
		if _, err := d.check(t.Context(), at); err == nil || !strings.HasSuffix(err.Error(), advice) {
			t.Errorf("Check: %v", err)
		}
		if next == "advice" {
			d.exec(t, advice)
		} else {
			testaid.Must(t, d.beginRestore(t, at).Finish(t.Context(), eventlog.Head{}))
		}
		d.load(t, at, sharedtest.Quiet())
	}
}

// TestServerBesideRestore: a server that has lost its database stays out of the tables that a
// restore creates, also after the restore has failed. A new server may use those.
func TestServerBesideRestore(t *testing.T) {
	d := sharedServer(t, "mysql").fresh()
	at := d.url(d.name)
	log := d.load(t, at, sharedtest.Quiet()).(*mysql.Log)
	sharedtest.AppendPut(t, log, &eventlog.Head{}, "a")
	d.exec(t, "DROP TABLE NAME.keelson_"+strings.Join(strings.Fields("deadline history kept lessor log name reader renewal status version"), ", NAME.keelson_"))
	testaid.Must(t, d.beginRestore(t, at).Abort())

	if _, err := log.Head(t.Context()); !errors.Is(err, mysql.ErrLost) {
		t.Fatalf("Head: %v", err)
	}
	testaid.Must(t, log.Close())
	if again, err := log.Reopen(t.Context()); err == nil {
		_ = again.Close()
		t.Fatal("the server reopens on the empty tables")
	}
	d.exec(t, "REPLACE INTO NAME.keelson_reader VALUES ('running', 0, UTC_TIMESTAMP(6))")
	testaid.Must(t, d.beginRestore(t, at).Abort())
	d.load(t, at, sharedtest.Quiet())
}
