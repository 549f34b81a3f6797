package embed

import (
	"database/sql"
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestReusedLeaseID: a grant drops the renewal or expiry of an earlier lease with its ID.
func TestReusedLeaseID(t *testing.T) {
	t.Parallel()
	for table, open := range map[string]func(*testing.T) *sqlStore{"keelson.renewal": postgresStore, "keelson_renewal": mysqlStore} {
		t.Run(table, func(t *testing.T) {
			t.Parallel()
			s := open(t)
			server, _ := start(t, s.cfg)
			leases := clientv3.RetryLeaseClient(clientOf(t, server))
			grant := func(id, ttl int64) error {
				return errorOf(leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: id, TTL: ttl}))
			}
			db, err := sql.Open(s.driver, s.dsn)
			testaid.Must(t, err)
			defer db.Close()

			testaid.Must(t, grant(1, 3600))
			s.exec(t, "INSERT INTO "+table+" VALUES (2, '2200-01-01', FALSE), (3, '2000-01-01', TRUE)")
			if err := grant(1, 3600); !errors.Is(rpctypes.Error(err), rpctypes.ErrLeaseExist) {
				t.Fatalf("a second grant: %v", err)
			}
			testaid.Must(t, grant(2, 3600))
			testaid.Must(t, grant(3, 3600))
			var stale int
			query := "SELECT COUNT(*) FROM " + table + " WHERE expired OR until > '2199-01-01'"
			testaid.Must(t, db.QueryRowContext(t.Context(), query).Scan(&stale))
			if stale > 0 {
				t.Errorf("%d new leases have the notes of earlier ones", stale)
			}
		})
	}
}
