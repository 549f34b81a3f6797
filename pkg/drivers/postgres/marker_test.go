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
	s := &replicated{Server: pgtest.ForTest(t, "shared_preload_libraries=pg_stat_statements"), t: t}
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
			following.Go(func() { _ = s.Follow(ctx, func(eventlog.Position) {}) })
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
	// Polls repeat the statements of a read, and a slow machine makes more of them. So each statement counts at most once per write.
	pagesWithoutPolls := fmt.Sprintf("shared_blks_hit * least(calls, %d) / calls", writes)
	pages := func() int {
		p.query("SELECT pg_stat_statements_reset()::text")
		for range writes {
			position++
			batch := putAt(position, fmt.Sprint(position))
			testaid.Must(t, writer.Send(ctx, batch))
			testaid.Must(t, writer.Await(ctx, batch))
			wantHead(t, reader, batch.Position())
			settled(t, reader.Log, batch.Base)
		}
		return statistic(pagesWithoutPolls, "%")
	}
	first, last := pages(), 0
	for range 1000 / writes { // indexes grow by whole pages, so a shorter span is imprecise
		last = pages()
	}
	if growth := (last - first) / writes; growth > 45 {
		t.Errorf("a write and a read touch %d more pages after each 1000 writes", growth)
	}
	if raised := statistic("calls", "%raised AS%"); direct && raised > writes/2 {
		t.Errorf("%d writes have raised the marker %d times, although both instances listen", writes, raised)
	}
}
