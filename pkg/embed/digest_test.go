package embed

import (
	"fmt"
	"slices"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestInstancesDisagree: under steady writes and compactions, only the instance that has loaded a deleted key differs.
func TestInstancesDisagree(t *testing.T) {
	t.Parallel()
	s, ctx := postgresStore(t), testaid.Context(t)
	named := func(name string) *Server {
		cfg := s.cfg
		cfg.Name = name
		server, _ := start(t, cfg)
		return server
	}
	a, b := named("a"), named("b")
	c := clientOf(t, a)
	writes := 0
	write := func() int64 {
		writes++
		resp, err := c.Put(ctx, fmt.Sprint("busy", writes%7), "")
		testaid.Must(t, err)
		return resp.Header.Revision
	}
	testaid.Must(t, errorOf(c.Put(ctx, "gone", "")))
	s.exec(t, "CREATE TABLE saved AS SELECT * FROM keelson.log WHERE key = 'gone'")
	testaid.Must(t, errorOf(c.Delete(ctx, "gone")))
	compacted := write()
	testaid.Must(t, errorOf(c.Compact(ctx, compacted, clientv3.WithCompactPhysical())))
	testaid.Must(t, b.backend.newest().store.Deleted(ctx, compacted))
	s.exec(t, "INSERT INTO keelson.log SELECT * FROM saved", fmt.Sprintf("UPDATE keelson.kept SET deleted = deleted - 1, "+
		"freed = freed - (SELECT %d + length(header) + length(key) FROM saved)", sqllog.RowOverhead))
	late := named("late")

	// await writes and compacts until server has heard from all instances, and has that many problems.
	await := func(server *Server, problems int) {
		testaid.Eventually(t, fmt.Sprint(problems, " disagreements"), func() bool {
			if write(); writes%10 == 0 {
				compacted++
				testaid.Must(t, errorOf(c.Compact(ctx, compacted)))
			}
			r := server.reporter.Judge(ctx)
			for _, n := range r.Nodes {
				if n.Differs != nil && n.Name != "late" && server != late {
					t.Fatalf("a false alarm: %+v", r.Problems)
				}
			}
			heard := !slices.ContainsFunc(r.Nodes, func(n health.Node) bool { return !n.Complete })
			found := slices.DeleteFunc(r.Problems, func(p health.Problem) bool { return !health.CodeCorrupt.Names(p) })
			return heard && len(found) == problems
		})
	}
	await(a, 1)
	await(b, 1)
	await(late, 2)
	testaid.Must(t, errorOf(clientOf(t, late).Delete(ctx, "gone")))
	await(a, 0)
	await(late, 0)
}
