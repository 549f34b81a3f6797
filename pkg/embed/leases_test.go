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

// TestRenewedTTL: every instance shows a renewal at once, whichever instance has received it.
func TestRenewedTTL(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(*testing.T) *sqlStore{"postgres": postgresStore, "mysql": mysqlStore} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const ttl = 600
			s, ctx := open(t), testaid.Context(t)
			var clients []*clientv3.Client
			var leases []clientv3.LeaseID // each is renewed through the client with its index
			for range 3 {
				server, _ := start(t, s.cfg)
				clients = append(clients, clientOf(t, server))
				granted, err := clients[0].Grant(ctx, ttl)
				testaid.Must(t, err)
				leases = append(leases, granted.ID)
			}
			left := func(c *clientv3.Client, id clientv3.LeaseID) int64 {
				resp, err := c.TimeToLive(ctx, id)
				testaid.Must(t, err)
				return resp.TTL
			}
			for _, c := range clients {
				for _, id := range leases {
					testaid.Eventually(t, "the TTL runs down", func() bool { return left(c, id) < ttl-3 })
				}
			}
			// A renewed lease outlives one that was granted before the renewal, however slowly the test runs.
			earlier, err := clients[0].Grant(ctx, ttl)
			testaid.Must(t, err)
			for _, c := range clients {
				testaid.Eventually(t, "the TTL runs down", func() bool { return left(c, earlier.ID) < ttl-1 })
			}
			for through, id := range leases {
				_, err := clients[through].KeepAliveOnce(ctx, id)
				testaid.Must(t, err)
				for i, c := range clients {
					if got := left(c, id); got < left(c, earlier.ID) || got > ttl {
						t.Errorf("instance %d shows %d s after a renewal through instance %d", i, got, through)
					}
				}
			}
		})
	}
}

// TestExpiryReturns: a failover takes back the deletion of an earlier lease's expiry, but the grant follows on the new primary.
func TestExpiryReturns(t *testing.T) {
	t.Parallel()
	s := postgresStore(t)
	server, _ := start(t, s.cfg)
	leases, lessor := clientv3.RetryLeaseClient(clientOf(t, server)), server.backend.newest().lessor
	// A lessor reads the expiries when it takes over, which must not happen in the middle of the grant.
	testaid.Must(t, errorOf(leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 1})))
	testaid.Eventually(t, "the lessor has expired a lease", func() bool { return lessor.Stats().Expired > 0 })
	s.exec(t, "CREATE FUNCTION back() RETURNS trigger LANGUAGE plpgsql AS "+
		"'BEGIN INSERT INTO keelson.renewal VALUES (1, now(), true); RETURN NULL; END'",
		"CREATE TRIGGER back AFTER INSERT ON keelson.log FOR EACH ROW "+
			"WHEN (get_byte(NEW.header, 1) = 3) EXECUTE FUNCTION back()") // only the grant: the server writes records of its own
	testaid.Must(t, errorOf(leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: 1, TTL: 3600})))
	expired, err := sharedOf(server.backend.newest().data).ExpiredLeases(t.Context())
	if err != nil || len(expired) > 0 {
		t.Errorf("the next lessor would revoke %v: %v", expired, err)
	}
}
