package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/storage/sqllog/heartbeat"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestCompactLargeValues: each statement of a compaction is small, so no timeout undoes it forever.
func TestCompactLargeValues(t *testing.T) {
	log, err := suite.Open(url(t, t.Name()), time.Minute, sharedtest.Quiet())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	head, _ := sharedtest.Load(t, log)
	execSQL(t, fmt.Sprintf(`CREATE FUNCTION %[1]s.few() RETURNS trigger LANGUAGE plpgsql AS
			'BEGIN ASSERT (SELECT count(*) <= 8 FROM gone); RETURN NULL; END';
		CREATE TRIGGER few AFTER DELETE ON %[1]s.log REFERENCING OLD TABLE AS gone EXECUTE FUNCTION %[1]s.few()`, schema(t.Name())))
	var seqs []int64
	for range 18 {
		b := sharedtest.Put(head, "a")
		b.Records[0].Value = make([]byte, 1<<20)
		if err := log.Append(t.Context(), &b); err != nil {
			t.Fatal(err)
		}
		head.Position, head.Seq, head.Revision = head.Position+1, head.Seq+1, head.Revision+1
		seqs = append(seqs, head.Seq)
	}
	if err := log.Compact(t.Context(), seqs[:len(seqs)-1]); err != nil {
		t.Fatal(err)
	}
	if _, records := sharedtest.Load(t, log); len(records) != 1 {
		t.Errorf("%d records are left, want 1", len(records))
	}
}

// TestLostConnectionBlamesNoPooler: a connection that times out or breaks keeps its last transaction status.
func TestLostConnectionBlamesNoPooler(t *testing.T) {
	log, err := suite.Open(url(t, t.Name()), time.Minute, sharedtest.Quiet())
	testaid.Must(t, err)
	defer log.Close()
	if err := log.Optional(t.Context(), "BEGIN"); !errors.Is(err, postgres.ErrLeftOpen) {
		t.Errorf("an open transaction: %v", err)
	}
	err = log.Optional(t.Context(), "BEGIN", "SELECT pg_terminate_backend(pg_backend_pid())")
	if err == nil || errors.Is(err, postgres.ErrLeftOpen) {
		t.Errorf("a lost connection: %v", err)
	}
}

// TestDeadSessionShortTimeout: writes that the server cancels early still end the session that
// blocks them, before the periodic search would.
func TestDeadSessionShortTimeout(t *testing.T) {
	suite.Opened(t, t.Name())
	log, err := suite.Open(url(t, t.Name(), "statement_timeout=700"), time.Minute, sharedtest.Quiet())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	head, _ := sharedtest.Load(t, log)
	dead, err := pgx.Connect(t.Context(), server.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer dead.Close(context.Background())
	// The first periodic search follows an instance's first periodic report. The next one is 30 s later.
	var loaded time.Time
	testaid.Must(t, dead.QueryRow(t.Context(), "SELECT now()").Scan(&loaded))
	testaid.Eventually(t, "both instances report", func() bool {
		var n int
		testaid.Must(t, dead.QueryRow(t.Context(), "SELECT count(*) FROM "+schema(t.Name())+".reader WHERE at > $1", loaded).Scan(&n))
		return n == 2
	})
	p := dead.PgConn().StartPipeline(context.Background())
	p.SendQueryParams("/* keelson */ UPDATE "+schema(t.Name())+".head SET fence = fence", nil, nil, nil, nil)
	p.SendFlushRequest()
	if err := p.Flush(); err != nil {
		t.Fatal(err)
	}
	if _, err := p.GetResults(); err != nil {
		t.Fatal(err)
	}
	b := sharedtest.Put(head, "a")
	// The session counts as dead after heartbeat.Limit. Each failure takes at least 700 ms, so a slow machine needs fewer of them.
	most := int(2 * heartbeat.Limit() / (700 * time.Millisecond))
	for failures := 0; log.Append(t.Context(), &b) != nil; failures++ {
		if failures == most {
			t.Fatalf("the dead session has blocked %d writes", failures)
		}
	}
}
