package postgres_test

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
)

// TestCostWhileVacuumIsHeld: beside an open transaction, no old version of the head or the marker can be removed. One instance
// writes and another reads. The pages that this touches must grow slowly, since only an update needs to pass those versions.
func TestCostWhileVacuumIsHeld(t *testing.T) {
	t.Parallel()
	s := &replicated{Server: pgtest.ForTest(t, "shared_preload_libraries=pg_stat_statements", "autovacuum=off"), t: t}
	s.connect()
	defer s.admin.Close(context.Background())
	s.query("CREATE EXTENSION pg_stat_statements")
	routes := map[string][]string{"direct": nil, "pooler": {"host=" + pgtest.PgBouncer(t, s.Server, "transaction"), "sslmode=disable"}}
	for route, params := range routes {
		t.Run(route, func(t *testing.T) {
			s.t = t
			testCostWhileVacuumIsHeld(t, &pipes{s, route, params})
		})
	}
}

func testCostWhileVacuumIsHeld(t *testing.T, p *pipes) {
	writer, reader, direct := p.load(), p.load(), p.params == nil
	testaid.Must(t, writer.Report())
	var following sync.WaitGroup
	defer following.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if direct {
		for _, s := range []sender{writer, reader} {
			following.Go(func() { s.Listen(ctx) })
			testaid.Eventually(t, "it listens", func() bool { return s.Stats().Listening })
		}
	}
	holder, err := pgx.Connect(ctx, p.URL("postgres"))
	testaid.Must(t, err)
	defer holder.Close(context.Background())
	_, err = holder.Exec(ctx, "BEGIN; SELECT txid_current()")
	testaid.Must(t, err)

	const writes = 250
	var position int64
	statistic := func(sum, pattern string) int {
		query := "SELECT coalesce(sum(" + sum + "), 0)::text FROM pg_stat_statements WHERE query LIKE '" + pattern + "'"
		n, err := strconv.Atoi(p.query(query))
		testaid.Must(t, err)
		return n
	}
	// The instances do not poll, and periodic work runs its statements far less often than this.
	perWrite := fmt.Sprintf("CASE WHEN calls >= %d THEN shared_blks_hit + shared_blks_read END", writes/2)
	pages := func() int {
		p.query("SELECT pg_stat_statements_reset()::text")
		for range writes {
			position++
			batch := putAt(position, fmt.Sprint(position))
			writeAndAnnounce(t, writer, reader, batch)
			wantHead(t, reader, batch.Position())
			settled(t, reader.Log, batch.Base)
		}
		return statistic(perWrite, "%") / writes
	}
	first, last := pages(), 0
	for range 1000 / writes { // indexes grow by whole pages, so a shorter span is imprecise
		last = pages()
	}
	t.Logf("a write and a read touch %d pages, and %d after 1000 writes", first, last)
	most, mostGrowth := 60, 26 // about 5 above the cost; one more read of the head takes 9
	if !direct {
		most, mostGrowth = 83, 40
	}
	if last > most || last-first > mostGrowth {
		t.Errorf("want at most %d pages, and a growth of at most %d", most, mostGrowth)
	}
	raised, reports := statistic("calls", "%raised AS%"), statistic("calls", "%reported AS%")
	if direct && raised > reports+writes/25 {
		t.Errorf("%d writes and %d reports have raised the marker %d times, although both instances listen", writes, reports, raised)
	}
}

// writeAndAnnounce returns after the announcement. A reader that overtakes it sends more statements, to prove the batch durable.
func writeAndAnnounce(t *testing.T, writer, reader sender, batch *eventlog.Batch) {
	t.Helper()
	failures := writer.Stats().Unnotified
	testaid.Must(t, writer.Send(t.Context(), batch))
	testaid.Must(t, writer.Await(t.Context(), batch))
	testaid.Eventually(t, "the batch is announced", func() bool {
		if !reader.Stats().Listening {
			return !writer.Announcing()
		}
		return reader.Durable() >= batch.Position() || writer.Stats().Unnotified > failures
	})
}
