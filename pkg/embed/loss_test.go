package embed_test

import (
	"context"
	"fmt"
	"regexp"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
)

// TestPostgresWaitingWritesFailAfterLoss: a client moves a value, and the database loses the new key while the removal of
// the old one waits on another server.
func TestPostgresWaitingWritesFailAfterLoss(t *testing.T) {
	t.Parallel()
	// Each case keeps b from the database, and returns the SQL that ends that.
	for name, holdUp := range map[string]func(context.Context, *testing.T, *pgtest.Server, *instance, *instance) string{
		"it finds the new epoch": func(ctx context.Context, t *testing.T, db *pgtest.Server, _, b *instance) string {
			execSQL(t, db, "ALTER ROLE modest CONNECTION LIMIT 0")
			execSQL(t, db, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'modest'")
			waitLog(ctx, t, b, "the database does not answer")
			return "ALTER ROLE modest CONNECTION LIMIT -1"
		},
		"it was opening the data again": func(ctx context.Context, t *testing.T, db *pgtest.Server, a, b *instance) string {
			execSQL(t, db, "REVOKE USAGE ON SCHEMA keelson FROM modest; REVOKE SELECT ON keelson.version FROM modest")
			overtake(ctx, t, db, a)
			execSQL(t, db, "GRANT USAGE ON SCHEMA keelson TO modest")
			waitLog(ctx, t, b, "opening the data again failed")
			return "GRANT SELECT ON keelson.version TO modest"
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := pgtest.ForTest(t)
			a, b := startInstance(t, db, "a"), startModest(t, db, "b")
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			lease, err := a.Grant(ctx, 3600)
			testaid.Must(t, err)
			_, err = b.Put(ctx, "old", "v", clientv3.WithLease(lease.ID))
			testaid.Must(t, err)
			release := holdUp(ctx, t, db, a, b)
			_, err = a.Put(ctx, "new", "v")
			testaid.Must(t, err)
			failed := make(chan error, 2)
			go func() { _, err := b.Delete(ctx, "old"); failed <- err }()
			go func() { _, err := b.Revoke(ctx, lease.ID); failed <- err }()
			awaitStarted(t, b, "DeleteRange", "LeaseRevoke")

			fallBack(t, db, 1, 1)
			waitLog(ctx, t, a, logOpenAgain)
			execSQL(t, db, release)
			for range cap(failed) {
				if err := <-failed; status.Code(err) != codes.Aborted {
					t.Errorf("a write that has waited: %v, want Aborted", err)
				}
			}
			waitLog(ctx, t, b, logOpenAgain)
			if got, err := b.Delete(ctx, "old"); err != nil || got.Deleted != 1 {
				t.Errorf("a new deletion of the old key: %v, %v", got, err)
			}
		})
	}
}

// overtake lets a compact records that the other instance has not read, and returns the revision.
func overtake(ctx context.Context, t *testing.T, db *pgtest.Server, a *instance) (last int64) {
	t.Helper()
	for i := range 5 {
		put, err := a.Put(ctx, "k", fmt.Sprint(i+1))
		testaid.Must(t, err)
		last = put.Header.Revision
	}
	// As if the other one had been silent for long enough.
	execSQL(t, db, "UPDATE keelson.reader SET at = now() - interval '1 minute' WHERE seq = (SELECT min(seq) FROM keelson.reader)")
	_, err := a.Compact(ctx, last, clientv3.WithCompactPhysical())
	testaid.Must(t, err)
	return last
}

// awaitStarted waits until i has received a request of each method.
func awaitStarted(t *testing.T, i *instance, methods ...string) {
	t.Helper()
	for _, method := range methods {
		started := regexp.MustCompile(`grpc_server_started_total\{grpc_method="` + method + `".* [1-9]`)
		testaid.Eventually(t, method+" has arrived", func() bool {
			_, page := httpGet(t, i, "/metrics")
			return started.MatchString(page)
		})
	}
}
