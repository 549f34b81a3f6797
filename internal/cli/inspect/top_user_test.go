package inspect_test

import (
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestTopWithRetainedHistory: top reads a server that has a retained history with watches, which
// must not reach beyond the user's keys.
func TestTopWithRetainedHistory(t *testing.T) {
	t.Parallel()
	dir := clitest.ShortDir(t)
	endpoint := "unix://" + dir + "/c"
	clitest.StartProcess(t, dir, nil, "--data-dir=d", "--listen-client-urls="+endpoint, "--history-retention=1h", "--bcrypt-cost=4").Says(clitest.Ready)
	s := &clitest.Store{T: t, Client: clitest.Connect(t, endpoint)}
	for _, key := range []string{"/app/k", "/app/k", "/other/k", "/shared/k"} {
		s.Set(key, "v")
	}
	_, err := s.Compact(t.Context(), 5, clientv3.WithCompactPhysical())
	testaid.Must(t, err)
	s.Set("/shared/k", "v")
	s.Set("/app/k", "v")
	_, err = s.UserAdd(t.Context(), "one", "secret")
	testaid.Must(t, err)
	_, err = s.RoleAdd(t.Context(), "one")
	testaid.Must(t, err)
	_, err = s.UserGrantRole(t.Context(), "one", "one")
	testaid.Must(t, err)
	_, err = s.RoleGrantPermission(t.Context(), "one", "/app/", "/app0", clientv3.PermissionType(clientv3.PermRead))
	testaid.Must(t, err)
	clitest.AddUsers(t, s.Client)
	clitest.Prints(t, clitest.ExitOK, "top --user=one:secret --from="+endpoint, "/app/", "all                    1         7 B    1")
	clitest.Prints(t, clitest.ExitOK, "top --user=app:secret --from="+endpoint, "/app/", "/shared/", "all                    2         17 B   2")
}
