package embed

import (
	"database/sql"
	"fmt"
	"slices"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestDeletionTakenBack: the server repeats the deletion, keeps its revision, and says so in the status.
func TestDeletionTakenBack(t *testing.T) {
	t.Parallel()
	s, ctx := postgresStore(t), testaid.Context(t)
	server, _ := start(t, s.cfg)
	c := clientOf(t, server)
	testaid.Must(t, errorOf(c.Put(ctx, "key", "old")))
	s.exec(t, "CREATE TABLE rows AS SELECT * FROM keelson.log", "CREATE TABLE counters AS SELECT * FROM keelson.status")
	put, err := c.Put(ctx, "key", "new")
	testaid.Must(t, err)
	testaid.Must(t, errorOf(c.Compact(ctx, put.Header.Revision, clientv3.WithCompactPhysical())))
	s.exec(t, "INSERT INTO keelson.log SELECT * FROM rows; UPDATE keelson.status s SET facts = c.facts FROM counters c WHERE s.instance = c.instance;"+
		fmt.Sprintf("UPDATE keelson.kept SET deleted = 0, freed = freed - (SELECT %d + length(header || key || value) FROM rows)", sqllog.RowOverhead))

	deleted, err := c.Delete(ctx, "key")
	testaid.Must(t, err)
	testaid.Must(t, errorOf(c.Compact(ctx, deleted.Header.Revision, clientv3.WithCompactPhysical()))) // it outlasts the reload
	db, err := sql.Open(s.driver, s.dsn)
	testaid.Must(t, err)
	defer db.Close()
	var versions int
	testaid.Must(t, db.QueryRowContext(ctx, "SELECT count(value) FROM keelson.log").Scan(&versions))
	if versions != 0 {
		t.Errorf("%d versions are left", versions)
	}
	got, err := c.Get(ctx, "key")
	if err != nil || got.Count != 0 || got.Header.Revision != deleted.Header.Revision {
		t.Errorf("afterwards: %v, %v", got, err)
	}
	if r := server.reporter.Judge(ctx); !slices.ContainsFunc(r.Warnings, health.CodeTakenBack.Names) {
		t.Errorf("the warnings: %+v", r.Warnings)
	}
}
