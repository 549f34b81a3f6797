package postgres_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestCutCommit: if the connection ends without a word during the commit of an import, the
// outcome is unknown. A start that then waits for the standby names it.
func TestCutCommit(t *testing.T) {
	t.Parallel()
	url(t, t.Name()) // skips without a server
	s := newReplicated(t)
	at := s.URL("postgres", "schema=cut")
	im, err := postgres.NewImporter(t.Context(), postgres.ImportOptions{URL: at, Logger: sharedtest.Quiet()})
	if err != nil {
		t.Fatal(err)
	}
	b := sharedtest.Put(eventlog.Head{}, "key")
	if err := im.Add(t.Context(), &b.Records[0], &b.ID); err != nil {
		t.Fatal(err)
	}
	s.standby(false)
	result := make(chan error, 1)
	go func() { result <- im.Finish(t.Context(), eventlog.Head{Position: 1, Seq: 1, Revision: 2}) }()
	testaid.Eventually(t, "the commit waits for the standby", func() bool {
		return s.query("SELECT pg_terminate_backend(pid)::text FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query = 'commit'") != ""
	})
	if err := <-result; !errors.Is(err, eventlog.ErrUnknown) {
		t.Errorf("Finish: %v, want ErrUnknown", err)
	}
	testaid.Eventually(t, "the data is there", func() bool { return s.query("SELECT tablename FROM pg_tables WHERE schemaname = 'cut'") != "" })

	testaid.Eventually(t, "a start names the standby", func() bool {
		log, err := postgres.Open(t.Context(), postgres.Options{URL: at, Timeout: time.Second, Logger: sharedtest.Quiet()})
		if err != nil {
			return false
		}
		defer log.Close()
		_, err = log.Load(t.Context(), func(*eventlog.Record) error { return nil })
		return err != nil && strings.HasSuffix(err.Error(), "; if the database has a synchronous standby, check that it is running")
	})
}

// TestInspectWithoutVersion: a schema that has lost its table version is not called absent.
func TestInspectWithoutVersion(t *testing.T) {
	at := url(t, t.Name())
	log, err := postgres.Open(t.Context(), postgres.Options{URL: at, Logger: sharedtest.Quiet()})
	if err != nil {
		t.Fatal(err)
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	execSQL(t, "DROP TABLE "+schema(t.Name())+".version")
	const want = "the table version is missing, as after an incomplete restore of a dump: " + sqllog.ReloadAdvice
	if _, err := postgres.Inspect(t.Context(), at, nil); err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("Inspect: %v, want %q", err, want)
	}
}
