package inspect_test

import (
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestTenantReadsItsHistory: to a tenant, the revisions before its creation are compacted,
// although the store has them. That is no compaction during the read.
func TestTenantReadsItsHistory(t *testing.T) {
	t.Parallel()
	p := clitest.StartPair(t)
	s := &clitest.Store{T: t, Client: clitest.Connect(t, p.Endpoint(0))}
	s.Set("/shop/earlier", "v")
	s.Remove("/shop/earlier")
	clitest.AddUsers(t, s.Client)
	clitest.Prints(t, clitest.ExitOK, "tenant create shop --user=root:secret --endpoints="+p.Endpoint(0))
	root, err := clientv3.New(clientv3.Config{Endpoints: []string{p.Endpoint(0)}, Username: "root", Password: "secret"})
	testaid.Must(t, err)
	defer root.Close()
	_, err = root.UserGrantRole(t.Context(), "app", "shop")
	testaid.Must(t, err)
	_, err = root.Put(t.Context(), "/shop/k", "v")
	testaid.Must(t, err)

	from := " --user=app:secret --from=" + p.Endpoint(0)
	if out := clitest.Prints(t, clitest.ExitOK, "log /shop/k /shop/earlier"+from, "/shop/k", "created"); strings.Contains(out, "deleted") {
		t.Errorf("the tenant sees changes from before its creation:\n%s", out)
	}
	clitest.Prints(t, clitest.ExitOK, "top"+from, "may read only /app/*, /shared/*, /shop/*: other keys are left out")
}
