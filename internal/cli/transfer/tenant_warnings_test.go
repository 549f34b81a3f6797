package transfer_test

import (
	"crypto/sha256"
	"os"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestTenantWarnings: restore names the users who regain access, and list names the tenants that it leaves out.
func TestTenantWarnings(t *testing.T) {
	t.Parallel()
	p := clitest.StartPair(t)
	clitest.AddUsers(t, clitest.Connect(t, p.Endpoint(0)))
	root, err := clientv3.New(clientv3.Config{Endpoints: []string{p.Endpoint(0)}, Username: "root", Password: "secret"})
	testaid.Must(t, err)
	defer root.Close()
	as, file := " --user=root:secret --endpoints="+p.Endpoint(0), filepath.Join(t.TempDir(), "shop.db")
	const tooLow = "restore again with that revision in --bump-revision"
	quiet := func(command, want string) {
		t.Helper()
		if out := clitest.Prints(t, clitest.ExitOK, command+as, want); strings.Contains(out, "warning: the ") || strings.Contains(out, tooLow) {
			t.Errorf("keelson %s warns:\n%s", command, out)
		}
	}
	clitest.Prints(t, clitest.ExitOK, "tenant create shop"+as)
	_, err = root.Put(t.Context(), "/shop/k", "v")
	testaid.Must(t, err)
	_, err = root.UserAdd(t.Context(), "bob", "secret")
	testaid.Must(t, err)
	_, err = root.UserGrantRole(t.Context(), "bob", "shop")
	testaid.Must(t, err)
	clitest.Prints(t, clitest.ExitOK, "tenant backup shop "+file+as)
	_, err = root.UserRevokeRole(t.Context(), "bob", "shop")
	testaid.Must(t, err)
	quiet("tenant restore shop --force "+file, "1 unchanged")
	whole, err := os.ReadFile(file)
	testaid.Must(t, err)
	testaid.Must(t, os.WriteFile(file+".cut", whole[:len(whole)-sha256.Size], 0o600))
	clitest.Prints(t, clitest.ExitFailed, "tenant restore shop "+file+".cut"+as, "every snapshot has one\n") // it has no --skip-hash-check
	clitest.Prints(t, clitest.ExitOK, "tenant delete shop --force"+as, "certificates of its users are still valid")
	clitest.Prints(t, clitest.ExitOK, "tenant restore shop "+file+as, "gives the role shop to the users in the backup (shop)", "does not give the role shop to bob,", tooLow)
	restored, err := root.Get(t.Context(), "/shop/k")
	testaid.Must(t, err)
	if revision := restored.Kvs[0].ModRevision; revision < 1e12 { // any restore raises a server by a billion
		t.Errorf("the revision is %d, want the time in milliseconds", revision)
	}
	clitest.Prints(t, clitest.ExitOK, "tenant restore shop --force --bump-revision=5000000000000000 "+file+as, "a revision above 500000000000", tooLow)

	_, err = root.RoleGrantPermission(t.Context(), "shop", "/extra", "", clientv3.PermissionType(clientv3.PermRead))
	testaid.Must(t, err)
	clitest.Prints(t, clitest.ExitOK, "tenant list"+as, "the role shop is not listed")
	_, err = root.RoleRevokePermission(t.Context(), "shop", "/extra", "")
	testaid.Must(t, err)
	quiet("tenant list", "/shop/")

	grantRead(t, root, "all", "\x00", "\x00")
	grantRead(t, root, "before", "/a", "/shop/")
	grantRead(t, root, "key", "/shop/k", "")
	grantRead(t, root, "next", "/shop0", "\x00")
	grantRead(t, root, "viewer", "/shop/", "/shop0")
	grantRead(t, root, "wider", "/s", "/t")
	for _, command := range []string{"delete shop --force", "create shop", "restore shop " + file} {
		clitest.Prints(t, clitest.ExitOK, "tenant "+command+as, "under /shop/, whichever tenant has that prefix: all, key, viewer, wider.")
	}
}

// TestTenantRestoreOverQuota: the version that a restore replaces still counts.
func TestTenantRestoreOverQuota(t *testing.T) {
	t.Parallel()
	endpoint := clitest.StartPair(t).Endpoint(0)
	clitest.AddUsers(t, clitest.Connect(t, endpoint))
	root, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Username: "root", Password: "secret"})
	testaid.Must(t, err)
	defer root.Close()
	as, file := " --user=root:secret --endpoints="+endpoint, filepath.Join(t.TempDir(), "shop.db")
	clitest.Prints(t, clitest.ExitOK, "tenant create shop --quota-bytes=1MiB"+as)
	_, err = root.Put(t.Context(), "/shop/k", strings.Repeat("a", 500<<10))
	testaid.Must(t, err)
	clitest.Prints(t, clitest.ExitOK, "tenant backup shop "+file+as)
	if out := clitest.Prints(t, clitest.ExitOK, "tenant restore shop --force "+file+as); strings.Contains(out, "quota") {
		t.Errorf("a restore within the quota warns:\n%s", out)
	}
	_, err = root.Put(t.Context(), "/shop/k", strings.Repeat("b", 500<<10))
	testaid.Must(t, err)
	clitest.Prints(t, clitest.ExitOK, "tenant restore shop --force "+file+as, "1 keys written", "of its quota")
}

func grantRead(t *testing.T, root *clientv3.Client, role, key, end string) {
	t.Helper()
	_, err := root.RoleAdd(t.Context(), role)
	testaid.Must(t, err)
	_, err = root.RoleGrantPermission(t.Context(), role, key, end, clientv3.PermissionType(clientv3.PermRead))
	testaid.Must(t, err)
}

// TestTenantMoveWithPassword follows the advice for a user whose password stays behind.
func TestTenantMoveWithPassword(t *testing.T) {
	t.Parallel()
	from, to := clitest.StartPair(t).Endpoint(0), clitest.StartPair(t).Endpoint(0)
	clitest.AddUsers(t, clitest.Connect(t, from))
	clitest.AddUsers(t, clitest.Connect(t, to))
	login := func(user string) *clientv3.Client {
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{to}, Username: user, Password: "secret"})
		testaid.Must(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	as := " --user=root:secret --endpoints=" + from
	clitest.Prints(t, clitest.ExitOK, "tenant create shop"+as)
	root := login("root")
	grantRead(t, root, "viewer", "/", "0")
	clitest.Prints(t, clitest.ExitOK, "tenant move shop --to-user=root:secret --to="+to+as, "lacks these users: shop.", "delete the user, add it with a password", "that prefix: viewer.")
	_, err := root.UserDelete(t.Context(), "shop")
	testaid.Must(t, err)
	_, err = root.UserAdd(t.Context(), "shop", "secret")
	testaid.Must(t, err)
	_, err = root.UserGrantRole(t.Context(), "shop", "shop")
	testaid.Must(t, err)
	_, err = login("shop").Put(t.Context(), "/shop/k", "v")
	testaid.Must(t, err)
}
