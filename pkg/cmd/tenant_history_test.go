package cmd

import (
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestTenantReadsItsHistory: to a tenant, the revisions before its creation are compacted,
// although the store has them. That is no compaction during the read.
func TestTenantReadsItsHistory(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	s := &kubeStore{t: t, Client: connect(t, p.endpoint(0))}
	s.put("/shop/earlier", "v")
	s.remove("/shop/earlier")
	addUsers(t, s.Client)
	prints(t, exitOK, "tenant create shop --user=root:secret --endpoints="+p.endpoint(0))
	root, err := clientv3.New(clientv3.Config{Endpoints: []string{p.endpoint(0)}, Username: "root", Password: "secret"})
	must(t, err)
	defer root.Close()
	_, err = root.UserGrantRole(t.Context(), "app", "shop")
	must(t, err)
	_, err = root.Put(t.Context(), "/shop/k", "v")
	must(t, err)

	from := " --user=app:secret --from=" + p.endpoint(0)
	if out := prints(t, exitOK, "log /shop/k /shop/earlier"+from, "/shop/k", "created"); strings.Contains(out, "deleted") {
		t.Errorf("the tenant sees changes from before its creation:\n%s", out)
	}
	prints(t, exitOK, "top"+from, "may read only /app/*, /shared/*, /shop/*: other keys are left out")
}
