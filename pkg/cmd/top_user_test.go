package cmd

import (
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestTopWithRetainedHistory: top reads a server that has a retained history with watches, which
// must not reach beyond the user's keys.
func TestTopWithRetainedHistory(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	endpoint := "unix://" + dir + "/c"
	startProcess(t, dir, nil, "--data-dir=d", "--listen-client-urls="+endpoint, "--history-retention=1h", "--bcrypt-cost=4").says(ready)
	s := &kubeStore{t: t, Client: connect(t, endpoint)}
	for _, key := range []string{"/app/k", "/app/k", "/other/k", "/shared/k"} {
		s.put(key, "v")
	}
	_, err := s.Compact(t.Context(), 5, clientv3.WithCompactPhysical())
	must(t, err)
	s.put("/shared/k", "v")
	s.put("/app/k", "v")
	_, err = s.UserAdd(t.Context(), "one", "secret")
	must(t, err)
	_, err = s.RoleAdd(t.Context(), "one")
	must(t, err)
	_, err = s.UserGrantRole(t.Context(), "one", "one")
	must(t, err)
	_, err = s.RoleGrantPermission(t.Context(), "one", "/app/", "/app0", clientv3.PermissionType(clientv3.PermRead))
	must(t, err)
	addUsers(t, s.Client)
	prints(t, exitOK, "top --user=one:secret --from="+endpoint, "/app/", "all                    1         7 B    1")
	prints(t, exitOK, "top --user=app:secret --from="+endpoint, "/app/", "/shared/", "all                    2         17 B   2")
}
